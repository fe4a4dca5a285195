/**
 * What authors import from 'upstart-peer/voting': the parts of a replicated class, for one that stores its rows in a way of its own
 * (examples/kv). Others extend `Replicated`.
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

/** The order of keys: by code point, as UTF-8 sorts, on every member and in every store. */
export function compare(a: string, b: string): number {
  return compareKeys(a, b)
}
