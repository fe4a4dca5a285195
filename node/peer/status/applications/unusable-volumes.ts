/** Reads from a peer's report which volumes a new process could not get there (SPEC Y61). */
import type { Fault } from '../../../../src/overlay/protocol/annex.ts'
import { ITS_HOST, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import type { PeerStatus } from '../report/status.ts'

/** Ignores the outdated report of an offline peer, and a replaced directory, which the next process mounts again. */
export function listUnusableVolumes(peer: PeerStatus | undefined): Fault[] {
  if (peer === undefined || peer.missed) return []
  return peer.faults.filter(({ kind, fields }) => kind === 'volume' && fields?.['reason'] !== 'replaced')
}

/** The command names its hosts, because it would otherwise allow the directory on all of them. */
export const remedyForPinned = (path: string, hosts: readonly string[]): Remedy => [
  option(
    'repair',
    null,
    step(
      'keep the old disk or directory, and restart the peer',
      upstart`host set ${[...hosts]} ${`allow+=write:${path}`}`
    ),
    step('copy the newest files from it, after mounting the disk elsewhere if necessary')
  ),
  option('repair', 'if you have installed the peer by hand', step('restart it yourself', null, ITS_HOST))
]
