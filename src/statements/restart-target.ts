/**
 * The layout of the target of a restart order (`restart-order.ts`). Reading a target needs no hash function, so the dashboard can
 * describe an order in the browser.
 */

export interface RestartOrder {
  /** Identifies the command that gave the order. It is the Unix time in milliseconds at which that procedure began. */
  readonly run: number
  readonly incarnation: number
  readonly isReload: boolean
  /** The peer declines the order if its server is the leader. */
  readonly unlessLeader: boolean
  /** The peer declines the order unless the object is down. */
  readonly onlyIfDown: boolean
  /** No other peer was left to restart when the order was given. */
  readonly isLast: boolean
}

/** The first digits of the SHA-256 hash of "upstart-peer restart order 1". */
export const MARK = 'e1f8098e555f72f1'
export const FLAGS = ['isReload', 'unlessLeader', 'onlyIfDown', 'isLast'] as const
/** Where each part of a target begins, in hex digits. */
export const FLAGS_AT = 16
export const RUN_AT = 18
export const INCARNATION_AT = 30
export const OBJECT_AT = 44

export const isRestartOrder = (target: string): boolean => target.startsWith(MARK)

/** Returns undefined if the target is not a restart order, or has a flag from a later release. */
export function decodeRestartOrder(target: string): RestartOrder | undefined {
  const read = (from: number, to: number): number => Number.parseInt(target.slice(from, to), 16)
  const bits = read(FLAGS_AT, RUN_AT)
  if (!isRestartOrder(target) || bits >= 2 ** FLAGS.length) return undefined
  const has = (flag: (typeof FLAGS)[number]): boolean => (bits & (2 ** FLAGS.indexOf(flag))) !== 0
  return {
    run: read(RUN_AT, INCARNATION_AT),
    incarnation: read(INCARNATION_AT, OBJECT_AT),
    isReload: has('isReload'),
    unlessLeader: has('unlessLeader'),
    onlyIfDown: has('onlyIfDown'),
    isLast: has('isLast')
  }
}
