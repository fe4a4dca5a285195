/**
 * Handles calls from the code under test to other classes. The specification provides stubs for them, and the check
 * makes them fail one at a time.
 */
import { CallError } from '../../errors.ts'
import type { Value } from '../../versions/author-api.ts'
import type { OutwardCall } from '../../versions/chain-interface.ts'
import type { OtherClasses } from '../model/specification.ts'
import type { Hooks } from './stage.ts'

/** Thrown when the code calls a method for which the specification has no stub, or a function that the stand-in lacks. */
export class MissingStub extends Error {}

/** Whether an error was caused, directly or not, by a call that has no stub. */
export function lacksStub(error: unknown): boolean {
  const causes = new Set([error])
  for (const one of causes) if (one instanceof Error) causes.add(one.cause)
  return [...causes].some((one) => one instanceof MissingStub)
}

type Asked = Pick<OutwardCall, 'class' | 'version' | 'method'> & { args: readonly Value[] }

/** Calls the stub for another class's method. @throws CallError Unavailable if the check has chosen this call to fail */
export function answerOfOther(others: OtherClasses = {}, asked: Asked, { isAnswered }: Hooks = {}): Value {
  const { class: name, version, method, args } = asked
  const answer = others[name]?.[version]?.[method]
  if (answer === undefined)
    throw new MissingStub(
      `the check has no stub for ${name}@${version}.${method}; add one to "others" in the specification`
    )
  if (isAnswered?.() === false) throw new CallError('Unavailable', `the check dropped the call to ${name}.${method}`)
  return answer(...args) ?? null
}

/** Makes one nested call to another class fail. The nested call is chosen by its index within the outer call. */
export class LostCall {
  /** Whether the chosen nested call actually occurred. */
  isLost = false
  #left = Number.POSITIVE_INFINITY

  lose(number: number): void {
    this.isLost = false
    this.#left = number
  }

  isAnswered(): boolean {
    this.#left -= 1
    if (this.#left !== -1) return true
    this.isLost = true
    return false
  }

  /** Lets all further nested calls succeed. */
  end(): void {
    this.#left = Number.POSITIVE_INFINITY
  }
}
