/**
 * The method by which a class receives raw HTTP requests (SPEC Y8). It is apart from the other names since hosted processes use
 * it, which start faster without the library of schemas (SPEC D33).
 */
export const HTTP_METHOD = 'http'

/**
 * Property of an object with the address at which its program accepts connections. From the global registry, since the code of the object
 * comes with its upgrade.
 */
export const PROGRAM_ADDRESS = Symbol.for('upstart-peer.program-address')

/**
 * Static method of a class that starts its program while the old version serves. It gets what the object will know of its place, but
 * the state is not complete before the object starts.
 */
export const START_EARLY = Symbol.for('upstart-peer.start-early')

/** An HTTP status, or all statuses of one hundred. */
export type FailureStatus = number | '4xx' | '5xx'

/** Whether a response counts as a failed call (SPEC S24). A list that the author gives replaces the default. */
export const isFailureStatus = (status: number, failures?: readonly FailureStatus[]): boolean =>
  failures === undefined
    ? status >= 500 && status <= 599
    : failures.some((one) => one === status || one === (status >= 500 ? '5xx' : status >= 400 ? '4xx' : undefined))

/** Property of an object with the statuses that its author counts as failures. */
export const FAILURE_STATUSES = Symbol.for('upstart-peer.failure-statuses')
