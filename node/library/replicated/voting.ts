/**
 * The 'upstart-peer/voting' entry point. It exposes the building blocks of replication for classes that store their rows in
 * their own way (see examples/kv). Other classes should extend `Replicated` instead.
 */
import { compareKeys } from '../../../src/versions/key-order.ts'

export {
  Acceptor,
  type Cells,
  type Entry,
  type Page,
  type PageQuery,
  type Row,
  type Vote
} from './acceptor.ts'
export { askAll, membersOf, PEER_TIMEOUT_MS } from './ask.ts'
export { type Ballot, Clock, higher, NO_BALLOT } from './ballot.ts'
export { CatchUp, type CatchUpPort, pagesOf } from './catch-up.ts'
export { collect } from './listing.ts'
export { type Change, type Electorate, type Outcome, Register } from './register.ts'
export { RosterWatch } from './roster-watch.ts'
export { Rounds } from './rounds.ts'

/** Compares keys by code point, which is the same as UTF-8 byte order. All members and stores use this order. */
export function compare(a: string, b: string): number {
  return compareKeys(a, b)
}
