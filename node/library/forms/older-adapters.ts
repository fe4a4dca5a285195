/**
 * Keeps serving old versions whose past simulation objects were derived from forms, after a later version has changed the state
 * with hand-written code (SPEC V16).
 *
 * The derived simulation objects come from earlier bundles and ask the next version for its entries. A hand-written simulation
 * object has no entries to offer. Instead, it supplies replacement adapters, which the derived simulation objects then run.
 */
import { Refusal } from '../../../src/errors.ts'
import type { SimulationContext } from '../../../src/versions/author-api.ts'
import { exact } from '../../../src/versions/exact-context.ts'
import { FORM_METHODS, keepingIdentity } from '../../../src/versions/form-methods.ts'
import { DERIVED } from './form.ts'
import { type AnyClass, checkedFunction } from './linked-class.ts'

/** Maps a version to a past adapter that calls the next version. */
export type Adapters = Readonly<Record<number, AnyClass>>

/**
 * The key under which the adapters are stored, both on the class and on the placeholder that the class returns in place of a
 * state. Bundles packed by other releases use this symbol, so it must not change.
 */
const ADAPTERS = Symbol.for('upstart-peer/forms/adapters')
/** Marks derived simulation objects that are able to run a replacement adapter. */
export const TAKES_ADAPTER = Symbol.for('upstart-peer/forms/takes-adapter')

export const adaptersOf = (holder: object): Adapters | undefined => (holder as { [ADAPTERS]?: Adapters })[ADAPTERS]

/**
 * Extends a hand-written past adapter so that it also serves older versions whose adapters were derived from forms.
 * @param Past the adapter for callers of the previous version
 * @param adapters an adapter for each older version. It has that version's methods, and its `context.delegate` is the next
 * version.
 * @throws Refusal Malformed if one of the adapters intercepts calls
 */
export function withOlderAdapters<Class extends AnyClass>(Past: Class, adapters: Adapters): Class {
  if (DERIVED in Past)
    throw new Refusal('Malformed', 'withOlderAdapters: a class that extends pastOf(…) already serves older versions', {
      fix: 'export the class itself'
    })
  for (const [version, Adapter] of Object.entries(adapters)) checkAdapter(version, exact(Adapter))
  const given = {
    [ADAPTERS]: adapters,
    // A simulation object packed by an earlier release calls this method before any other, so report the problem here.
    of(version: number): never {
      throw new Error(`the adapter of version ${version} was packed by an earlier release; retire that version`)
    }
  }
  const Extended = class extends (Past as AnyClass) {
    // `formChange` is omitted, because a class with both `formRead` and `formChange` would count as derived from a form.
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
    throw new Refusal('Malformed', `withOlderAdapters: "${version}" must be a version number that maps to a class`, {
      fix: 'write withOlderAdapters(Past, { 1: AdapterOfVersion1 })'
    })
  // The adapter cannot intercept calls, because the version's manifest is immutable and lists no interceptions. It cannot have
  // `initial` either: the version's simulation object has already been started once, so `initial` would never run.
  if ((Adapter.intercepts ?? []).length > 0 || 'initial' in Adapter.prototype)
    throw new Refusal(
      'Malformed',
      `withOlderAdapters: the adapter of version ${version} has "intercepts" or "initial"`,
      {
        fix: 'remove them; they are never called for a version whose adapter was derived from a form'
      }
    )
}

/**
 * Wraps the past simulation object of a rolled-back version that did not change the format of the entries. The wrapper forwards
 * `formRead` and `formChange`, so that derived simulation objects can reach the state through it.
 */
export function passingForms(Past: AnyClass): AnyClass {
  const Extended = class extends Past {
    static override methods = { ...Past.methods, ...FORM_METHODS }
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
