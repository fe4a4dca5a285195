/** The parts of `context.waitFor` that hosts share with the code in bundles (SPEC V20). */
import type { WaitOptions } from './author-api.ts'

/**
 * The option with which a view of the state tells the host which prefixes of the stored keys it waits for. Bundles of other
 * releases use this symbol, so it must not change.
 */
export const STORED_PREFIXES = Symbol.for('upstart-peer.stored-prefixes')

export type HostWaitOptions = WaitOptions & { [STORED_PREFIXES]?: readonly string[] }

/** Whether the result of a check ends the wait. */
export const isFound = (value: unknown): boolean => value !== undefined && value !== null && value !== false

/** @throws TypeError if the arguments of `context.waitFor` are not valid */
export function checkWait(check: unknown, options: WaitOptions | undefined): void {
  const example = "as in waitFor(() => this.find(), { prefix: 'mail/', timeoutMs: 5000 })"
  if (typeof check !== 'function') throw new TypeError(`waitFor needs a function as its first argument, ${example}`)
  if (typeof options?.prefix !== 'string') throw new TypeError(`waitFor needs a string as "prefix", ${example}`)
  if (!Number.isFinite(options.timeoutMs) || options.timeoutMs < 0)
    throw new TypeError(`waitFor needs a finite "timeoutMs" of at least 0, ${example}`)
}
