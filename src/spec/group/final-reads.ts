/** Chooses the calls of observers that reveal the state in which a script leaves a group. */
import type { Value } from '../../versions/author-api.ts'
import type { ChainMethod } from '../invisibility/paired-histories.ts'
import { misfitOf } from '../invisibility/value-types.ts'
import { keyOf } from '../model/deep-equality.ts'
import type { ClientCall, Placed } from './group-histories.ts'

/** The number of argument lists with which one observer is read on each peer. */
const MAX_READS = 8

/** Returns the arguments with which an observer asks for what a call has stored, such as an account and the id of a payment. */
export function listRelatedArguments({ parameters }: ChainMethod, calls: readonly ClientCall[]): Value[][] {
  const fits = (args: Value[]): boolean => parameters.every(({ type }, at) => misfitOf(args[at], type) === undefined)
  const candidates = calls.flatMap(({ method, args }) => {
    const named = (name: string): Value => args[method.parameters.findIndex((one) => one.name === name)]
    return [parameters.map((_, at) => args[at]), parameters.map(({ name }, at) => named(name) ?? args[at])]
  })
  return candidates.filter((args) => !args.includes(undefined) && fits(args))
}

/**
 * Tries the candidates for one observer on every peer, because a mistake may leave an entry on the wrong one. Candidates with equal
 * responses mostly name nothing, so those with different responses come first.
 */
export async function chooseReads(
  candidates: readonly ClientCall[],
  objects: readonly Placed[],
  read: (call: ClientCall) => Promise<Value>
): Promise<ClientCall[]> {
  const byResponses = new Map<string, ClientCall[][]>()
  for (const call of new Map(candidates.map((one) => [keyOf(one.args), one])).values()) {
    const everywhere = objects.map((object) => ({ ...call, object }))
    const responses: Value[] = []
    for (const one of everywhere) responses.push(await read(one))
    byResponses.getOrInsertComputed(keyOf(responses), () => []).push(everywhere)
  }
  const alike = [...byResponses.values()].sort((one, other) => one.length - other.length)
  const ranked = [...alike.map((some) => some[0]!), ...alike.flatMap((some) => some.slice(1, 3))]
  return ranked.slice(0, MAX_READS).flat()
}
