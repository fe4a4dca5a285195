/** Collects responses from the members of a group until a majority is reached (SPEC E1). */
import { CallError } from '../../../src/errors.ts'

export const majorityOf = (members: number): number => Math.floor(members / 2) + 1

/** Too few members responded to one request. `untilMajority` retries the request. */
export class NoMajority extends CallError {
  constructor([cause]: readonly unknown[]) {
    super('OutcomeUnknown', 'fewer than a majority of the group responded; try again', { cause })
  }
}

export interface Poll<T> {
  good: T[]
  bad: T[]
  failures: unknown[]
}

/**
 * Resolves once a majority of the responses satisfy `isGood`, or once that has become impossible. It always waits for
 * `answers[0]`, which is the local member's response. Any responses that arrive after it has resolved are ignored.
 */
export function poll<T>(answers: Promise<T>[], isGood: (answer: T) => boolean): Promise<Poll<T>> {
  const needed = majorityOf(answers.length)
  const { good, bad, failures }: Poll<T> = { good: [], bad: [], failures: [] }
  let firstIsIn = false
  return new Promise((resolve) => {
    const settle = (answer: Promise<T>) => {
      firstIsIn ||= answer === answers[0]
      if (firstIsIn && (good.length >= needed || bad.length + failures.length > answers.length - needed))
        resolve({ good: [...good], bad: [...bad], failures: [...failures] })
    }
    for (const answer of answers)
      answer.then(
        (value) => {
          const side = isGood(value) ? good : bad
          side.push(value)
          settle(answer)
        },
        (failure) => {
          failures.push(failure)
          settle(answer)
        }
      )
  })
}
