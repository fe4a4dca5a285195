/**
 * Evaluates the conditions that wait for other peers to upgrade. `canary` and `waves` select peers by their place, a pseudorandom number
 * from 0 to 1 (SPEC S7, S8). The place is a hash of the peer's id and the upgrade's entry, so all peers agree on the
 * canaries, and each upgrade has different ones, unless it names its first hosts (S69). `domains` selects peers by label, and `after` by class.
 */

import { shortened } from '../waiting-times.ts'
import { MILLION } from './bounds.ts'
import { awaitCohorts, type Cohort, type PublishedCalls } from './cohort-wait.ts'
import { formatTime } from './duration.ts'
import { type Filter, MAX_JUDGED, type Panel, type PeerSample, SETTLE_MS } from './peer-sample.ts'
import { type Evaluation, type Verdict, wait, withFacts } from './verdict.ts'

/** The conditions that make a peer wait until a set of other peers has upgraded. */
export type CohortCondition =
  | {
      kind: 'canary'
      share: { perMillion: number } | { count: number }
      soakMs: number
      success?: number
      minimumCalls?: number
    }
  | { kind: 'waves'; ends: number[]; everyMs: number; success: number; minimumCalls?: number }
  | { kind: 'domains'; by: string; order: string[][]; everyMs: number; success: number; minimumCalls?: number }
  | { kind: 'afterClass'; class: string; version: number; success: number }

type CohortOf<Kind extends CohortCondition['kind']> = Extract<CohortCondition, { kind: Kind }>
type Waves = CohortOf<'canary' | 'waves'>
type Share = CohortOf<'canary'>['share']

const LOWEST: Filter = { by: 'place', from: 0, to: MILLION }

/** Returns the panels that a condition waits for. The last wave has no panel, because no peer waits for it. */
export function cohortFilters(condition: CohortCondition): Filter[] {
  switch (condition.kind) {
    case 'canary':
      return [LOWEST]
    case 'waves':
      // The first wave takes the known peers with the lowest places, however high those places are, so that it always has at
      // least one member.
      return condition.ends
        .slice(0, -1)
        .map((to, at) => (at === 0 ? LOWEST : { by: 'place', from: condition.ends[at - 1]!, to }))
    case 'domains':
      return condition.order.map((values) => ({ by: 'label', label: condition.by, values }))
    case 'afterClass':
      return [{ by: 'class', class: condition.class, version: condition.version }]
  }
}

const minimumOf = ({ minimumCalls }: Waves | CohortOf<'domains'>, published: PublishedCalls) =>
  minimumCalls === undefined ? undefined : { calls: minimumCalls, published }

/** Treats canaries as the first of two waves. Each later wave is a range of places, in millionths. */
function wavesOf(condition: Waves): { first: Share; later: { from: number; to: number }[]; soakMs: number } {
  if (condition.kind === 'canary') {
    const { share, soakMs } = condition
    return { first: share, later: [{ from: 'count' in share ? 0 : share.perMillion, to: MILLION }], soakMs }
  }
  const { ends, everyMs } = condition
  const later = ends.slice(1).map((to, at) => ({ from: ends[at]!, to }))
  return { first: { perMillion: ends[0]! }, later, soakMs: everyMs }
}

export function evaluateWaves(
  condition: Waves,
  evaluation: Evaluation,
  peers: PeerSample,
  published: PublishedCalls
): Verdict {
  const { kind } = condition
  const { progress } = evaluation
  const { first, later, soakMs } = wavesOf(condition)
  const place = peers.place * MILLION
  if ('perMillion' in first && place < first.perMillion) return { go: true, progress }
  const panels = cohortFilters(condition).map((filter) => peers.panel(filter))
  const leaders = firstWave(first, panels[0]!)
  if (leaders.some((one) => one.peer === peers.self)) return evaluateLeader(kind, evaluation, panels[0]!.settledMs)
  if (leaders.length === 0) {
    const sentence = `waits for ${waveName(condition, 0)}: no eligible peer is known`
    return { ...wait(kind, progress, sentence), unsure: true }
  }
  const own = later.findIndex(({ to }) => place < to)
  const cohorts = panels.slice(0, own + 1).map(
    ({ judged, settledMs }, at): Cohort => ({
      name: waveName(condition, at),
      judged: at === 0 ? leaders : judged.slice(0, MAX_JUDGED),
      settledMs
    })
  )
  const { from, to } = later[own]!
  const rules = {
    kind,
    version: peers.version,
    success: condition.success ?? MILLION,
    soakMs,
    minimum: minimumOf(condition, published),
    isComparing: published.isComparing,
    waitsForInformed: false,
    areIndependent: peers.areIndependent,
    isCleared: peers.isCleared,
    ownCohort: () => peers.countBetween(from / MILLION, to / MILLION, leaders)
  }
  return awaitCohorts(cohorts, rules, evaluation)
}

/**
 * Returns the members of the first wave. They are either a fixed number of peers with the lowest places, or all peers with a
 * place below a fraction. The wave always has at least one peer. Among independent hosts, those that have begun take these seats.
 */
export function firstWave(first: Share, panel: Pick<Panel, 'judged'>): Panel['judged'] {
  const lowest = panel.judged.slice(0, MAX_JUDGED)
  if ('count' in first) return lowest.slice(0, first.count)
  const below = lowest.filter((one) => one.place * MILLION < first.perMillion)
  return lowest.slice(0, Math.max(1, below.length))
}

/**
 * A peer may be in the first wave only because it does not yet know of any peer with a lower place. In that case it waits until
 * its knowledge has settled.
 */
function evaluateLeader(kind: Waves['kind'], { progress, now }: Evaluation, settledMs: number | undefined): Verdict {
  if (settledMs !== undefined && settledMs >= shortened(SETTLE_MS)) return { go: true, progress }
  const leftMs = settledMs === undefined ? undefined : shortened(SETTLE_MS) - settledMs
  const when = leftMs === undefined ? 'once this peer has a neighbour' : `at ${formatTime(now + leftMs)}`
  const wave = kind === 'canary' ? 'is chosen as a canary' : 'is chosen for the first wave'
  const sentence = `${wave}; the upgrade starts ${when}, unless a peer that it does not know yet takes its place`
  const until = leftMs === undefined ? undefined : now + leftMs
  return { ...withFacts(wait(kind, progress, sentence, leftMs), { until }), unsure: true }
}

const waveName = (condition: Waves, at: number): string =>
  condition.kind === 'canary' ? 'canaries' : `wave ${at + 1} of ${condition.ends.length}`

export function evaluateDomains(
  condition: CohortOf<'domains'>,
  evaluation: Evaluation,
  labels: Readonly<Record<string, string>>,
  sample: () => PeerSample,
  published: PublishedCalls
): Verdict {
  const { kind, by, order, success, everyMs } = condition
  const found = order.findIndex((values) => values.includes(labels[by] ?? ''))
  const own = found < 0 ? order.length : found
  if (own === 0) return { go: true, progress: evaluation.progress }
  const peers = sample()
  const filters = cohortFilters(condition)
  const nameOf = (at: number): string => `${by}=${order[at]!.join('|')}`
  const panels = filters.slice(0, own).map((filter) => peers.panel(filter))
  const unknown = panels.findIndex((one) => one.judged.length === 0 && !one.wasKnown)
  if (unknown >= 0 && !isMostlyDone(peers)) return waitForUnknown(nameOf(unknown), evaluation)
  const cohorts = panels.map((panel, at): Cohort => ({ name: `domain ${nameOf(at)}`, ...panel }))
  const ownCohort = () => {
    const filter = filters[own]
    const others = filter === undefined ? [] : peers.panel(filter).judged.filter((one) => one.peer !== peers.self)
    return { known: others.length, run: others.filter((one) => one.state === 'runs').length }
  }
  const rules = {
    kind,
    version: peers.version,
    success,
    soakMs: everyMs,
    minimum: minimumOf(condition, published),
    isComparing: published.isComparing,
    waitsForInformed: true,
    areIndependent: peers.areIndependent,
    isCleared: peers.isCleared,
    ownCohort
  }
  return awaitCohorts(cohorts, rules, evaluation)
}

/**
 * Keep waiting if a label matches no peer (S47). That usually means that the label has a typo, so the intended peers have not
 * tried the version.
 */
const waitForUnknown = (domain: string, { progress }: Evaluation): Verdict => ({
  ...wait(
    'label',
    progress,
    `waits for domain ${domain}: no peer with this label has been known since the upgrade arrived; set the label with upstart-peer --label on the peers that should upgrade first`
  ),
  unsure: true
})

/** Whether most known peers run the version. If so, a newly joined peer need not wait for a domain that has since been removed. */
function isMostlyDone(peers: PeerSample): boolean {
  const { known, run } = peers.countBetween(0, 1)
  return 2 * run > known
}

export function evaluateAfterClass(
  condition: CohortOf<'afterClass'>,
  evaluation: Evaluation,
  peers: PeerSample
): Verdict {
  const { kind, version, success } = condition
  const { judged, settledMs } = peers.panel(cohortFilters(condition)[0]!)
  const name = `service ${condition.class}`
  if (judged.length > 0) {
    const cohort = { name, judged: judged.slice(0, MAX_JUDGED), settledMs }
    return awaitCohorts([cohort], { kind, version, success, soakMs: 0, waitsForInformed: true }, evaluation)
  }
  const waits = wait(kind, evaluation.progress, `waits for ${name}: no peer that hosts it is known`)
  if (settledMs === undefined) return { ...waits, unsure: true }
  return settledMs >= shortened(SETTLE_MS) ? waits : { ...waits, inMs: shortened(SETTLE_MS) - settledMs, unsure: true }
}
