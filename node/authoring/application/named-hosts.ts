/** Adds the hosts that go first, and those that a migration passes, to the plan of a release (SPEC S69, L50). */
import { Refusal } from '../../../src/errors.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import type { Marker } from '../../../src/schedule/markers.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import {
  type HostWishes,
  nameHosts,
  type PlannedRelease,
  warnOfUnnamed
} from '../../peer/status/applications/first-hosts.ts'
import { standingOf } from '../../peer/status/report/logged-standing.ts'
import { namesIn } from '../../peer/status/report/peer-status.ts'
import type { ReleaseHistory } from './release-history.ts'

export interface NamedHosts {
  markers: Marker[]
  notes: string[]
}

/** @throws Refusal if `--canary` or `--migrate-without` cannot be honoured */
export async function planNamedHosts({ fleet, newest }: ReleaseHistory, release: PlannedRelease): Promise<NamedHosts> {
  // A canary may have installed the previous release during the build.
  const isSettled = newest === undefined || standingOf(fleet.status, newest.version) === 'good'
  const status = (isSettled ? undefined : await fleet.readStatus?.()) ?? fleet.status
  const hosts = release.hosts.map((host) => status.peers.find(({ peer }) => peer === host.peer) ?? host)
  const markers = nameHosts(status, { ...release, hosts })
  const notes = markers.flatMap(({ kind, peers }) => {
    if (kind === 'migrateWithout')
      return `"migrateOnce" does not wait for ${namesIn(status, peers)}, where older code serves on the new schema until this release arrives`
    if (release.canary !== undefined) return []
    return `the roll-out begins on ${namesIn(status, peers)}, where the service is already at risk`
  })
  const warning = warnOfUnnamed(status, { ...release, hosts })
  return { markers, notes: warning === undefined ? notes : [warning] }
}

/** @throws Refusal if the same contents are already rolling out, but were signed without this `--canary` or `--migrate-without` */
export function checkWishesMet({ fleet, newest }: ReleaseHistory, { canary, passed = [] }: HostWishes): void {
  const { version, upgrade } = newest!
  if (standingOf(fleet.status, version) === 'good') return
  const { firstHosts, passedHosts } = decodeVersion(upgrade)
  const hasCanary = canary === undefined || firstHosts?.peers[0] === canary
  if (hasCanary && passed.every((peer) => passedHosts.includes(peer))) return
  throw new Refusal('Usage', `version ${version} has these contents, and its hosts were chosen when it was signed`, {
    fix: [option('replace', null, step('stop it', upstart`abort ${version}`), step('run this command again'))]
  })
}
