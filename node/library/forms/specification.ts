/**
 * Derives the specification of an upgrade from its form (SPEC V15). The models describe the stored entries after each call, so
 * the invariant, the mapping and the shadow methods can be computed from the form's conversions.
 */
import { isDeepStrictEqual } from 'node:util'
import { Refusal } from '../../../src/errors.ts'
import { keyOf } from '../../../src/spec/model/deep-equality.ts'
import { effectOf, smallCalls } from '../../../src/spec/model/model.ts'
import { type Domain, mutatorsOf, type Specification, type TypeModel } from '../../../src/spec/model/specification.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { Conversion } from './form.ts'
import { tryForm } from './laws.ts'
import { type AnyClass, formOf, validatorOf } from './linked-class.ts'

/** The state of a model, which consists of the entries of `context.state`. */
export type Entries = Readonly<Record<string, any>>

/** The maximum number of model states to explore. This is normally enough to see every kind of value. */
const MAX_STATES = 100

/**
 * Derives the specification of an upgrade from a form and the models of both versions.
 * @param Newer the class that declares the form
 * @param older the model of the previous version. Its state must consist of the entries that the class stores.
 * @param newer the model of `Newer`
 * @throws Refusal CheckFailed if the form breaks a law for a value that occurs in the models
 */
export function formSpec(Newer: AnyClass, older: TypeModel<any>, newer: TypeModel<any>): Specification {
  const form = formOf(Newer)
  const { broken } = tryForm(form, collectEntries(older), collectEntries(newer))
  if (broken.length > 0)
    throw new Refusal('CheckFailed', `the form does not fit the entries of the two models: ${broken.join('; ')}`, {
      fix: 'if the data format has changed, update the new model or remove "spec" from upgrade.ts, and otherwise correct the form'
    })
  const up = new Conversion(form, 'newer')
  const down = new Conversion(form, 'older')
  const validate = validatorOf(Newer, Object.create(Newer.prototype))
  /** Builds the shadow methods, which describe how each mutator of one version affects the other version's state. */
  const shadows = (type: TypeModel<any>, isOlder: boolean) =>
    Object.fromEntries(
      mutatorsOf(type).map((method) => {
        const model = type.methods[method]!
        const effect = (old: Entries, next: Entries, ...args: Value[]) => {
          const [own, other] = isOlder ? [old, next] : [next, old]
          return applyChange(isOlder ? up : down, own, effectOf(model, own, args, method), other)
        }
        return [method, { effect }]
      })
    )
  const isRefused =
    (method: string) =>
    (old: Entries, next: Entries, ...args: Value[]) => {
      const after = applyChange(up, old, effectOf(older.methods[method]!, old, args, method), next)
      return changedKeys(next, after).some((key) => key in after && validate!(key, after[key]) !== undefined)
    }
  const states = exploreStates(older)
  const mapping = (old: Entries) => applyChange(up, {}, old, {})
  /** Declare a refusal only if some call can trigger it. Otherwise the check would report it as unnecessary. */
  const canBeRefused = (method: string) =>
    callsOf(older).some(
      (call) => call.method === method && states.some((state) => isRefused(method)(state, mapping(state), ...call.args))
    ) || (older.methods[method]!.args as readonly Domain<unknown>[]).some(({ isOpen }) => isOpen === true)
  return {
    old: older,
    new: newer,
    invariant: (old, next) => isDeepStrictEqual(applyChange(up, {}, old, next), next) && sizeOf(old) === sizeOf(next),
    mapping,
    shadows: { old: shadows(newer, false), new: shadows(older, true) },
    disallows: {
      before: {},
      after:
        validate === undefined
          ? {}
          : Object.fromEntries(
              mutatorsOf(older).flatMap((method) => (canBeRefused(method) ? [[method, isRefused(method)]] : []))
            )
    }
  }
}

const sizeOf = (entries: Entries): number => Object.keys(entries).length

const changedKeys = (before: Entries, after: Entries): string[] =>
  [...new Set([...Object.keys(before), ...Object.keys(after)])].filter(
    (key) => !isDeepStrictEqual(before[key], after[key])
  )

/** Applies the source's change from `before` to `after` to the target's entries, and returns the result. */
function applyChange(conversion: Conversion, before: Entries, after: Entries, target: Entries): Entries {
  const next: Record<string, any> = { ...target }
  for (const source of changedKeys(before, after)) {
    const key = conversion.targetKey(source)
    if (source in after) next[key] = conversion.convert(key, after[source], target[key], before[source])
    else delete next[key]
  }
  return next
}

const callsOf = (type: TypeModel<any>) => smallCalls({ old: type, new: type } as Specification, 'old', 'mutator')

/** Returns the states that are reachable with the fewest calls, up to `MAX_STATES`. */
function exploreStates(type: TypeModel<any>): Entries[] {
  const states: Entries[] = [type.initial]
  for (const state of states)
    for (const { method, args } of callsOf(type)) {
      if (states.length >= MAX_STATES) return states
      const after = effectOf(type.methods[method]!, state, args, method)
      if (!states.some((one) => isDeepStrictEqual(one, after))) states.push(after)
    }
  return states
}

function collectEntries(type: TypeModel<any>): [string, Value][] {
  const entries = exploreStates(type).flatMap((state) => Object.entries(state))
  return [...new Map(entries.map((entry) => [keyOf(entry), entry])).values()]
}
