/** What the code that passes calls and requests on needs in order to count them (SPEC Y25). */
import { CallError } from '../../src/errors.ts'

/** A client that gives up after it has waited this long has met a hang. One that leaves earlier has probably lost interest, ms. */
export const ABANDONED_MS = 500

/** Counts the calls of one version at one process. */
export interface CallCounter {
  /** @param error undefined for a success @param durationMs undefined where it has no meaning, as for a connection */
  count(error: unknown, durationMs?: number): void
  /** The error as which a response with this status counts; undefined if the status is no failure. */
  failureOf(status: number): CallError | undefined
}

export const isCancellation = (error: unknown): boolean => error instanceof CallError && error.name === 'Cancelled'

/** The error as which a hang is counted. */
export const hangError = (waitedMs: number): CallError =>
  new CallError('DeadlineExceeded', `a client waited ${(waitedMs / 1000).toFixed(1)} s and got no complete response`)
