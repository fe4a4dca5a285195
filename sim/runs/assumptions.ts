/** States what a run has assumed, where its figures would be misread without that. */

import { formatCount } from '../../src/format.ts'
import { namesPeers } from '../../src/schedule/selected-peers.ts'
import { decodeVersion } from '../../src/upgrade/version-facts.ts'
import { formatBandwidth, formatElapsed } from '../format.ts'
import { realVersion } from '../names.ts'
import { listServiceHosts } from '../network/service-hosts.ts'
import { isRehearsed, isUpgrade, type Scenario } from '../scenario.ts'
import type { Enclosed } from '../scenario-file/attachments.ts'
import type { Document } from '../scenario-file/schema.ts'

export const UNTIMED_DOWNLOAD =
  "no time includes the download; to simulate it, add --set 'bandwidth={up: 100Mbit/s, down: 100Mbit/s}'"

const LEAN_PEERS =
  'peers are lean: they publish no capabilities, waits or verdicts, and remember no hosts, so they send less than real ones (lean)'

/** Who makes the calls, and which other peers they try if the called one is down. */
export interface Callers {
  from: 'clients' | 'fleet'
  failover: 'none' | 'group' | 'fleet'
}

export function findCallers({ calls, groupSize }: Scenario): Callers {
  const { from = 'fleet', failover = groupSize > 0 || from === 'clients' } = calls
  if (!failover) return { from, failover: 'none' }
  return { from, failover: groupSize > 0 ? 'group' : 'fleet' }
}

const CALLERS: Record<Callers['from'], Record<Callers['failover'], string>> = {
  clients: {
    none: 'each client stays with its own host, even during a partition',
    group: 'a client can use any member of its group',
    fleet: 'a client can use any peer, so the service is up while one peer serves'
  },
  fleet: {
    none: 'peers call each other, and only the called peer can serve a call',
    group: 'peers call each other, and any member of the called group can serve a call',
    fleet: 'any peer can serve a call, so each peer serves its own while it can'
  }
}

export const describeCallers = ({ from, failover }: Callers): string =>
  `${CALLERS[from][failover]} (calls.failover: ${failover !== 'none'})`

export function listAssumptions(scenario: Scenario): string[] {
  const { perSecond, deadlineMs } = scenario.calls
  const waiting = `a call that was not executed is retried for up to ${formatElapsed(deadlineMs)} (calls.deadline)`
  const found = perSecond > 0 ? [describeCalledVersion(scenario), waiting] : []
  if (perSecond > 0 && scenario.lineages.length > 1) found.push(`all calls go to ${scenario.lineages[0]}`)
  if (scenario.faults.some(({ what }) => what === 'crash'))
    found.push('the times of a peer include its outages, which can dominate the high percentiles')
  if (scenario.isLean === true) found.push(LEAN_PEERS)
  for (const lineage of scenario.lineages) {
    const hosts = listServiceHosts(scenario, lineage)
    const service = scenario.lineages.length === 1 ? 'the service' : lineage
    if (hosts !== undefined) found.push(`${service} runs on ${hosts.length} of the peers, as its schedule says`)
  }
  return [
    `${describeBandwidth(scenario)} (bandwidth)`,
    describeDelay(scenario),
    ...found,
    ...listDurations(scenario),
    ...listSupplied(scenario)
  ]
}

/** Confirms what was read from the CSV files. */
export function listMeasuredInputs({ topology, outages }: Document, enclosed: Enclosed): string[] {
  const found: string[] = []
  const matrix = typeof topology === 'object' && topology.kind === 'regions' ? topology.roundTrips : undefined
  if (matrix !== undefined) found.push(`the delays are half of the round trips in ${matrix}`)
  if (outages === undefined) return found
  const hosts = [...(enclosed.outages?.values() ?? [])]
  const counts = `${formatCount(hosts.flat().length, 'outage')} of ${formatCount(hosts.length, 'host')}`
  return [
    ...found,
    `peers follow ${outages.file}, which has ${counts}; a run lasts until they are over (outages.until)`
  ]
}

const formatRange = (range: readonly number[]): string => [...new Set(range.map(formatElapsed))].join(' to ')

function describeDelay({ places, network }: Scenario): string {
  const delaysMs = (places?.delaysMs ?? [[network.delayMs]]).flatMap((row) => [Math.min(...row), Math.max(...row)])
  const ends = new Set([Math.min(...delaysMs), Math.max(...delaysMs)].map((ms) => `${Number(ms.toPrecision(3))}ms`))
  const field = places === null ? 'network.delay' : 'topology'
  return `the one-way delay is ${[...ends].join(' to ')}, ±50% for each connection (${field})`
}

function describeBandwidth({ bandwidth, inventory, places }: Scenario): string {
  const links = [...bandwidth, ...(inventory?.rows ?? [])]
  const slowest = links
    .flatMap(({ upBytesPerMs, downBytesPerMs }) => [upBytesPerMs, downBytesPerMs])
    .reduce<number>((least, rate) => Math.min(least, rate ?? least), places?.linkBytesPerMs ?? Number.POSITIVE_INFINITY)
  return Number.isFinite(slowest) ? `the slowest link has ${formatBandwidth(slowest * 1000)}` : 'bandwidth is unlimited'
}

/** Lists the durations that make up an outage, unless each upgrade has its own. A server's data stays in place by default. */
function listDurations({ actions, host: { durationsMs } }: Scenario): string[] {
  const [, ...upgrades] = actions.filter(isUpgrade)
  const lacking = (step: 'transform' | 'prove'): typeof upgrades =>
    upgrades.filter(({ server, effort }) => server === undefined && effort?.times?.[step] === undefined)
  const found: string[] = []
  const untimed = lacking('transform')
  // With `migrateOnce`, the flag may set the duration of that run instead.
  const setting = untimed.some(({ migrateOnce }) => migrateOnce !== undefined) ? 'host.transform' : '--transform-ms'
  if (untimed.length > 0)
    found.push(`a migration takes ${formatRange(durationsMs.transform)} on each peer (${setting})`)
  if (lacking('prove').length > 0)
    found.push(`a new version takes ${formatRange(durationsMs.prove)} to start and become healthy (--rehearsal)`)
  return found
}

function describeCalledVersion({ calls, versionNumbers }: Scenario): string {
  const { isUnversioned, from, version } = calls
  if (isUnversioned) return 'requests name no version, so they need no adapter (calls.version)'
  if (from !== 'clients') return 'a peer calls at the version that its code was written for'
  if (version === undefined) return 'clients move to a new version at the same pace as the fleet (calls.version)'
  return `all clients call at version ${realVersion(versionNumbers, version)} (calls.version)`
}

/** Lists what the simulator has supplied because an upgrade file cannot say it. */
function listSupplied({ actions, versionNumbers }: Scenario): string[] {
  if (versionNumbers === undefined) return []
  const upgrades = actions.filter(isUpgrade)
  const found = [`all peers start with version ${versionNumbers[0]}`]
  if (upgrades.some(isRehearsed)) found.push('a rehearsal takes as long as the migration and two starts')
  if (upgrades.some(({ schedule }) => namesPeers(schedule.when)))
    found.push('the first simulated peers are the hosts that the schedule names')
  const classes = upgrades.flatMap(({ file }) => Object.values(file?.classes ?? {}))
  if (classes.some(({ upgrade }) => decodeVersion(upgrade).restoreTo !== undefined))
    found.push('every host can restore its earlier data, which takes as long as an ordinary rollback')
  for (const name of upgrades.flatMap(({ file }) => file?.absent ?? []))
    found.push(`the schedule does not wait for ${name}, because that service is not in the upgrade file`)
  for (const { migrateOnce } of upgrades)
    if (migrateOnce !== undefined)
      found.push(`"migrateOnce" takes ${formatElapsed(migrateOnce.durationMs)}, and an operator repeats a lost run`)
  return [...new Set(found)]
}
