/** Loads the packed code of a chain, and records which of that code each call runs (SPEC Q39). */
import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { KnownValues } from '../../../src/spec/generated-arguments.ts'
import type { ChainMethod, ChainVersion } from '../../../src/spec/paired-histories.ts'
import type { CheckedCode, CheckedSimulation } from '../../../src/spec/stage.ts'
import { WRITTEN_ADAPTER } from '../../../src/spec/suspicions.ts'
import { UNKNOWN } from '../../../src/spec/value-types.ts'
import type { Interface, Simulation } from '../../../src/upgrade/manifest.ts'
import type { TransformFunction } from '../../../src/versions/author-api.ts'
import { versionsLike, withoutFormMethods } from '../../../src/versions/form-methods.ts'
import { sourceParts } from '../../bundles/source-parts.ts'
import { DERIVED, isStateForm, type StateForm } from '../../library/forms/form.ts'
import { adaptersOf } from '../../library/forms/older-adapters.ts'
import type { ChainPlan, PlannedVersion } from './chain-input.ts'

/** A module with this query is a new instance, and so are the modules that it imports. */
const INSTANCE = '?instance='
let instances = 0

registerHooks({
  resolve(specifier, context, next) {
    const found = next(specifier, context)
    const at = context.parentURL?.indexOf(INSTANCE) ?? -1
    return at < 0 || !found.url.startsWith('file:')
      ? found
      : { ...found, url: found.url + context.parentURL!.slice(at) }
  }
})

/** A migration threw. */
export class MigrationFailed extends Error {}

/**
 * The code of all versions of one class. The links that it makes always use the modules that were loaded last, so `load` takes
 * effect at the next start of an object.
 */
export class ChainCode {
  /** The code that has run since this list was emptied. */
  readonly route: string[] = []
  /** The versions whose derived SOs run a hand-written adapter, which a later link of the running chain has brought. */
  readonly adapted = new Set<number>()
  /** Is added to the number that the code finds in `context.version`. */
  renumbered = 0
  readonly #plan: ChainPlan
  /** Path of a module → its default export. */
  readonly #exports = new Map<string, any>()
  readonly #hashes = new Map<string, string>()

  constructor(plan: ChainPlan) {
    this.#plan = plan
  }

  /** @param isFresh whether the modules run again from the top, as in a new process */
  async load(isFresh = false): Promise<void> {
    const query = isFresh ? INSTANCE + ++instances : ''
    for (const [level, { directory, upgrade, ways }] of this.#plan.versions.entries()) {
      const { object, future, past, transform } = upgrade
      const ofStep = [future?.module, past === 'subtype' ? null : past?.module, transform, ...ways.map((way) => way[1])]
      for (const module of [object, ...(level === 0 ? [] : ofStep)]) {
        if (module == null) continue
        const path = join(directory, module)
        this.#exports.set(path, (await import(pathToFileURL(path).href + query)).default)
      }
    }
  }

  /** One class upgrade for each version but the first. */
  get codes(): CheckedCode[] {
    const { versions } = this.#plan
    return versions.slice(1).map((next, at) => {
      const { future, past, transform } = next.upgrade
      const old = versions[at]!
      return {
        from: old.version,
        to: next.version,
        old: this.#object(old),
        new: this.#object(next),
        future: future && this.#simulation(next, future, next),
        past: past === 'subtype' ? past : past && this.#simulation(next, past, old),
        transform: this.#transform(next, transform),
        ways: new Map(next.ways.map(([version, module]) => [version, this.#transform(next, module)]))
      }
    })
  }

  get versions(): ChainVersion[] {
    const { versions } = this.#plan
    return versions.map((planned, level) => {
      const { version, upgrade, ways } = planned
      const methods = Object.entries(planned.methods).map(([name, signature]): ChainMethod => {
        const parameters = Array.from({ length: this.#classOf(planned).prototype[name]?.length ?? 0 }, (_, at) => {
          return { name: `argument${at + 1}`, type: UNKNOWN, isOptional: false }
        })
        return { name, kind: upgrade.interface.methods[name]!.kind, ...(signature ?? { parameters, result: UNKNOWN }) }
      })
      const skipping = ways.map(([from]) => versions.findIndex((one) => one.version === from))
      const reachedFrom = level === 0 ? [] : [level - 1, ...skipping]
      return { version, methods, reachedFrom, hasFuture: upgrade.future !== null, hasPast: upgrade.past !== null }
    })
  }

  get known(): KnownValues {
    const planned = this.#plan.versions.slice(0, this.#plan.target + 1)
    const entries = planned.flatMap((one) => Object.values(this.#formOf(one)?.entries ?? {}))
    const names = new Set(['observer', 'mutator', ...planned.flatMap(({ methods }) => Object.keys(methods))])
    const texts = planned
      .slice(-2)
      .flatMap(({ directory, upgrade: { object, future, past } }) =>
        [object, future?.module, past === 'subtype' ? undefined : past?.module].flatMap((module) =>
          module === undefined ? [] : [...sourceParts(readFileSync(join(directory, module), 'utf8')).values()]
        )
      )
    const literals = [...texts.join('\n').matchAll(/"([\w-]{1,16})"|(?<![\w.$])(\d{1,3})(?![\w.])/g)]
    return {
      examples: entries.flatMap(({ examples }) => [...(examples?.older ?? []), ...(examples?.newer ?? [])]),
      constants: [...new Set(literals.map(([, word, digits]) => word ?? Number(digits)))].filter(
        (one) => one !== 0 && !names.has(one as string)
      )
    }
  }

  /** The methods that the form of the new version sends through the new class. */
  get through(): string[] {
    const [old, next] = this.#lastTwo.map((one) => this.#formOf(one))
    return next === undefined || next.number === old?.number ? [] : Object.keys(next.through)
  }

  get hasNewStart(): boolean {
    const [old, next] = this.#lastTwo.map((one) => this.#classOf(one).prototype.start)
    return String(old) !== String(next)
  }

  get #lastTwo(): PlannedVersion[] {
    return this.#plan.versions.slice(this.#plan.target - 1, this.#plan.target + 1)
  }

  #classOf({ directory, upgrade }: PlannedVersion): any {
    return this.#exports.get(join(directory, upgrade.object))
  }

  #formOf(planned: PlannedVersion): StateForm | undefined {
    const { form } = this.#classOf(planned)
    return isStateForm(form) ? form : undefined
  }

  /** Is equal for versions whose class is the same code: it was packed again unchanged, or a rollback has brought it back. */
  #identityOf(planned: PlannedVersion): string {
    const [earlier] = versionsLike(this.#classOf(planned))
    // A version that brings a replaced one `again` has corrected its code.
    const original = this.#plan.versions.find(({ version, isReplaced }) => version === earlier && !isReplaced)
    if (original !== undefined && original !== planned) return this.#identityOf(original)
    const path = join(planned.directory, planned.upgrade.object)
    if (!this.#hashes.has(path)) this.#hashes.set(path, hash('sha256', readFileSync(path)).slice(0, 16))
    return this.#hashes.get(path)!
  }

  #object(planned: PlannedVersion): CheckedCode['old'] {
    const { to, object, interface: declared } = planned.upgrade
    const identity = this.#identityOf(planned)
    return { className: to, ...this.#link(join(planned.directory, object), declared, () => identity) }
  }

  /** @param served the version whose callers it serves */
  #simulation({ directory }: PlannedVersion, simulation: Simulation, served: PlannedVersion): CheckedSimulation {
    const path = join(directory, simulation.module)
    const identity = this.#identityOf(served)
    const nameOf = (method: string): string =>
      isDerived(this.#exports.get(path), method) && !this.adapted.has(served.version)
        ? identity
        : WRITTEN_ADAPTER + path
    return { ...simulation, ...this.#link(path, simulation.interface, nameOf) }
  }

  /** @param nameOf names the code that a method runs */
  #link(path: string, declared: Interface, nameOf: (method: string) => string) {
    const methods = Object.keys(withoutFormMethods(declared.methods))
    const construct = (context: any) => {
      const Class = this.#exports.get(path)
      for (const version of Object.keys(adaptersOf(Class) ?? {})) this.adapted.add(Number(version))
      if (this.renumbered !== 0) context.version += this.renumbered
      return recorded(new Class(context), new Map(methods.map((one) => [one, `${nameOf(one)}.${one}`])), this.route)
    }
    return { interface: declared, construct, sameAs: versionsLike(this.#exports.get(path)) }
  }

  #transform({ directory }: PlannedVersion, module: string | null): TransformFunction | null {
    if (module === null) return null
    return async (context) => {
      try {
        await this.#exports.get(join(directory, module))(context)
      } catch (cause) {
        throw new MigrationFailed('the migration failed', { cause })
      }
    }
  }
}

/** Whether this method of an SO runs the class of its version. An SO that extends a derived one may override some methods. */
function isDerived(Class: object | null, method: string): boolean {
  for (let one: any = Class; one?.prototype !== undefined; one = Object.getPrototypeOf(one))
    if (Object.hasOwn(one.prototype, method)) return Object.hasOwn(one, DERIVED)
  return false
}

/** Adds the name of each called method to the route. Calls of the object to its own methods do not pass the proxy. */
function recorded(instance: object, names: ReadonlyMap<string, string>, route: string[]): object {
  return new Proxy(instance, {
    get: (target, key) => {
      const member = Reflect.get(target, key)
      if (typeof member !== 'function') return member
      return (...args: unknown[]) => {
        const name = names.get(key as string)
        // A function as the argument is the request of a derived SO for the state.
        if (name !== undefined && typeof args[0] !== 'function') route.push(name)
        return member.apply(target, args)
      }
    }
  })
}
