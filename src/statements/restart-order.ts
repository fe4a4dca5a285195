/**
 * The statement with which `upstart restart` tells one peer to restart or reload one object (SPEC X22).
 *
 * The order has no kind of statement of its own. It is a `retry` for that peer whose target is not the hash
 * of any upgrade. Every release stores and relays it, and only the operator role may sign it. The target encodes the order. It
 * names the peer's incarnation, so a later process of that peer never carries out an old order.
 */
import { sha256 } from '../canonical-json.ts'
import { FLAGS, FLAGS_AT, INCARNATION_AT, MARK, OBJECT_AT, type RestartOrder, RUN_AT } from './restart-target.ts'

export { decodeRestartOrder, isRestartOrder, type RestartOrder } from './restart-target.ts'

const hex = (number: number, digits: number): string => number.toString(16).padStart(digits, '0')
const digestOf = (object: string): string => sha256(object).slice(OBJECT_AT)

export function encodeRestartOrder(object: string, order: RestartOrder): string {
  const flags = FLAGS.reduce((bits, flag, at) => (order[flag] ? bits + 2 ** at : bits), 0)
  const run = hex(order.run, INCARNATION_AT - RUN_AT)
  return `${MARK}${hex(flags, RUN_AT - FLAGS_AT)}${run}${hex(order.incarnation, OBJECT_AT - INCARNATION_AT)}${digestOf(object)}`
}

export const isOrderFor = (target: string, object: string): boolean => target.endsWith(digestOf(object))
