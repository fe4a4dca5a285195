/**
 * Lets tests shorten the fixed times for which the product waits before it retries, reports or forgets something. Code passes such
 * a time through `shortened` at the moment of use.
 *
 * A time limit for work must never be shortened, because a slow machine would then exceed it. Times that an author or an operator
 * sets are not shortened either, since a test can set them itself.
 */
let speed = 1

/** Divides all waiting times in this process by a factor. */
export function shortenWaitingTimes(factor: number): void {
  speed = factor
}

export const shortened = (ms: number): number => Math.ceil(ms / speed)
