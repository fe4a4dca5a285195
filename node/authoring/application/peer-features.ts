/** Compares what a service file needs with what its hosts provide (SPEC U35). */
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { FEATURES, listFeatures } from '../../../src/upgrade/application/application-description.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus } from '../../peer/status/report/status.ts'
import { listEarlierHosts, type ReleaseHosts } from './release-hosts.ts'
import { type ServiceFile, writtenNameOf } from './service-file.ts'

const namesOf = (peers: readonly PeerStatus[]): string => formatSome(peers.map(nameOf).sort())

/**
 * A peer refuses a version whose description requires a feature that it lacks, so the roll-out would halt there.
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

/** Returns a note if the application runs without a sandbox on some of its hosts. */
export function describeUnconfinedHosts({ peers }: ReleaseHosts): string[] {
  const unconfined = peers.filter(({ isUnconfined }) => isUnconfined === true)
  if (unconfined.length === 0) return []
  return [
    `without a sandbox on ${namesOf(unconfined)}, the path of the working directory changes with each release and may contain a hidden directory, so the application must not store absolute paths`
  ]
}
