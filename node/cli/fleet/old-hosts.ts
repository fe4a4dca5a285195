/** Finds the running peers whose release is too old, for the commands that must not go on next to them (SPEC J3). */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { shortPeer } from '../../../src/format.ts'
import { isTooOld, type OldHost, OldStatusRefusal, refuseOldHosts } from '../../../src/supported-releases.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { type Connect, withConnection } from '../connection.ts'
import { forEachConcurrently } from './ticket-survey.ts'

export interface Fleet {
  connect: Connect
  options: { root: string }
}

/** The name and the release of each old host, by the id of its peer. */
export type OldHosts = Map<string, OldHost>

/**
 * A record in a status is only a suspicion, because it outlives its process, and other peers go on relaying it. Each suspected peer
 * is therefore asked. One that this machine cannot reach counts only while it is connected to the peer that has sent the status.
 */
export async function findOldHosts(fleet: Fleet, status: Status): Promise<OldHosts> {
  const found: OldHosts = new Map(listRefused(status))
  const suspects = status.peers.filter(({ self, left, release }) => !self && !left && isTooOld(release))
  await forEachConcurrently(suspects, async (suspect) => {
    const { peer, name, release, connected } = suspect
    const own = await askPeer(fleet, suspect)
    if (own instanceof OldStatusRefusal) found.set(peer, own.host)
    else if (own instanceof Refusal && connected) found.set(peer, { name: name ?? shortPeer(peer), release })
  })
  return found
}

/** Lists the peers that the queried peer refuses at this moment. */
function listRefused({ peer, fleetProblems = [] }: Status): [string, OldHost][] {
  return fleetProblems
    .filter(({ kind, subject }) => kind === 'old-release' && subject.peer === peer)
    .map(({ facts: { other, name, release } }) => [
      String(other),
      { name: String(name), release: typeof release === 'string' ? release : null }
    ])
}

function askPeer({ connect, options }: Fleet, { addresses }: PeerStatus): Promise<Status | Refusal> {
  const target = { root: options.root, peer: addresses }
  return withConnection(connect, target, (connection) => connection.status({ abridged: true })).catch(toRefusal)
}

/** @throws Refusal `PeerTooOld` if a peer that is too old is running, because it lacks the safeguards that a new version relies on */
export async function checkReleases(fleet: Fleet, status: Status, outcome = 'nothing was signed'): Promise<void> {
  const found = await findOldHosts(fleet, status)
  if (found.size > 0) throw refuseOldHosts([...found.values()], outcome)
}
