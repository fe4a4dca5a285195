/** Compares what a service file needs with what its hosts provide (SPEC U35). */
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { advise, option, step, upstart } from '../../../src/remedy.ts'
import { FEATURES, listFeatures } from '../../../src/upgrade/application/application-description.ts'
import { listSharedEntries } from '../../../src/upgrade/application/shared-code.ts'
import { NAMES_HOSTS } from '../../peer/status/applications/host-risks.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus } from '../../peer/status/report/status.ts'
import type { ReleaseHistory } from './release-history.ts'
import { isAtLeast, listEarlierHosts, type ReleaseHosts } from './release-hosts.ts'
import { type ServiceFile, writtenNameOf } from './service-file.ts'

/** The first release whose peers run applications with their own code, instead of the copy in the bundle. */
const OWN_RUNTIME = '0.6.0'

/** What the copy in the bundle cannot provide. */
const PROTECTIONS = [
  'a working directory that keeps its path',
  'the removal of stale pid files',
  '30s instead of 4s to stop',
  'reports of kills and cut requests',
  'requests that wait during a restart',
  'health checks that output cannot delay',
  'a 503 that hides its cause from clients',
  'undo --restore-data',
  'the halt if skipped releases are needed to drop data',
  'X-Forwarded-For',
  'releases on a few hosts at a time',
  'a replacement for an offline canary'
]

/** The first release whose peers remember what became of a release, and what the earlier ones lack. */
const MEMORY = '0.7.0'
const REMEMBERED = [
  'halts that outlast a restart',
  'the current release for a new or late host',
  'a "migrateOnce" that waits for hosts that are behind',
  'a stop signal that spares the jobs of a worker below a script or a pipe',
  'a host name for each worker'
]

/** The first release whose peers give a version one standing, and what the earlier ones lack. */
const STANDING = '0.8.0'
const JUDGED = [
  'halts that outlast the restore or removal of their reporter',
  'a halt for a broken route',
  'a good release for a new host while another host is broken',
  'a "migrateOnce" that keeps waiting if the preceding release fails'
]

/** The first release whose peers store the verdict on a version, and what the earlier ones lack. */
const VERDICTS = '0.9.0'
const STORED = [
  'a release that stays good once it has worked',
  'a halt that outlasts the next release on its canary',
  'a halt for crashes that are minutes apart'
]

/** What the peers lack that cannot read the hosts that a release names. */
const PLACED = ['a correction that goes first to the host that is already broken', 'a replacement for a held canary']

/** Each release lacks what all later ones have added. */
const ADDITIONS = [
  { before: '0.5.0', since: OWN_RUNTIME, protections: PROTECTIONS },
  { before: OWN_RUNTIME, since: MEMORY, protections: REMEMBERED },
  { before: MEMORY, since: STANDING, protections: JUDGED },
  { before: STANDING, since: VERDICTS, protections: STORED },
  { before: VERDICTS, since: NAMES_HOSTS, protections: PLACED }
]

const namesOf = (peers: readonly PeerStatus[]): string => formatSome(peers.map(nameOf).sort())

/**
 * Peers of release 0.5.0 never read the description of a version, so the roll-out would halt on them.
 * @throws Refusal PeerTooOld if the service file uses a key that one of its hosts does not support
 */
export function checkPeerFeatures({ settings, placeOf }: ServiceFile, hosts: ReleaseHosts): void {
  for (const feature of listFeatures(settings)) {
    const { since, keys } = FEATURES[feature]
    const earlier = listEarlierHosts(hosts, since)
    if (earlier.length === 0) continue
    const key = keys.find((one) => settings[one] !== undefined)
    const problem = `${placeOf(key ?? 'workers')}: nothing was signed, because "${writtenNameOf(key ?? keys[0]!)}" needs upstart-peer ${since} or newer on ${namesOf(earlier)}`
    throw new Refusal('PeerTooOld', problem, {
      fix: advise('repair', 'remove the key, or update the peers', upstart`host update`)
    })
  }
}

/** Returns the known peers that may not keep the bundles that a release refers to (SPEC U36). */
export function listUnsharing({ fleet, newest }: ReleaseHistory): PeerStatus[] {
  const peers = fleet.status.peers.filter((peer) => !isGone(peer))
  const hasShared = newest !== undefined && listSharedEntries(newest.upgrade, true).length > 0
  // If an offline peer runs release 0.5.0, the newest version already waits for its update.
  if (hasShared) return listEarlierHosts({ peers, labels: undefined }, OWN_RUNTIME)
  return peers.filter((peer) => !isAtLeast(peer, OWN_RUNTIME))
}

/** Returns a note if a large release cannot leave out the files of the previous one. */
export function describeUnsharing(history: ReleaseHistory): string[] {
  const peers = listUnsharing(history)
  if (peers.length === 0 || history.newest === undefined) return []
  return [
    `each release contains all of its files, which takes longer, until upstart-peer ${OWN_RUNTIME} or newer is known to run on ${namesOf(peers)}`
  ]
}

/** @throws Refusal PeerTooOld if a host has joined that could not roll back to a version which refers to earlier bundles */
export function refuseSharedRollback(version: number, hosts: ReleaseHosts): void {
  const earlier = listEarlierHosts(hosts, OWN_RUNTIME)
  if (earlier.length === 0) return
  const problem = `nothing was signed, because the rollback to version ${version} needs upstart-peer ${OWN_RUNTIME} or newer on ${namesOf(earlier)}`
  throw new Refusal('PeerTooOld', problem, {
    fix: [
      ...advise('repair', 'update the peers', upstart`host update`),
      option('force', 'to release without a rollback', step('pass --no-undo'))
    ]
  })
}

/** Returns notes on the hosts where the application cannot rely on everything that the manual promises. */
export function describeLackingProtections(hosts: ReleaseHosts): string[] {
  const unconfined = hosts.peers.filter(({ isUnconfined }) => isUnconfined === true)
  const notes = ADDITIONS.flatMap(({ before, since }, at) => {
    const peers = listEarlierHosts(hosts, since).filter((peer) => at === 0 || isAtLeast(peer, before))
    if (peers.length === 0) return []
    const lacking = ADDITIONS.slice(at).flatMap(({ protections }) => protections)
    return `upstart-peer ${before} on ${namesOf(peers)} lacks these protections until "upstart host update": ${lacking.join(', ')}`
  })
  if (unconfined.length > 0)
    notes.push(
      `without a sandbox on ${namesOf(unconfined)}, the path of the working directory changes with each release and may contain a hidden directory, so the application must not store absolute paths`
    )
  return notes
}
