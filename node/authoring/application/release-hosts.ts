/** Decides which peers run a service from a service file, and by which schedule they take a release (SPEC U32). */

import { UsageRefusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { advise, formatCommand, upstart } from '../../../src/remedy.ts'
import { all, lock, where } from '../../../src/schedule/dsl.ts'
import { PEER_LABEL } from '../../../src/schedule/peer-label.ts'
import { placesOf, type Schedule } from '../../../src/schedule/schedule.ts'
import { selectsPeer } from '../../../src/schedule/selected-peers.ts'
import { isBefore, OLDEST_SUPPORTED } from '../../../src/supported-releases.ts'
import { runsWorker } from '../../../src/upgrade/application/application.ts'
import { independentSchedule } from '../../../src/upgrade/application/independent-hosts.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus } from '../../peer/status/report/status.ts'
import { fileNameOf } from '../scaffold/scaffold.ts'
import { listWorkers, type ServiceFile, type ServiceSettings } from './service-file.ts'

export interface ReleaseHosts {
  peers: PeerStatus[]
  /** What the schedule selects the hosts by, or undefined if each host runs the service. */
  labels: Record<string, string> | undefined
}

const namesOf = (peers: readonly PeerStatus[]): string => formatSome(peers.map(nameOf).sort())

function chooseOne(
  { settings, placeOf }: ServiceFile,
  known: readonly PeerStatus[],
  object: string,
  defaultPeer?: string
): PeerStatus {
  const label = fileNameOf(settings.name)
  const hasData = ({ objects }: PeerStatus): boolean => (objects[object]?.version ?? 0) > 0
  const peers = known.filter((peer) => !isGone(peer))
  const holders = peers.filter(hasData)
  const labelled = peers.filter(({ labels }) => labels[label] === 'here')
  if (holders.length > 1)
    throw new UsageRefusal(
      'MisplacedService',
      `${placeOf('hosts')}: "hosts" is "one", but ${settings.name} runs on ${namesOf(holders)}, each with its own data`,
      { fix: 'write "hosts: each"' }
    )
  const meant = [...new Set([...holders, ...labelled])]
  if (meant.length > 1) {
    const [holder] = holders
    const strays = labelled.filter((peer) => peer !== holder)
    const problem =
      holder === undefined
        ? `${namesOf(labelled)} all have the label ${label}=here, but ${settings.name} runs on one host`
        : `the data of ${settings.name} is on ${nameOf(holder)}, but the label ${label}=here is on ${namesOf(strays)}, where it would start empty`
    throw new UsageRefusal('MisplacedService', problem, {
      fix: 'remove the label from all other hosts, with "upstart host set HOST label=" if it is their only one'
    })
  }
  if (labelled.length === 1) return labelled[0]!
  const former = known.find(hasData)
  if (holders.length === 0 && former !== undefined)
    throw new UsageRefusal(
      'MisplacedService',
      `the data of ${settings.name} is on ${nameOf(former)}, which is no longer in the fleet, so the service would start empty`,
      { fix: advise('repair', 'to start it empty, choose a host', upstart`host set HOST label+=${label}=here`) }
    )
  const [only, ...others] = holders.length === 1 ? holders : peers.filter(({ peer }) => peer === (defaultPeer ?? peer))
  if (only === undefined || others.length > 0)
    throw new UsageRefusal(
      'NoHost',
      `${settings.name} runs on one host, but none of ${namesOf(peers)} has the label ${label}=here`,
      {
        fix: advise('repair', 'choose the host', upstart`host set HOST label+=${label}=here`)
      }
    )
  return only
}

/** @throws Refusal if no host has the label, or if a host without it has data that no release would reach any more */
function checkLabelled(
  { settings, placeOf }: ServiceFile,
  peers: readonly PeerStatus[],
  object: string,
  label: string
) {
  const hasLabel = ({ labels }: PeerStatus): boolean => Object.entries(labels).some((one) => one.join('=') === label)
  const giveLabel = upstart`host set HOST label+=${label}`
  const strays = peers.filter((peer) => !hasLabel(peer) && (peer.objects[object]?.version ?? 0) > 0)
  if (strays.length > 0)
    throw new UsageRefusal(
      'MisplacedService',
      `${placeOf('hosts')}: ${settings.name} runs without the label ${label} on ${namesOf(strays)}, where it would get no more releases`,
      { fix: advise('repair', 'add the label there', giveLabel) }
    )
  if (!peers.some(hasLabel))
    throw new UsageRefusal('NoHost', `${placeOf('hosts')}: none of ${namesOf(peers)} has the label ${label}`, {
      fix: advise('repair', 'correct the label, or give it to a host', giveLabel)
    })
}

/**
 * @param object the name that the service has across all of its versions
 * @throws Refusal if the service is for one host and it is not clear for which, or if its label does not fit the fleet
 */
export function chooseHosts(
  service: ServiceFile,
  known: readonly PeerStatus[],
  object: string,
  defaultPeer?: string
): ReleaseHosts {
  const { hosts, schedule } = service.settings
  if (hosts === 'one') {
    const only = chooseOne(service, known, object, defaultPeer)
    // The schedule names the peer, because any host can get the label later, and would then start a second instance with no data.
    return { peers: [only], labels: { [PEER_LABEL]: only.peer } }
  }
  const peers = known.filter((peer) => !isGone(peer))
  const scheduled = peers.filter((peer) => schedule === undefined || selectsPeer(schedule.when, peer))
  if (hosts === 'each') return { peers: scheduled, labels: undefined }
  checkLabelled(service, peers, object, hosts.label)
  const [name, value] = hosts.label.split('=') as [string, string]
  return { peers: scheduled.filter(({ labels }) => labels[name] === value), labels: { [name]: value } }
}

/** A label may be meant for another fleet, such as production, so a worker without a host is no reason to refuse a release. */
export const describeIdleWorkers = ({ settings }: ServiceFile, { peers }: ReleaseHosts): string[] =>
  listWorkers(settings)
    .filter((worker) => !peers.some(({ labels }) => runsWorker(labels, worker)))
    .flatMap(({ name, label }) => {
      if (label === undefined) return []
      const command = formatCommand(upstart`host set HOST label+=${label}`)
      return `the worker ${name} runs nowhere, because no host of ${settings.name} has its label. Run "${command}"`
    })

/** A peer whose report has not arrived is taken to have the CPU of this machine. */
export const listArchitectures = ({ peers }: ReleaseHosts): string[] => [
  ...new Set(peers.map(({ architecture = process.arch }) => architecture))
]

/** Returns the hosts that may run a release of upstart-peer before the needed one. */
export function listEarlierHosts({ peers }: ReleaseHosts, needed: string): PeerStatus[] {
  // An offline host cannot report its release, and must not hold the others back.
  const judged = peers.length === 1 ? peers : peers.filter(({ missed, release }) => !missed || release != null)
  // A peer whose annex has not arrived runs at least the oldest supported release.
  return judged.filter(({ release }) => isBefore(release ?? OLDEST_SUPPORTED.release, needed))
}

/** The schedule in the file is for releases. A first installation interrupts nothing, so only the choice of hosts applies to it. */
export function scheduleRelease(
  { schedule: written, hosts }: ServiceSettings,
  { labels }: ReleaseHosts,
  kind: 'first' | 'next'
): Schedule {
  const usual = independentSchedule()
  // A single instance has no canaries.
  const own = written?.when ?? (hosts === 'one' ? lock({ timeout: '1d' }) : usual.when)
  const when = labels === undefined ? own : all(where(labels), own)
  if (kind === 'first') return { when: placesOf(when), constraints: [] }
  return { when, constraints: written?.constraints ?? usual.constraints }
}
