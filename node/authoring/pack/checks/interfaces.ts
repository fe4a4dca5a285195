/**
 * Checks the interfaces of a class upgrade against the interfaces of the previous version. Finding bugs that are not
 * visible in the interfaces is the job of `upstart check`.
 */
import { z } from 'zod'
import { explain } from '../../../../src/canonical-json.ts'
import { Refusal } from '../../../../src/errors.ts'
import { nameSchema } from '../../../../src/names.ts'
import type { ClassDefinition } from '../../../../src/upgrade/define.ts'
import {
  type ClassUpgrade,
  type Interface,
  interfaceSchema,
  methodSchema,
  type Simulation
} from '../../../../src/upgrade/manifest.ts'
import { isOfLanguage } from '../../../../src/versions/called-object.ts'
import { hasFormMethods, withoutFormMethods } from '../../../../src/versions/form-methods.ts'
import type { Statics } from '../modules/module-exports.ts'

const DECLARATION = "a method must be 'observer' or 'mutator', or { kind: 'observer', concurrent: true, … }"

const staticsSchema = z.object({
  methods: z.record(z.string(), z.union([z.enum(['observer', 'mutator']), methodSchema], DECLARATION)),
  calls: z.record(z.string(), z.unknown()).optional(),
  intercepts: z.array(nameSchema).optional()
})

/** The static fields of a built class. */
export interface DeclaredClass {
  interface: Interface
  intercepts: string[]
  /** Whether the class has an `effects` method, which reports the effects of calls that bypass it (SPEC V14). */
  effects?: boolean
}

/** Validates the static fields of a class. @throws Refusal that names the module and the invalid field */
export function readStatics(module: string, statics: Statics): DeclaredClass {
  if (statics.methods === undefined) {
    throw new Refusal('Malformed', `${module}: the class lacks "static methods = { name: 'observer' | 'mutator', … }"`)
  }
  const parsed = staticsSchema.safeParse(statics)
  if (!parsed.success) throw new Refusal('Malformed', `${module}: static ${explain(parsed.error)}`)
  const methods = Object.entries(parsed.data.methods).map(
    ([name, kind]) => [name, typeof kind === 'string' ? { kind } : kind] as const
  )
  const found = interfaceSchema.safeParse({ methods: Object.fromEntries(methods), calls: parsed.data.calls ?? {} })
  if (!found.success) throw new Refusal('Malformed', `${module}: static ${explain(found.error)}`)
  const implemented = new Set(statics.implemented)
  const missing = Object.keys(found.data.methods).find((name) => !implemented.has(name))
  if (missing !== undefined)
    throw new Refusal('Malformed', `${module}: "static methods" lists ${missing}, but the class has no such method`, {
      fix: 'implement the method. An adapter can instead list it in the "forwards" option of adapterOf'
    })
  const effects = implemented.has('effects') ? { effects: true } : {}
  return { interface: found.data, intercepts: parsed.data.intercepts ?? [], ...effects }
}

/** The methods that a peer calls by itself, on a class or on an adapter. A class later serves as the adapter of its own version. */
const HOOKS = ['start', 'stop', 'flush', 'health', 'initial', 'intercept', 'effects']

/**
 * @param offered the previous version, whose methods a past adapter has to offer whatever their names
 * @throws Refusal if a declared method would also run as a hook, or could not be called through a proxy
 */
export function checkMethodNames(module: string, { methods }: Interface, offered?: Interface): void {
  const names = Object.keys(methods).filter((name) => !Object.hasOwn(offered?.methods ?? {}, name))
  const reserved = names.find(isOfLanguage)
  if (reserved !== undefined)
    throw new Refusal('Malformed', `${module}: "methods" lists ${reserved}, which JavaScript looks for on any object`, {
      fix: 'rename the method, because the proxies of callers ignore that name'
    })
  const hook = names.find((name) => HOOKS.includes(name))
  if (hook === undefined) return
  throw new Refusal(
    'Malformed',
    `${module}: "methods" lists ${hook}, which is the name of a hook that the peer calls by itself`,
    {
      fix: `rename the method, or remove it from "methods" if it is meant as the hook. A class that inherits such a method must override ${hook}() too`
    }
  )
}

/** Describes the methods of `old` that are missing in `next`, or that changed between observer and mutator. */
export function broken(old: Interface, next: Interface): string[] {
  return Object.entries(withoutFormMethods(old.methods)).flatMap(([name, { kind }]) => {
    const found = next.methods[name]
    if (found === undefined) return [`${name} is missing`]
    return found.kind === kind ? [] : [`${name} became ${found.kind === 'mutator' ? 'a mutator' : 'an observer'}`]
  })
}

const listMutators = ({ methods }: Interface): string[] =>
  Object.keys(withoutFormMethods(methods)).filter((name) => methods[name]!.kind === 'mutator')

/** Lists the stateless methods, which may run on the caller's peer (SPEC G3). */
const statelessIn = ({ methods }: Interface): string[] =>
  Object.keys(methods).filter((name) => methods[name]!.stateless === true)

/**
 * Checks that a simulation object has every method of its version. It may have additional methods, which it calls through
 * `context.self`.
 */
function checkSimulation(which: string, simulation: Simulation, simulated: Interface, delegate: Interface): void {
  const missing = broken(simulated, simulation.interface)
  if (missing.length > 0) {
    throw new Refusal('Malformed', `${which}: ${missing.join(', ')}`, {
      fix: 'an adapter must implement every method of its version. If it cannot serve a method, throw Disallowed from that method'
    })
  }
  // A simulation object does not intercept its own calls to its delegate, so its mutators must update its state themselves
  // (SPEC G3).
  const stateless = statelessIn(simulation.interface).find(
    (name) => simulation.interface.methods[name]!.kind === 'mutator'
  )
  if (simulation.intercepts.length > 0 && stateless !== undefined) {
    throw new Refusal(
      'Malformed',
      `${which}: mutator ${stateless} cannot be stateless, because the adapter intercepts ${simulation.intercepts.join(', ')} and therefore keeps state`,
      { fix: 'remove "stateless" or the interception' }
    )
  }
  checkInterception(which, simulation, delegate)
}

/** Checks that a simulation object intercepts only mutators of its delegate. */
export function checkInterception(which: string, { intercepts }: Pick<Simulation, 'intercepts'>, delegate: Interface) {
  const wrong = intercepts.find((name) => delegate.methods[name]?.kind !== 'mutator')
  if (wrong === undefined) return
  const mutators = listMutators(delegate)
  throw new Refusal(
    'Malformed',
    `${which}: it intercepts ${wrong}, which is not a mutator of its delegate (the mutators are: ${mutators.join(', ') || 'none'})`,
    { fix: 'correct "static intercepts"' }
  )
}

/** Returns a warning for each method that an adapter forwards to a delegate that cannot accept the call. */
export function forwardingWarnings(
  which: string,
  { statics: { forwarded = [] }, interface: { methods } }: { statics: Statics; interface: Interface },
  delegate: Interface
): string[] {
  return forwarded.flatMap((name) => {
    const target = delegate.methods[name]?.kind
    if (target === 'observer' || target === methods[name]!.kind) return []
    const problem =
      target === undefined ? 'does not have that method' : 'declares that method as a mutator rather than an observer'
    return [
      `${which}: it forwards ${name}, but its delegate ${problem}, so every such call fails. Remove ${name} from "forwards", and implement the method in the adapter`
    ]
  })
}

/**
 * Returns warnings about missing interceptions. A simulation object with its own state has to intercept the calls that bypass
 * it, because those calls may change the results that it must return.
 */
export function interceptionWarnings(
  which: string,
  { intercepts, implemented, writesState }: Pick<Statics, 'intercepts' | 'implemented' | 'writesState'>,
  delegate: Interface
): string[] {
  const named = (intercepts ?? []) as readonly string[]
  if (named.length > 0 && !implemented.includes('intercept'))
    return [
      `${which}: "static intercepts" lists ${named.join(', ')}, but the class has no "intercept" method, so the adapter will not start; add that method`
    ]
  const mutators = listMutators(delegate)
  if (named.length > 0 || writesState !== true || mutators.length === 0) return []
  return [
    `${which}: it keeps its own state, and does not see calls to ${mutators.join(', ')} that bypass it. If those calls affect its results, list the methods in "static intercepts" and add an "intercept" method (docs/tasks/migrations.md)`
  ]
}

/**
 * Checks that the simulation objects of consecutive versions can be stacked (SPEC V14). The previous version's past simulation
 * object runs on top of the new past simulation object. The new future simulation object runs on top of the previous future
 * simulation object.
 */
function checkStack(
  { past: module, future: next, from, to }: ClassDefinition,
  before: NonNullable<ClassInterfaces['before']>,
  { future, past }: Pick<ClassInterfaces, 'future' | 'past'>
): string[] {
  const older = before.past === 'subtype' ? null : before.past
  if (older !== null && older.intercepts.length > 0 && past !== null && past !== 'subtype' && past.effects !== true) {
    throw new Refusal(
      'Malformed',
      `${module} (the past adapter): the previous version's past adapter runs on top of this adapter and intercepts ${older.intercepts.join(', ')}`,
      { fix: 'add an "effects" method that reports the effects of calls made at later versions' }
    )
  }
  if (future !== null && future.intercepts.length > 0 && isDerived(before.past))
    throw new Refusal(
      'Malformed',
      `${next} (the future adapter): it intercepts ${future.intercepts.join(', ')}, but would not see changes made by callers of older versions, because the adapters for those versions are derived from forms`,
      { fix: 'derive this adapter from a form too, or write it so that it intercepts no calls' }
    )
  const notes: string[] = []
  const step = from === to ? to : `${from} → ${to}`
  if (before.future === null || future === null) return notes
  const isSilent = future.intercepts.length > 0 && before.future.effects !== true
  const behind = 'so peers that are two versions behind cannot serve this version'
  if (isSilent)
    notes.push(
      `${step}: the future adapter intercepts calls, but the previous future adapter of ${from} has no "effects" method, ${behind}`
    )
  else if (isDerived(future) && !isDerived(before.future))
    notes.push(
      `${step}: the future adapter is derived from a form, but the previous future adapter of ${from} is hand-written, ${behind}`
    )
  return notes
}

/** Returns whether a simulation object is derived from a form. */
const isDerived = (simulation: Simulation | 'subtype' | null): boolean =>
  simulation !== null && simulation !== 'subtype' && hasFormMethods(simulation.interface.methods)

export interface ClassInterfaces {
  /** The previous version of the class, or null for a new class. */
  before: Pick<ClassUpgrade, 'interface' | 'future' | 'past'> | null
  object: Interface
  future: Simulation | null
  past: Simulation | 'subtype' | null
  /** The classes that call the old version but are not changed by this upgrade. */
  callers?: string[]
}

/** Checks the interfaces of a class upgrade, and returns warnings. @throws Refusal if existing callers would break */
export function checkClass(
  definition: ClassDefinition,
  version: number,
  { before, object, future, past, callers = [] }: ClassInterfaces
): string[] {
  const { from, to } = definition
  const old = before?.interface ?? null
  const tooNew = [object, future?.interface, past === 'subtype' ? null : past?.interface]
    .flatMap((one) => Object.entries(one?.calls ?? {}))
    .find(([, called]) => called > version)
  if (tooNew !== undefined) {
    throw new Refusal(
      'Malformed',
      `class ${to}: "static calls" lists ${tooNew[0]} at version ${tooNew[1]}, but this upgrade is only at version ${version}`
    )
  }
  const [own] = statelessIn(object)
  if (own !== undefined) {
    throw new Refusal(
      'Malformed',
      `class ${to}: ${own} is declared stateless, but only methods of adapters can be stateless`,
      { fix: 'remove "stateless"' }
    )
  }
  if (from === null || old === null || before === null) return []
  const changes = broken(old, object)
  if (past === null && changes.length > 0) {
    throw new Refusal(
      'Malformed',
      `class ${from} → ${to}: ${changes.join(', ')}, so callers at version ${version - 1} would fail${callers.length === 0 ? '' : ` (including ${callers.join(', ')}, which this upgrade does not change)`}`,
      { fix: `add a past adapter ("past: './past.ts'") that serves those callers` }
    )
  }
  if (past === 'subtype' && changes.length > 0) {
    throw new Refusal(
      'Malformed',
      `class ${from} → ${to}: ${changes.join(', ')}, so the new class is not a subtype of the old class`,
      {
        fix: `write a past adapter instead of "past: 'subtype'"`
      }
    )
  }
  if (future !== null) checkSimulation(`${definition.future} (the future adapter)`, future, object, old)
  if (past !== null && past !== 'subtype') checkSimulation(`${definition.past} (the past adapter)`, past, old, object)
  const step = from === to ? to : `${from} → ${to}`
  const warnings = checkStack(definition, before, { future, past })
  if (past === null)
    warnings.push(
      `${step}: no past adapter; calls at version ${version - 1} will fail with Retired on peers that have upgraded`
    )
  return [...warnings, ...describeRoutine({ from, to, future, transform: definition.transform }, version)]
}

/** Returns the notes about the parts that most upgrades do without. `deploy` prints them only with `--verbose`. */
export function describeRoutine(
  { from, to, future, transform }: { from: string | null; to: string; future: unknown; transform: unknown },
  version: number
): string[] {
  const step = from === to ? to : `${from} → ${to}`
  return [
    future === null &&
      `${step}: no future adapter; calls at version ${version} will fail with Unavailable on peers that have not upgraded`,
    transform === null && `${step}: no migration ("transform"); the new version opens the existing state unchanged`
  ].filter((note) => note !== false)
}
