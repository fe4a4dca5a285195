/**
 * The name of the method through which a class receives plain HTTP requests (SPEC Y8). It is not in names.ts because hosted
 * processes import it, and they start faster without the schema library.
 */
export const HTTP_METHOD = 'http'

/**
 * The property of an object that holds the address on which its program accepts connections. It is a global symbol because the
 * object's code comes from a bundle.
 */
export const PROGRAM_ADDRESS = Symbol.for('upstart-peer.program-address')

/**
 * The static method with which a class starts its program while the old version is still serving. The method receives the
 * object's context, but the state is not ready until the object starts. A migration that is a program has the method too, without
 * an argument, and only looks for its program there.
 */
export const START_EARLY = Symbol.for('upstart-peer.start-early')

/**
 * The static method with which a class prepares a directory in which it has never run. The host calls the method before each start,
 * without a time limit (SPEC Y31). It receives the same context as `START_EARLY`.
 */
export const FIRST_INSTALLATION = Symbol.for('upstart-peer.first-installation')

/**
 * The static method with which a class unpacks its files next to its directory, while the service that it adopts is still running
 * (SPEC Z17). The directory itself must stay missing. The method has no time limit, and receives the same context as `START_EARLY`.
 */
export const UNPACK_EARLY = Symbol.for('upstart-peer.unpack-early')

/** An HTTP status code, or a whole class of status codes. */
export type FailureStatus = number | '4xx' | '5xx'

/** Whether a response counts as a failed call. The author's list, if there is one, replaces the default of 5xx. */
export const isFailureStatus = (status: number, failures?: readonly FailureStatus[]): boolean =>
  failures === undefined
    ? status >= 500 && status <= 599
    : failures.some((one) => one === status || one === (status >= 500 ? '5xx' : status >= 400 ? '4xx' : undefined))

/** The name of the object property in which the author lists the HTTP statuses that count as failures. */
export const FAILURE_STATUSES = Symbol.for('upstart-peer.failure-statuses')

/** The name of the object's method that waits until its program has saved a `LastWrite`. */
export const AWAIT_SAVE = Symbol.for('upstart-peer.await-save')
/** The longest wait for a program that saves after it has responded. Peers of every release give a program 5 s to stop. */
export const MAX_LATE_SAVE_MS = 3_000

/** The last successful request whose method may write. Both are Unix times in milliseconds. */
export interface LastWrite {
  beganAt: number
  endedAt: number
}

/** The name of the object property that holds the path of health checks, if the author has specified one. */
export const HEALTH_PATH = Symbol.for('upstart-peer.health-path')
export const DEFAULT_HEALTH_PATH = '/health'
/** The name of the object property that is true if the health check gets a 400, or any 4xx status from the default path. */
export const HAS_WEAK_CHECK = Symbol.for('upstart-peer.has-weak-check')
/** The name of the object property that holds the status of the last health check. */
export const HEALTH_STATUS = Symbol.for('upstart-peer.health-status')
/** Django responds with this status to a `Host` that it does not know, before it looks at the path. */
export const BAD_REQUEST = 400

/** The method is declared concurrent because only the program knows which requests change its state (SPEC Y8). */
export const HTTP_METHODS = { http: { kind: 'mutator', concurrent: true } } as const
