/** Decides which releases of upstart-peer may share a fleet with this one, and words the refusal of the others (SPEC J3). */

import { Refusal } from './errors.ts'
import { formatSome, shortPeer } from './format.ts'
import { option, type Remedy, step, upstart } from './remedy.ts'

/** The oldest release whose peers may run next to this one. The data of every earlier release still opens. */
export const OLDEST_SUPPORTED = { release: '0.11.0', commit: 'a02fc1c5' } as const

/** A host whose peer is running, and is too old. */
export interface OldHost {
  name: string
  /** The number of its release, or null if only the peer's protocol shows that it is too old. */
  release: string | null
}

/** Compares the major and minor number of a release with those of the oldest supported one. It is NaN if the string has none. */
export function compareWithOldest(release: string): number {
  const [major, minor] = release.split('.').map(Number)
  const [oldestMajor, oldestMinor] = OLDEST_SUPPORTED.release.split('.').map(Number)
  return major === oldestMajor ? minor! - oldestMinor! : major! - oldestMajor!
}

/** A release that is not known is not too old, because a peer's annex arrives later than its record. */
export const isTooOld = (release: string | null | undefined): release is string =>
  release != null && compareWithOldest(release) < 0

export const WAYS_FORWARD: Remedy = [
  option(
    'repair',
    null,
    step(
      `update to ${OLDEST_SUPPORTED.release} first, with the upstart command of commit ${OLDEST_SUPPORTED.commit}`,
      upstart`host update`
    )
  ),
  option(
    'repair',
    'if the services may be down for a moment',
    step('stop all peers and start them on this release', upstart`host update --full-stop`)
  )
]

function describeRelease(release: string | null): string {
  return release === null ? 'a release of upstart-peer before 0.7.0' : `upstart-peer ${release.split('+')[0]}`
}

export function describeOldHosts(hosts: readonly OldHost[]): string {
  const clauses = [...Map.groupBy(hosts, ({ release }) => describeRelease(release))].map(([release, some]) => {
    const names = some.map(({ name }) => name).sort()
    return `${formatSome(names)} ${names.length === 1 ? 'runs' : 'run'} ${release}`
  })
  return `${clauses.join(', ')}, and this release works only with ${OLDEST_SUPPORTED.release} or newer`
}

/** @param outcome what the caller has therefore left undone, such as "nothing was signed" */
export function refuseOldHosts(hosts: readonly OldHost[], outcome: string): Refusal {
  return new Refusal('PeerTooOld', `${describeOldHosts(hosts)}, so ${outcome}`, { fix: WAYS_FORWARD })
}

/**
 * A peer of 0.11.0 never gets a version that needs provided functions, and would therefore miss all later versions too.
 * @param peers the members of the fleet, whether or not they are online
 * @returns the refusal of such a version, or undefined if no member is known to run 0.11.0
 */
export function refuseFunctionsFor(
  version: number,
  peers: readonly { peer: string; name?: string | null | undefined; release?: string | null | undefined }[]
): Refusal | undefined {
  const earlier = peers.filter(({ release }) => release?.startsWith('0.11.') === true)
  if (earlier.length === 0) return undefined
  const names = formatSome(earlier.map(({ peer, name }) => name ?? shortPeer(peer)).sort())
  const problem = `version ${version} needs provided functions, which upstart-peer 0.11.0 on ${names} does not support`
  return new Refusal('PeerTooOld', problem, {
    fix: [
      option('repair', 'if they are daemons', step('update them', upstart`host update`)),
      option('repair', 'if a program embeds them', step('update its package upstart-peer to 0.12.0 or newer'))
    ]
  })
}
