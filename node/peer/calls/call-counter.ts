/** Shared definitions for counting the outcomes of forwarded calls and HTTP requests (SPEC Y25). */
import { CallError } from '../../../src/errors.ts'

/**
 * If a client disconnects after waiting at least this long, the request counts as a hang. A client that disconnects sooner
 * probably no longer needs the response.
 */
export const ABANDONED_MS = 500

/** What is known about an HTTP request when it is counted. The status is undefined if there was no response. */
export interface HttpFacts {
  /** @default GET */
  method?: string
  target: string
  status: number | undefined
  /** A GraphQL operation that has returned data, or only the errors of its resolvers. */
  operation?: { name: string; hasData: boolean } | undefined
}

/** Counts the calls that one process receives for one version. */
export interface CallCounter {
  /**
   * @param error The error, or undefined if the call succeeded.
   * @param durationMs The latency, or undefined if it is meaningless, as it is for a whole connection.
   */
  count(error: unknown, durationMs?: number, http?: HttpFacts): void
  /** Returns the error to count for a response with this status, or undefined if the status is not a failure. */
  failureOf(status: number): CallError | undefined
  /** Whether the author has declared that requests for this target wait for news. @default false */
  isLongPoll?(target: string): boolean
}

/**
 * The outcome of a connection to `ports` that its client closed while the peer was holding it. The server never saw the
 * connection, so it is counted separately and not as a failure.
 */
export const ABANDONED_CONNECTION = new CallError('Cancelled', 'the client closed its connection while it was held')

export const isCancellation = (error: unknown): boolean => error instanceof CallError && error.name === 'Cancelled'

const describeWait = (waitedMs: number): string =>
  `a client waited ${(waitedMs / 1000).toFixed(1)} s and got no complete response`

/** Returns the error that is counted for a hang. */
export const hangError = (waitedMs: number): CallError => new CallError('DeadlineExceeded', describeWait(waitedMs))

/** The hang of an HTTP request whose client has given up. The response might still have come. */
export class Abandonment extends CallError {
  constructor(waitedMs: number) {
    super('DeadlineExceeded', describeWait(waitedMs))
  }
}
