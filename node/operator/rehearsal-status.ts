/** Reads from a status what peers have rehearsed, and which old states they keep. */

import { formatSome } from '../../src/format.ts'
import { formatCommand, upstart } from '../../src/remedy.ts'
import { formatTime } from '../../src/schedule/duration.ts'
import type { RehearsalResult } from '../../src/upgrade/peer-rehearsal.ts'
import { isGone, nameOf } from './peer-status.ts'
import type { PeerStatus, Status } from './status.ts'

export interface PeerRehearsal {
  peer: PeerStatus
  object: string
  result: RehearsalResult
}

/** Lists the rehearsals of a version on the known peers. Those that halt the roll-out come first. */
export function listRehearsals({ peers }: Pick<Status, 'peers'>, version: number): PeerRehearsal[] {
  const weight = ({ result }: PeerRehearsal): number =>
    result.level !== undefined ? 3 : result.findings.length > 0 ? 2 : result.scope !== 'conversions' ? 1 : 0
  return peers
    .filter((peer) => !isGone(peer))
    .flatMap((peer) => Object.entries(peer.rehearsals ?? {}).map(([object, result]) => ({ peer, object, result })))
    .filter(({ result }) => result.version === version)
    .sort((a, b) => weight(b) - weight(a))
}

/** Whether a peer's failure of a version is a finding of its rehearsal, in which case the peer has never stopped for the version. */
export function isHaltedByRehearsal({ rehearsals }: PeerStatus, object: string, version: number): boolean {
  const result = rehearsals?.[object]
  return result?.version === version && result.level !== undefined
}

/** Describes the states that peers keep after hand-written migrations, with one line for each version of an object. */
export function describePreviousStates({ peers }: Pick<Status, 'peers'>): string[] {
  const kept = peers.flatMap((peer) =>
    isGone(peer) ? [] : (peer.previousStates ?? []).map((one) => ({ peer, ...one }))
  )
  return [...Map.groupBy(kept, ({ object, version }) => `${object} ${version}`).values()].map((states) => {
    const { object, version } = states[0]!
    const hosts = formatSome(states.map(({ peer }) => nameOf(peer)))
    const until = formatTime(1000 * Math.min(...states.map((one) => one.until)))
    return `the state of ${object} at version ${version} is kept in DIR/previous on ${hosts} until ${until}; to delete it now, run there: ${formatCommand(upstart`discard ${object}`)}`
  })
}
