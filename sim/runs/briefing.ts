/** Summarises a run in about ten lines for decision makers: what happens, when, and at what risk. */

import { formatCount, formatPercent } from '../../src/format.ts'
import { NEVER, type Reached } from '../checks/measures.ts'
import { formatBandwidth, formatBytes, formatElapsed } from '../format.ts'
import { UNNAMED } from '../scenario-file/schema.ts'
import { describeCallers, UNTIMED_DOWNLOAD } from './assumptions.ts'
import type { Outcome } from './outcome.ts'
import { numberOf } from './version-numbers.ts'

/** The fraction of peers that the example of a rare bug affects. */
const RARE = 0.01

/** Names the scenario, if it has a name, and the last upgrade of these runs. */
export function formatTitle(outcomes: readonly Outcome[]): string {
  const { scenario } = outcomes[0]!
  const upgrades = new Set(outcomes.map(nameUpgrade))
  const subject = upgrades.size === 1 ? [...upgrades][0]! : 'several upgrades'
  return scenario === UNNAMED ? `Roll-out of ${subject}` : `${scenario}: ${subject}`
}

function nameUpgrade({ versions, services }: Outcome): string {
  if (!versions?.length) return 'an upgrade'
  const version = `version ${numberOf(versions, versions.length)}`
  return services === undefined ? version : `${version} of ${services.join(', ')}`
}

/** Returns the summary. */
export function formatBriefing(outcome: Outcome): string[] {
  const { peers, sites, callers, availability, mostDown, seed } = outcome
  const cut =
    mostDown.cutOff === undefined ? '' : `, ${mostDown.cutOff.toLocaleString('en')} of them only cut off by a partition`
  const assumed = callers === undefined ? '' : ` This assumes that ${describeCallers(callers)}.`
  const there = sites === undefined ? '' : ` at ${sites.sites.toLocaleString('en')} sites`
  const { start } = outcome
  const at = (ms: number) => (start === undefined ? '' : ` (${momentOf(start, start.injectedMs + ms)})`)
  const upgraded = outcome.upgraded
  const reached = upgraded.peers === 0 ? 'no peer upgrades' : describeTimes(upgraded, at)
  const { served, longestOutageMs } = availability
  const outage = longestOutageMs === 0 ? 'no outage' : `the longest outage lasts ${formatElapsed(longestOutageMs)}`
  return [
    `${formatTitle([outcome])} for ${peers.toLocaleString('en')} peers${there} (simulated, seed ${seed})`,
    describeOrder(outcome),
    `When: counting from the injection${at(0)}, ${reached}.`,
    `Result: ${resultIn(outcome)}`,
    `Service: available ${formatPercent(served.time)} of the time; ${outage}; at most ${formatCount(mostDown.peers, 'peer')} down at once${cut}.${assumed}`,
    `Network: ${networkIn(outcome)}`,
    ...describeRisks(outcome)
  ]
}

/** @param at names the date of a time */
function describeTimes({ p50, max, p95 = max, peers, missing }: Reached, at: (ms: number) => string): string {
  const parts: string[] = []
  if (p50 < NEVER) parts.push(`half of the peers have upgraded after ${formatElapsed(p50)}`)
  if (p95 < NEVER) parts.push(`95% after ${formatElapsed(p95)}`)
  if (missing)
    parts.push(`the upgrade never reaches ${missing.toLocaleString('en')} of ${formatCount(peers + missing, 'peer')}`)
  else parts.push(`the last after ${formatElapsed(max)}${at(max)}`)
  return parts.join(', ')
}

/** Returns those parts of the summary that the tables of the report lack. */
export function formatOutline(outcome: Outcome): string[] {
  const isComplete = outcome.upgraded.peers === outcome.peers
  return [
    describeOrder(outcome),
    ...describeDates(outcome),
    ...(isComplete ? [] : [`Result: ${resultIn(outcome)}`]),
    `Network: ${networkIn(outcome)}`,
    ...describeRisks(outcome)
  ]
}

function describeDates(outcome: Outcome): string[] {
  const { start } = outcome
  const upgraded = outcome.upgraded
  if (start === undefined || upgraded.peers === 0 || upgraded.missing) return []
  return [`When: from ${momentOf(start, start.injectedMs)} to ${momentOf(start, start.injectedMs + upgraded.max)}.`]
}

function describeOrder({ sites, first }: Outcome): string {
  const source = sites?.source === undefined ? 'one peer' : sites.source.site
  const order =
    first === undefined
      ? 'There are no canaries.'
      : `${formatCount(first, 'peer')} ${first === 1 ? 'upgrades' : 'upgrade'} first, and the others follow if that succeeds.`
  return `What happens: the upgrade is injected at ${source}. ${order}`
}

const describeRisks = ({ first, peers }: Outcome): string[] => [
  `Risk if the version fails everywhere: ${first === undefined ? `all ${peers.toLocaleString('en')} peers may try it` : `about ${formatCount(first, 'peer')} ${first === 1 ? 'tries' : 'try'} it`}; each peer rolls back automatically.`,
  `Risk if a bug affects 1% of the peers: ${rareFault(first)}`
]

function resultIn({ outcome, halted, waits, peers, upgraded, gaveUp, versions }: Outcome): string {
  const { failed = 0 } = versions.at(-1) ?? {}
  const back = failed === 0 ? '' : `, and it failed on ${failed.toLocaleString('en')}`
  const reached = `${upgraded.peers.toLocaleString('en')} of ${formatCount(peers, 'peer')} run the new version${back}`
  if (halted !== undefined) return `HALTED: ${reached}, ${halted.peers.toLocaleString('en')} are blocked: ${halted.why}`
  if (waits !== undefined) return `WAITING: ${reached}, ${waits.peers.toLocaleString('en')} wait: ${waits.why}`
  if (gaveUp !== undefined) return `NOT FINISHED: ${reached} at the end of the simulation`
  return `${outcome ?? 'finished'}; ${reached}.`
}

function networkIn({ sites, messages, peers, cost, isDownloadUntimed }: Outcome): string {
  const all = `${formatBytes(messages.bytesPerPeer * peers)} in total${cost === undefined ? '' : `, at a cost of ${cost}`}`
  if (isDownloadUntimed) return `${all}; ${UNTIMED_DOWNLOAD}.`
  const busiest = sites?.busiest[0]
  if (busiest === undefined) return `${all}.`
  const { site, peakSent, peakReceived } = busiest
  const peak = `the busiest site, ${site}, sends up to ${formatBandwidth(peakSent.bytesPerSecond)} and receives up to ${formatBandwidth(peakReceived.bytesPerSecond)}`
  return `${all}; ${peak}.`
}

/** Describes the chance (1 − x)ⁿ that the first n peers miss a bug which affects a fraction x of all peers. */
function rareFault(first: number | undefined): string {
  if (first === undefined) return 'there are no canaries to detect the bug early.'
  const missed = Math.round((1 - RARE) ** first * 100)
  const who = first === 1 ? 'the first peer misses' : `the first ${formatCount(first, 'peer')} miss`
  return `${who} it with a probability of ${missed}%.`
}

function momentOf({ at, timezone }: NonNullable<Outcome['start']>, ms: number): string {
  const form = { weekday: 'short', day: 'numeric', month: 'short', hour: '2-digit', minute: '2-digit' } as const
  const text = new Date(Date.parse(at) + ms).toLocaleString('en-GB', { ...form, timeZone: timezone })
  return `${text}${timezone === 'UTC' ? ' UTC' : ''}`
}
