/**
 * The specification of an upgrade that is described by a form (SPEC V15). The models say what is stored after each call, so invariant,
 * mapping and shadows follow from the conversions.
 */
import { isDeepStrictEqual } from 'node:util'
import { Refusal } from '../../../src/errors.ts'
import { keyOf } from '../../../src/spec/deep-equality.ts'
import { effectOf, smallCalls } from '../../../src/spec/model.ts'
import { type Domain, mutatorsOf, type Specification, type TypeModel } from '../../../src/spec/specification.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { Conversion } from './form.ts'
import { tryForm } from './laws.ts'
import { type AnyClass, formOf, validatorOf } from './linked-class.ts'

/** The state of a model: the entries of `context.state`. */
export type Entries = Readonly<Record<string, any>>

/** Enough to have seen every kind of value. */
const MAX_STATES = 100

/**
 * @param Newer the class with the form
 * @param older model of the version before, whose state has the entries that the class stores
 * @param newer model of the class
 * @throws Refusal CheckFailed if the form breaks a law for a value of the models
 */
export function formSpec(Newer: AnyClass, older: TypeModel<any>, newer: TypeModel<any>): Specification {
  const form = formOf(Newer)
  const { broken } = tryForm(form, entriesOf(older), entriesOf(newer))
  if (broken.length > 0) throw new Refusal('CheckFailed', `the form of ${Newer.name} is wrong: ${broken.join('; ')}`)
  const [up, down] = [new Conversion(form, 'newer'), new Conversion(form, 'older')]
  const validate = validatorOf(Newer, Object.create(Newer.prototype))
  /** Effects of mutators of one type on the state of the other. */
  const shadows = (type: TypeModel<any>, isOlder: boolean) =>
    Object.fromEntries(
      mutatorsOf(type).map((method) => {
        const model = type.methods[method]!
        const effect = (old: Entries, next: Entries, ...args: Value[]) => {
          const [own, other] = isOlder ? [old, next] : [next, old]
          return carried(isOlder ? up : down, own, effectOf(model, own, args, method), other)
        }
        return [method, { effect }]
      })
    )
  const isRefused =
    (method: string) =>
    (old: Entries, next: Entries, ...args: Value[]) => {
      const after = carried(up, old, effectOf(older.methods[method]!, old, args, method), next)
      return changedKeys(next, after).some((key) => key in after && validate!(key, after[key]) !== undefined)
    }
  const states = statesOf(older)
  const mapping = (old: Entries) => carried(up, {}, old, {})
  /** A refusal that no call gets would be reported as needless. */
  const canBeRefused = (method: string) =>
    callsOf(older).some(
      (call) => call.method === method && states.some((state) => isRefused(method)(state, mapping(state), ...call.args))
    ) || (older.methods[method]!.args as readonly Domain<unknown>[]).some(({ isOpen }) => isOpen === true)
  return {
    old: older,
    new: newer,
    invariant: (old, next) => isDeepStrictEqual(carried(up, {}, old, next), next) && sizeOf(old) === sizeOf(next),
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

/** The other version's entries after a change of the source's. */
function carried(conversion: Conversion, before: Entries, after: Entries, target: Entries): Entries {
  const next: Record<string, any> = { ...target }
  for (const source of changedKeys(before, after)) {
    const key = conversion.targetKey(source)
    if (source in after) next[key] = conversion.convert(key, after[source], target[key], before[source])
    else delete next[key]
  }
  return next
}

const callsOf = (type: TypeModel<any>) => smallCalls({ old: type, new: type } as Specification, 'old', 'mutator')

/** States to which few calls lead. */
function statesOf(type: TypeModel<any>): Entries[] {
  const states: Entries[] = [type.initial]
  for (const state of states)
    for (const { method, args } of callsOf(type)) {
      if (states.length >= MAX_STATES) return states
      const after = effectOf(type.methods[method]!, state, args, method)
      if (!states.some((one) => isDeepStrictEqual(one, after))) states.push(after)
    }
  return states
}

function entriesOf(type: TypeModel<any>): [string, Value][] {
  const entries = statesOf(type).flatMap((state) => Object.entries(state))
  return [...new Map(entries.map((entry) => [keyOf(entry), entry])).values()]
}
