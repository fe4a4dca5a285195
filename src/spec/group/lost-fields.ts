/**
 * Tells a field that old code has lost from one that it could never have supplied (SPEC Q44). New code may add a field while it
 * handles a message, such as the sender's name, and old code rightly does not. A field is lost only if a client has put it there,
 * with an argument or a method that the previous version neither has nor can see.
 */
import type { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { type Field, isRecord, type ValueType } from '../invisibility/value-types.ts'
import { keyOf } from '../model/deep-equality.ts'
import { isWithin, listDifferences, valuesAt } from './differences.ts'
import { type ClientCall, type GroupSetup, isKnownToOld, listClientCalls, playGroup } from './group-histories.ts'
import type { Violation } from './group-laws.ts'
import { GroupValues, NamedValues } from './group-values.ts'

/** The number of other argument lists that are drawn for each call. */
const DRAWS = 8

const listNames = (fields: readonly Field[]): string[] =>
  fields.flatMap(({ name, type }) => [name, ...listNamesIn(type)])

function listNamesIn(type: ValueType): string[] {
  if (type.kind === 'object') return listNames(type.fields)
  if (type.kind === 'union') return type.of.flatMap(listNamesIn)
  return type.kind === 'list' ? listNamesIn(type.of) : []
}

/** Lists the copies of a value in which one part is taken from another value. @param isNew selects the parts by their names */
function listBlends(value: Value, other: Value, name: string, isNew: (name: string) => boolean): Value[] {
  if (keyOf(value) === keyOf(other)) return []
  if (Array.isArray(value) && Array.isArray(other))
    return value.flatMap((item, at) => listBlends(item, other[at], name, isNew).map((one) => value.with(at, one)))
  if (!isRecord(value) || !isRecord(other)) return isNew(name) ? [other] : []
  return Object.keys(value).flatMap((field) =>
    listBlends(value[field] as Value, other[field] as Value, field, isNew).map((one) => ({ ...value, [field]: one }))
  )
}

/** Lists what can stand in for a call without the previous version noticing: the call with another new value, or nothing. */
function listAlterations(call: ClientCall, values: GroupValues): ClientCall[][] {
  const { object, method, args } = call
  const old = object.service.versions[object.service.levels.old]!.methods
  const namesake = old.find(({ name }) => name === method.name)
  const oldNames = listNames(namesake?.parameters ?? old.flatMap(({ parameters }) => parameters))
  const isNew = (name: string): boolean => !oldNames.includes(name)
  const blends = Array.from({ length: DRAWS }, () => values.next(object.service, method, true)).flatMap((others) =>
    args.flatMap((arg, at) =>
      listBlends(arg, others[at], method.parameters[at]!.name, isNew).map((one) => args.with(at, one))
    )
  )
  const altered = [...new Map(blends.map((one) => [keyOf(one), [{ ...call, args: one }]])).values()]
  return namesake === undefined ? [[], ...altered] : altered
}

/** Returns the call that has supplied the value at the violation's spot, or undefined if no client has. */
export async function findSupplier(
  setup: GroupSetup,
  draws: Generator,
  { history, uniform, mixed, spot, varying }: Violation
): Promise<ClientCall | undefined> {
  const oldReads = history.reads.filter(isKnownToOld)
  const values = new GroupValues(setup, draws, new NamedValues())
  const supplies = async (call: ClientCall, instead: ClientCall[]): Promise<boolean> => {
    const altered = { ...history, steps: history.steps.flatMap((step) => (step === call ? instead : [step])) }
    const other = await playGroup(setup, altered, 'uniform')
    if (other.failure !== undefined || valuesAt(other, spot) === valuesAt(uniform, spot)) return false
    if (instead.some((one) => other.responses.get(one)!.kind !== 'value')) return false
    if (listDifferences(oldReads, uniform, other).some((one) => !isWithin(varying, one))) return false
    // If the mixed run follows the change, the value has arrived.
    return valuesAt(await playGroup(setup, altered, 'mixed'), spot) === valuesAt(mixed, spot)
  }
  for (const call of listClientCalls(history).filter(({ asOld }) => asOld === undefined))
    for (const instead of listAlterations(call, values)) if (await supplies(call, instead)) return call
  return undefined
}
