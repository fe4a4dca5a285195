/**
 * Serves versions whose past SOs follow from forms, after a later version has changed the state by hand (SPEC V16). Those SOs came with
 * earlier bundles, and ask their neighbour for its entries. A hand-written neighbour has no entries, and gives them adapters instead.
 */
import { Refusal } from '../../../src/errors.ts'
import type { SimulationContext } from '../../../src/versions/author-api.ts'
import { exact } from '../../../src/versions/exact-context.ts'
import { FORM_METHODS } from '../../../src/versions/form-methods.ts'
import { DERIVED } from './form.ts'
import { type AnyClass, checkedFunction } from './linked-class.ts'

/** Version → a past SO that calls the next version. */
export type Adapters = Readonly<Record<number, AnyClass>>

/** On a class, and on what it gives in place of a state. Known to code that other releases have packed. */
const ADAPTERS = Symbol.for('upstart-peer/forms/adapters')
/** On derived SOs that can run such an adapter. */
export const TAKES_ADAPTER = Symbol.for('upstart-peer/forms/takes-adapter')

export const adaptersOf = (holder: object): Adapters | undefined => (holder as { [ADAPTERS]?: Adapters })[ADAPTERS]

/** `parent` with further methods. Private statics are those of the class alone, and its methods may reach them by `this.constructor`. */
function keepingIdentity<Class extends AnyClass>(extended: AnyClass, parent: Class): Class {
  Object.defineProperty(extended.prototype, 'constructor', { configurable: true, writable: true, value: parent })
  return Object.defineProperty(extended, 'name', { value: parent.name }) as Class
}

/**
 * A hand-written past adapter that also serves older versions, whose adapters were derived from forms.
 *
 * @param Past the adapter for callers of the version before
 * @param adapters older version → an adapter with its methods, whose `context.delegate` is the version after that one
 * @throws Refusal Malformed for an adapter that intercepts calls
 */
export function withOlderAdapters<Class extends AnyClass>(Past: Class, adapters: Adapters): Class {
  if (DERIVED in Past)
    throw new Refusal('Malformed', 'withOlderAdapters: a class that extends pastOf(…) already serves older versions', {
      fix: 'export the class itself'
    })
  for (const [version, Adapter] of Object.entries(adapters)) checkAdapter(version, exact(Adapter))
  const given = {
    [ADAPTERS]: adapters,
    // The first thing that an SO of an earlier release asks of a state.
    of(version: number): never {
      throw new Error(`the adapter of version ${version} was packed by an earlier release; retire that version`)
    }
  }
  const Extended = class extends (Past as AnyClass) {
    // With `formChange` as well, it would count as derived from a form.
    static override methods = { ...Past.methods, formRead: FORM_METHODS.formRead }
    static [ADAPTERS] = adapters
    formRead(give: (state: object) => void): void {
      checkedFunction(give)(given)
    }
  }
  return keepingIdentity(Extended, Past)
}

function checkAdapter(version: string, Adapter: AnyClass & { intercepts?: readonly string[] }): void {
  if (!/^[1-9]\d*$/.test(version) || typeof Adapter !== 'function')
    throw new Refusal('Malformed', `withOlderAdapters: "${version}" is not a version with a class`, {
      fix: 'write withOlderAdapters(Past, { 1: AdapterOfVersion1 })'
    })
  // The manifest of the version, which cannot change, says that its SO intercepts nothing. It has been started before, too.
  if ((Adapter.intercepts ?? []).length > 0 || 'initial' in Adapter.prototype)
    throw new Refusal(
      'Malformed',
      `withOlderAdapters: the adapter of version ${version} has "intercepts" or "initial"`,
      {
        fix: 'remove them; hosts call neither for a version whose adapter was derived from a form'
      }
    )
}

/** Known to hosts, for which such an SO is an ordinary hand-written one. */
const PASSES_FORMS = Symbol.for('upstart-peer/forms/passes')

/** The past SO of a version that was rolled back and had the entries of the version before: derived SOs reach the state through it. */
export function passingForms(Past: AnyClass): AnyClass {
  const Extended = class extends Past {
    static override methods = { ...Past.methods, ...FORM_METHODS }
    readonly [PASSES_FORMS] = true
    readonly #delegate: SimulationContext['delegate']
    constructor(context: SimulationContext) {
      super(context)
      this.#delegate = context.delegate
    }
    formRead(give: unknown): unknown {
      return this.#delegate.formRead(give)
    }
    formChange(run: unknown): unknown {
      return this.#delegate.formChange(run)
    }
  }
  return keepingIdentity(Extended, Past)
}
