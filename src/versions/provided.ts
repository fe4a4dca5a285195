/**
 * The functions that a program provides to the classes on its peer (SPEC V22). A call of one takes the path of a call to another
 * object, under a reserved class name. The peer and the stand-ins of the authoring tools both run it with `runProvided`.
 */
import { errorMessage } from '../error-codes.ts'
import { CallError, Refusal } from '../errors.ts'
import { nameSchema } from '../names.ts'
import type { Needs } from '../upgrade/permissions.ts'
import type { ProvidedFunction, ProvidedFunctions, Value } from './author-api.ts'
import { type OutwardCall, PROVIDED } from './chain-interface.ts'
import { findInexact, InexactValue } from './exact-values.ts'
import { PASSED_ON } from './execution.ts'

/** A call of a provided function. `version` is the version that the calling code serves. */
export type ProvidedCall = Pick<OutwardCall, 'method' | 'version' | 'shippedBy' | 'observersOnly' | 'isFromRehearsal'>

/**
 * Validates the functions of a program or of a stand-in.
 * @param source how the user has passed them, such as `provide`
 * @throws Refusal Usage
 */
export function readProvided(source: string, functions: ProvidedFunctions): Map<string, ProvidedFunction> {
  const refuse = (problem: string, fix: string): Refusal => new Refusal('Usage', `${source}: ${problem}`, { fix })
  if (typeof functions !== 'object' || functions === null || functions instanceof Promise)
    throw refuse('expected an object of functions', 'write { name: observer(…), other: mutator(…) }')
  for (const [name, one] of Object.entries(functions)) {
    const issue = nameSchema.safeParse(name).error?.issues[0]
    if (issue !== undefined) throw refuse(`${JSON.stringify(name)}: ${issue.message}`, 'rename the function')
    const hasKind = one?.kind === 'observer' || one?.kind === 'mutator'
    if (!hasKind || typeof one.run !== 'function')
      throw refuse(`${name} is neither an observer nor a mutator`, 'wrap the function in observer(…) or mutator(…)')
  }
  return new Map(Object.entries(functions))
}

/**
 * A past adapter often runs the class of the version that it serves, so it may also call the functions of that version.
 * @throws CallError ApplicationError unless a version of the calling code names the function
 */
export function checkNamed(call: ProvidedCall, needsOf: (version: number) => Needs | undefined): void {
  const { method: name, version, shippedBy = version } = call
  const isNamedBy = (one: number): boolean => needsOf(one)?.provided?.includes(name) === true
  if (isNamedBy(shippedBy) || isNamedBy(version)) return
  const text = `version ${shippedBy} does not declare that it needs ${name}; add that name to "needs: { provided: […] }" in upgrade.ts`
  throw new CallError('ApplicationError', text, { executed: 'no' })
}

/** Runs a function. Rejects with CallError. */
export async function runProvided({ kind, run }: ProvidedFunction, call: ProvidedCall, args: Value[]): Promise<Value> {
  const title = `${PROVIDED}.${call.method}`
  // A rehearsal can also reach a function through an observer of a live object.
  const mayMutate = !call.observersOnly && call.isFromRehearsal !== true
  if (kind === 'mutator' && !mayMutate)
    throw new CallError(
      'NotCommitted',
      `${title} is a mutator, but until it has started and is committed, a version may call observers only`
    )
  let result: unknown
  try {
    result = await run(...args)
  } catch (error) {
    if (error instanceof CallError && PASSED_ON.has(error.name)) throw error
    // Any other name, such as Unavailable, might promise that the function has had no effect.
    throw new CallError('ApplicationError', `${title}: ${errorMessage(error)}`, { cause: error })
  }
  const found = findInexact(result)
  if (found === undefined) return result as Value
  const { message } = new InexactValue('ApplicationError', `the result of ${title}`, found)
  throw new CallError('ApplicationError', message)
}
