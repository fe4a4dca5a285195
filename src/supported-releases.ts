/** Decides which releases of upstart-peer may share a fleet with this one, and words the refusal of the others (SPEC J3). */

import { Refusal } from './errors.ts'
import { formatSome } from './format.ts'
import { option, type Remedy, step, upstart } from './remedy.ts'

/** The oldest release whose peers may run next to this one. The data of every earlier release still opens. */
export const OLDEST_SUPPORTED = { release: '0.12.0', commit: 'a3e1ee82' } as const

/** A host whose peer is running, and is too old. */
export interface OldHost {
  name: string
  /** The number of its release, or null if only the peer's protocol shows that it is too old. */
  release: string | null
}

/** Compares releases by their major and minor numbers. A string without such numbers is before no other. */
export function isBefore(release: string, other: string): boolean {
  const [major, minor] = release.split('.').map(Number)
  const [otherMajor, otherMinor] = other.split('.').map(Number)
  return major === otherMajor ? minor! < otherMinor! : major! < otherMajor!
}

/** A release that is not known is not too old, because a peer's annex arrives later than its record. */
export const isTooOld = (release: string | null | undefined): release is string =>
  release != null && isBefore(release, OLDEST_SUPPORTED.release)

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
  return release === null ? 'a release of upstart-peer before 0.12.0' : `upstart-peer ${release.split('+')[0]}`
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

/** The refusal of the status of a peer that is running, but is too old. */
export class OldStatusRefusal extends Refusal {
  readonly host: OldHost
  constructor(host: OldHost) {
    super('PeerTooOld', `${describeOldHosts([host])}, so its status cannot be read`, { fix: WAYS_FORWARD })
    this.host = host
  }
}
