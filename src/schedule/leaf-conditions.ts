/**
 * Declares each condition that contains no other condition: its data, validation, traits, evaluation and description.
 *
 * To add one, give it a line in `LeafCondition`. The compiler then asks for its row in `LEAF_CONDITIONS` and its case in
 * `evaluateLeaf`. It also needs a row in `src/wait-kinds.ts`, which is separate because the dashboard must not load the schema
 * library. Authors need a function in `dsl.ts`, which `src/index.ts` exports. Scenario files and service files accept that
 * function without further changes.
 */
import { z } from 'zod'
import { formatCount, formatPercent, peersInReason } from '../format.ts'
import { nameSchema, pathSchema, versionSchema } from '../names.ts'
import { shortened } from '../waiting-times.ts'
import { MAX_CONDITIONS, MAX_DELAY_MS, MAX_MINIMUM_CALLS, MAX_PANELS, MILLION } from './bounds.ts'
import {
  type CohortCondition,
  cohortFilters,
  evaluateAfterClass,
  evaluateDomains,
  evaluateWaves
} from './canaries-and-waves.ts'
import { sayUnsettled } from './cohort-wait.ts'
import { formatDuration, formatTime } from './duration.ts'
import type { CustomAnswer, Facts } from './facts.ts'
import { PEER_LABEL, withPeerLabel } from './peer-label.ts'
import { type Filter, type PeerSample, type ReadinessScope, SETTLE_MS } from './peer-sample.ts'
import {
  countTime,
  type Evaluation,
  type Progress,
  proceed,
  type Reason,
  type Verdict,
  wait,
  withFacts,
  without
} from './verdict.ts'
import { untilItTurns, windowAt, windowError } from './window.ts'

export type LeafCondition =
  | { kind: 'immediately' }
  | { kind: 'manual' }
  | { kind: 'after'; delayMs: number }
  | { kind: 'never' }
  | { kind: 'at'; timeMs: number }
  | { kind: 'gradual'; overMs: number; shape: 'even' | 'growing' }
  | { kind: 'window'; cron: string; timezone: string; durationMs: number }
  | { kind: 'where'; labels: Record<string, string[]> }
  | { kind: 'quiet'; loadBelow: number; forMs: number }
  | { kind: 'lock'; timeoutMs: number }
  | { kind: 'signalled'; of: ReadinessScope; share: number }
  | { kind: 'random'; withinMs: number }
  /** The module's path is relative to upgrade.ts when the author writes it, and relative to the bundle once it is packed. */
  | { kind: 'custom'; module: string }
  | CohortCondition

type LeafKind = LeafCondition['kind']
type LeafOf<Kind extends LeafKind> = Extract<LeafCondition, { kind: Kind }>

type Trait =
  /** It only slows the roll-out down, so `withoutPace` treats it as met. */
  | 'setsPace'
  /** It names a time on the wall clock, so `withoutTiming` treats it as met. */
  | 'readsClock'
  /** It holds after a delay, whatever else happens. As the second of two alternatives, it is a deadline. */
  | 'isTimer'
  /** It gives each peer a different delay. Its timer restarts after all hosts have waited for `migrateOnce`. */
  | 'spreadsPeers'
  /** It depends on other peers, although it has no panel. */
  | 'countsReadyPeers'
  /** It may keep a peer waiting without any fault, so the simulator does not report that wait as a violation. */
  | 'isOpenEnded'

interface Rules<Leaf extends LeafCondition> {
  readonly schema: z.ZodType<Leaf> & z.core.$ZodTypeDiscriminable
  readonly traits: readonly Trait[]
  /** Returns the panels of other peers that the condition waits for. By default, it has none. */
  readonly filters?: (condition: Leaf) => Filter[]
  /** Describes the condition in the steps of a schedule. A condition with several panels returns a phrase for each panel. */
  readonly describe: (condition: Leaf) => string | string[]
  /** Estimates the time until the last peer may start if nothing fails. It returns Infinity if that requires an operator. */
  readonly expectedMs: (condition: Leaf, now: number) => number
}

const shareSchema = z.int().min(1).max(MILLION)
const labelSchema = z.string().max(64)
/** The number of calls that the first peers must have served in total. */
const minimumCallsSchema = z.int().min(1).max(MAX_MINIMUM_CALLS).optional()

/** The error for an unknown kind lists the kinds in the order of these rows. */
const LEAF_CONDITIONS: { readonly [Kind in LeafKind]: Rules<LeafOf<Kind>> } = {
  waves: {
    schema: z.strictObject({
      kind: z.literal('waves'),
      /** The cumulative fraction of the fleet at which each wave ends, in millionths. */
      ends: z
        .array(shareSchema)
        .min(1)
        .max(MAX_PANELS + 1)
        .refine(
          (ends) => ends.every((end, at) => at === 0 || end > ends[at - 1]!),
          'the fractions of the waves must be ascending'
        )
        .refine((ends) => ends.at(-1) === MILLION, 'the last fraction must be 1, which covers all peers'),
      everyMs: z.int().min(0).max(MAX_DELAY_MS),
      /** The fraction of each wave that must run the version, in millionths. */
      success: shareSchema,
      minimumCalls: minimumCallsSchema
    }),
    traits: ['setsPace'],
    filters: cohortFilters,
    describe: ({ ends }) =>
      ends
        .slice(0, -1)
        .map((end, at) => `wave ${at + 1} of ${ends.length}: up to ${formatPercent(end / MILLION)} of the fleet`),
    expectedMs: ({ everyMs, ends }) => SETTLE_MS + everyMs * (ends.length - 1)
  },
  domains: {
    schema: z.strictObject({
      kind: z.literal('domains'),
      by: labelSchema.min(1),
      /** The domains in order. Each consists of one or more values of the label. */
      order: z
        .array(z.array(labelSchema.min(1)).min(1).max(MAX_CONDITIONS))
        .min(1)
        .max(MAX_PANELS)
        .refine(
          (order) => new Set(order.flat()).size === order.flat().length,
          'each value may appear in only one domain, and only once'
        ),
      everyMs: z.int().min(0).max(MAX_DELAY_MS),
      success: shareSchema,
      minimumCalls: minimumCallsSchema
    }),
    traits: ['setsPace'],
    filters: cohortFilters,
    describe: ({ by, order }) => order.map((values) => `peers with ${by}=${values.join('|')}`),
    expectedMs: ({ everyMs, order }) => SETTLE_MS + everyMs * order.length
  },
  afterClass: {
    schema: z.strictObject({
      kind: z.literal('afterClass'),
      class: nameSchema,
      version: versionSchema,
      success: shareSchema
    }),
    traits: [],
    filters: cohortFilters,
    describe: (condition) => `peers of ${condition.class}, once they run version ${condition.version}`,
    expectedMs: () => 0
  },
  signalled: {
    schema: z.strictObject({
      kind: z.literal('signalled'),
      of: z.enum(['neighbours', 'group', 'sample']),
      share: shareSchema
    }),
    traits: ['setsPace', 'countsReadyPeers'],
    describe: ({ share }) => `${formatPercent(share / MILLION)} of the peers are ready to upgrade`,
    expectedMs: () => 0
  },
  quiet: {
    schema: z.strictObject({
      kind: z.literal('quiet'),
      /** The threshold in calls per second. */
      loadBelow: z.int().min(1).max(1_000_000),
      forMs: z.int().min(0).max(MAX_DELAY_MS)
    }),
    traits: ['setsPace', 'isOpenEnded'],
    describe: ({ loadBelow, forMs }) =>
      `when a peer has had fewer than ${loadBelow} calls per second for ${formatDuration(forMs)}`,
    expectedMs: ({ forMs }) => forMs
  },
  lock: {
    schema: z.strictObject({ kind: z.literal('lock'), timeoutMs: z.int().min(1000).max(MAX_DELAY_MS) }),
    traits: ['isOpenEnded'],
    describe: ({ timeoutMs }) => `while no program on the host holds a lock, or after ${formatDuration(timeoutMs)}`,
    expectedMs: () => 0
  },
  random: {
    schema: z.strictObject({ kind: z.literal('random'), withinMs: z.int().min(1).max(MAX_DELAY_MS) }),
    traits: ['setsPace', 'isTimer', 'spreadsPeers'],
    describe: ({ withinMs }) => `each peer at a random time within ${formatDuration(withinMs)}`,
    expectedMs: ({ withinMs }) => withinMs
  },
  immediately: {
    schema: z.strictObject({ kind: z.literal('immediately') }),
    traits: [],
    describe: () => 'at once',
    expectedMs: () => 0
  },
  custom: {
    schema: z.strictObject({
      kind: z.literal('custom'),
      module: z
        .string()
        .refine(
          (module) => pathSchema.safeParse(module.replace(/^\.\/|^(\.\.\/)+/, '')).success,
          'the module must be a path relative to upgrade.ts, like "./schedule.ts" or "../schedule.ts"'
        )
    }),
    traits: ['isOpenEnded'],
    describe: ({ module }) => `when the code of ${module} allows it`,
    expectedMs: () => 0
  },
  manual: {
    schema: z.strictObject({ kind: z.literal('manual') }),
    traits: ['isOpenEnded'],
    describe: () => 'an operator approves it',
    expectedMs: () => Number.POSITIVE_INFINITY
  },
  after: {
    schema: z.strictObject({ kind: z.literal('after'), delayMs: z.int().min(0).max(MAX_DELAY_MS) }),
    traits: ['setsPace', 'isTimer'],
    describe: ({ delayMs }) => `${formatDuration(delayMs)} have passed`,
    expectedMs: ({ delayMs }) => delayMs
  },
  canary: {
    schema: z.strictObject({
      kind: z.literal('canary'),
      /** A fraction of the fleet, or a number of peers. The number is at most 64, because no more peers are judged. */
      share: z.union([
        z.strictObject({ perMillion: z.int().min(1).max(999_999) }),
        z.strictObject({ count: z.int().min(1).max(64) })
      ]),
      soakMs: z.int().min(0).max(MAX_DELAY_MS),
      /** The fraction of the canaries that must run the version, in millionths. By default, all of them must. */
      success: shareSchema.optional(),
      minimumCalls: minimumCallsSchema
    }),
    traits: ['setsPace'],
    filters: cohortFilters,
    describe: ({ share }) =>
      'count' in share
        ? `canaries: ${formatCount(share.count, 'peer')}`
        : `canaries: ${formatPercent(share.perMillion / MILLION)} of the fleet`,
    expectedMs: ({ soakMs }) => SETTLE_MS + soakMs
  },
  never: {
    schema: z.strictObject({ kind: z.literal('never') }),
    traits: [],
    describe: () => 'never',
    expectedMs: () => Number.POSITIVE_INFINITY
  },
  at: {
    schema: z.strictObject({ kind: z.literal('at'), timeMs: z.int().min(0).max(8_640_000_000_000_000) }),
    traits: ['readsClock'],
    describe: ({ timeMs }) => `from ${new Date(timeMs).toISOString().replace(/\.000Z$/, 'Z')} on`,
    expectedMs: ({ timeMs }, now) => Math.max(0, timeMs - now)
  },
  gradual: {
    schema: z.strictObject({
      kind: z.literal('gradual'),
      overMs: z.int().min(1).max(MAX_DELAY_MS),
      shape: z.enum(['even', 'growing'])
    }),
    traits: ['setsPace', 'isTimer', 'spreadsPeers'],
    describe: ({ overMs }) => `one peer after another over ${formatDuration(overMs)}`,
    expectedMs: ({ overMs }) => overMs
  },
  window: {
    schema: z
      .strictObject({
        kind: z.literal('window'),
        cron: z.string().max(100),
        timezone: z.string().max(64),
        durationMs: z.int().min(1000).max(MAX_DELAY_MS)
      })
      .superRefine((window, context) => {
        const message = windowError(window)
        if (message !== undefined) context.addIssue({ code: 'custom', message })
      }),
    traits: ['readsClock'],
    describe: ({ cron, timezone, durationMs }) => `in a window: ${cron} ${timezone}, for ${formatDuration(durationMs)}`,
    expectedMs: (window, now) => (windowAt(window, now).isOpen ? 0 : untilItTurns(window, now))
  },
  where: {
    schema: z.strictObject({
      kind: z.literal('where'),
      labels: z
        .record(z.string().max(64), z.array(z.string().max(64)).min(1).max(MAX_CONDITIONS))
        .refine(
          (labels) => Object.keys(labels).length > 0 && Object.keys(labels).length <= 16,
          'there must be 1 to 16 labels'
        )
    }),
    traits: [],
    describe: ({ labels }) =>
      PEER_LABEL in labels
        ? `only on ${peersInReason(...labels[PEER_LABEL]!)}`
        : `on peers with ${formatLabels(labels)}`,
    expectedMs: () => 0
  }
}

type LeafSchema = Rules<LeafCondition>['schema']

export const LEAF_SCHEMAS = Object.values(LEAF_CONDITIONS).map(({ schema }): LeafSchema => schema) as [
  LeafSchema,
  ...LeafSchema[]
]

export const isLeaf = (condition: { kind: string }): condition is LeafCondition =>
  Object.hasOwn(LEAF_CONDITIONS, condition.kind)

/** Returns the row of a condition. The compiler cannot check that the row's functions are called with that same condition. */
export const rulesOf = ({ kind }: LeafCondition): Rules<LeafCondition> => LEAF_CONDITIONS[kind] as Rules<LeafCondition>

export function kindsWith(trait: Trait): LeafKind[] {
  const kinds = Object.keys(LEAF_CONDITIONS) as LeafKind[]
  return kinds.filter((kind) => LEAF_CONDITIONS[kind].traits.includes(trait))
}

export const formatLabels = (labels: Readonly<Record<string, string[]>>): string =>
  Object.entries(labels)
    .map(([label, values]) => `${label}=${values.join('|')}`)
    .join(', ')

/** The simulator evaluates conditions very often, and a switch is faster than a call through a row of the table. */
export function evaluateLeaf(condition: LeafCondition, evaluation: Evaluation, facts: Facts): Verdict {
  const { progress } = evaluation
  switch (condition.kind) {
    case 'immediately':
      return { go: true, progress }
    case 'never':
      return wait('never', progress, 'this node never upgrades by this schedule')
    case 'manual':
      return facts.approved ? { go: true, progress } : wait('manual', progress, 'waits for an approval')
    case 'where':
      return evaluateWhere(condition.labels, progress, facts)
    case 'after':
      return evaluateDelay('after', condition.delayMs, evaluation, `${formatDuration(condition.delayMs)} in all`)
    case 'gradual':
      return evaluateGradual(condition, evaluation, facts)
    case 'random':
      return evaluateRandom(condition, evaluation, facts)
    case 'at':
    case 'window':
      return evaluateByClock(condition, progress, facts)
    case 'quiet':
      return evaluateQuiet(condition, evaluation, facts)
    case 'lock':
      return evaluateLock(condition, evaluation, facts)
    case 'canary':
    case 'waves': {
      const peers = facts.others()
      return untilHoldEnds(unlessBlocking(evaluateWaves(condition, evaluation, peers, facts), facts), () => peers)
    }
    case 'domains': {
      const verdict = evaluateDomains(condition, evaluation, facts.labels, facts.others, facts)
      return untilHoldEnds(unlessBlocking(verdict, facts), facts.others)
    }
    case 'afterClass':
      if (facts.isRemoved?.(condition.class) === true) return { go: true, progress: evaluation.progress }
      return evaluateAfterClass(condition, evaluation, facts.others())
    case 'signalled':
      return evaluateSignalled(condition, evaluation, facts.others())
    case 'custom':
      return evaluateCustom(condition, progress, facts.customAnswer(condition.module))
  }
}

/** A peer does not wait for a peer that is waiting for it (SPEC X5). */
const unlessBlocking = (verdict: Verdict, { isBlocking }: Facts): Verdict =>
  !verdict.go && isBlocking !== undefined && verdict.reason.peers?.length && verdict.reason.peers.every(isBlocking)
    ? proceed(verdict.progress, undefined)
    : verdict

function evaluateWhere(wanted: Record<string, string[]>, progress: Progress, facts: Facts): Verdict {
  const labels = withPeerLabel(facts)
  const mismatch = Object.entries(wanted).find(([label, values]) => !values.includes(labels[label] ?? ''))
  if (mismatch === undefined) return { go: true, progress }
  const [label, values] = mismatch
  if (label === PEER_LABEL) return wait('where', progress, `is only for ${peersInReason(...values)}`)
  const own = labels[label] === undefined ? `has no label ${label}` : `has ${label}=${labels[label]}`
  return wait('where', progress, `is for peers with ${label}=${values.join('|')}; this peer ${own}`)
}

/** Holds once the delay has passed. @param detail the end of the reason, which explains the delay */
function evaluateDelay(kind: Reason['kind'], delayMs: number, evaluation: Evaluation, detail: string): Verdict {
  const { path, progress, passedMs, now } = evaluation
  // The time is capped, so that the progress stops changing and causes no further writes.
  const elapsedMs = path in progress ? Math.min(delayMs, progress[path]! + passedMs) : 0
  const next = { ...progress, [path]: elapsedMs }
  const leftMs = delayMs - elapsedMs
  if (leftMs <= 0) return { go: true, progress: next }
  const until = now + leftMs
  return withFacts(wait(kind, next, `waits until ${formatTime(until)}, ${detail}`, leftMs), { until })
}

/** The rate of upgrades at the end of a `growing` rollout, as a multiple of the rate at its start. */
const GROWTH = 64

function evaluateGradual({ overMs, shape }: LeafOf<'gradual'>, evaluation: Evaluation, facts: Facts): Verdict {
  const place = facts.place(`gradual${evaluation.path}`)
  const share = shape === 'even' ? place : Math.log(1 + place * (GROWTH - 1)) / Math.log(GROWTH)
  const detail = `the time assigned to this peer within ${formatDuration(overMs)}`
  return evaluateDelay('gradual', Math.floor(overMs * share), evaluation, detail)
}

/** The delay is drawn once, and is stored with the elapsed time. */
function evaluateRandom({ withinMs }: LeafOf<'random'>, evaluation: Evaluation, facts: Facts): Verdict {
  const key = `${evaluation.path}/drawn`
  const drawnMs = evaluation.progress[key] ?? Math.floor(facts.random() * withinMs)
  const progress = { ...evaluation.progress, [key]: drawnMs }
  const detail = `a time chosen at random within ${formatDuration(withinMs)}`
  return evaluateDelay('random', drawnMs, { ...evaluation, progress }, detail)
}

/** While the clock may be wrong, it is unknown whether the scheduled time has arrived. */
function evaluateByClock(condition: LeafOf<'at' | 'window'>, progress: Progress, { now, clockError }: Facts): Verdict {
  const error = clockError()
  if (error !== undefined) return { ...wait('clock', progress, `${error}; correct the clock`), unsure: true }
  if (condition.kind === 'at') {
    const inMs = condition.timeMs - now
    if (inMs <= 0) return { go: true, progress }
    const until = condition.timeMs
    return withFacts(wait('at', progress, `waits until ${formatTime(until)}`, inMs), { until })
  }
  const { isOpen, untilMs } = windowAt(condition, now)
  const inMs = untilMs - now
  if (isOpen) return { go: true, progress, forMs: inMs }
  const window = `waits for its window (${condition.cron} ${condition.timezone})`
  if (inMs === Number.POSITIVE_INFINITY)
    return withFacts(wait('window', progress, `${window}, which never opens again`), { endedBy: 'operator' })
  return withFacts(wait('window', progress, `${window}, which opens at ${formatTime(untilMs)}`, inMs), {
    until: untilMs
  })
}

/**
 * The time between two consecutive evaluations counts if the node was quiet at both. As a result, little time is lost when the
 * peer restarts.
 */
function evaluateQuiet(
  { loadBelow, forMs }: LeafOf<'quiet'>,
  evaluation: Evaluation,
  { isQuiet, now }: Facts
): Verdict {
  const { path, progress } = evaluation
  const mark = `${path}/quiet`
  const quiet = isQuiet(loadBelow)
  if (quiet === undefined) {
    const sentence = 'waits for the first measurement of its load'
    return { ...wait('quiet', without(progress, mark), sentence), unsure: true }
  }
  if (!quiet) {
    const sentence = `waits until it has served fewer than ${loadBelow} calls per second for ${formatDuration(forMs)}`
    return wait('quiet', without(progress, mark, path), sentence)
  }
  const counted = countTime(evaluation, path, mark, forMs)
  const leftMs = forMs - counted[path]!
  if (leftMs <= 0) return { go: true, progress: counted }
  const sentence = `waits until ${formatTime(now + leftMs)}, ${formatDuration(forMs)} in all with fewer than ${loadBelow} calls per second`
  return withFacts(wait('quiet', counted, sentence, leftMs), { until: now + leftMs })
}

/** The timeout covers all locks together, so a program cannot block an upgrade forever by taking a lock repeatedly. */
function evaluateLock({ timeoutMs }: LeafOf<'lock'>, evaluation: Evaluation, { locks, now }: Facts): Verdict {
  const { path, progress } = evaluation
  const mark = `${path}/held`
  const [first] = locks
  if (first === undefined) return { go: true, progress: without(progress, mark) }
  const counted = countTime(evaluation, path, mark, timeoutMs)
  const leftMs = timeoutMs - counted[path]!
  if (leftMs <= 0) return { go: true, progress: counted }
  const more = locks.length > 1 ? ` and ${locks.length - 1} more` : ''
  const sentence = `waits for lock "${first.name}" (${first.reason})${more}, until ${formatTime(now + leftMs)} at the latest`
  return withFacts(wait('lock', counted, sentence, leftMs), { deadline: now + leftMs })
}

const SCOPES: Readonly<Record<ReadinessScope, string>> = {
  neighbours: 'its neighbours and itself',
  group: 'its group',
  sample: 'the peers that it knows'
}

/** Once this condition is met it stays met, because a peer that has upgraded need not remain ready. */
function evaluateSignalled(
  { kind, of, share }: LeafOf<'signalled'>,
  { path, progress }: Evaluation,
  peers: PeerSample
): Verdict {
  if (progress[path] === 1) return { go: true, progress }
  const { known, ready, settledMs } = peers.countReady(of)
  if (known === 0) {
    const sentence = 'waits until its group is ready, but this peer has no group; start the peer with --group'
    return { ...wait(kind, progress, sentence), unsure: true }
  }
  const needed = Math.ceil((known * share) / MILLION)
  const sentence = `waits until ${needed} of ${known} peers are ready (${SCOPES[of]}): currently ${ready}`
  if (settledMs !== undefined && settledMs >= shortened(SETTLE_MS))
    return ready < needed ? wait(kind, progress, sentence) : { go: true, progress: { ...progress, [path]: 1 } }
  const inMs = settledMs === undefined ? undefined : shortened(SETTLE_MS) - settledMs
  const said = ready < needed ? sentence : `${sentence}; ${sayUnsettled(settledMs === undefined)}`
  return { ...wait(kind, progress, said, inMs), unsure: true }
}

/** After a failure it is unknown whether the condition holds, so an enclosing `not` waits too. */
function evaluateCustom({ module }: LeafOf<'custom'>, progress: Progress, last: CustomAnswer): Verdict {
  switch (last.known) {
    case 'asked':
      return { ...wait('custom', progress, `${module} has not returned a result yet`), unsure: true }
    case 'delayed':
      return { ...wait('turn', progress, last.reason, last.inMs), unsure: true }
    case 'failure': {
      const sentence = `${module} failed: ${last.reason}; it runs again after ${formatDuration(last.againMs)}`
      return { ...wait('custom', progress, sentence, last.inMs), unsure: true }
    }
    case 'answer': {
      const { answer, inMs } = last
      if ('wait' in answer) return wait('custom', progress, `${module} says: ${answer.wait}`, inMs)
      return proceed(progress, inMs)
    }
  }
}

/** No event tells a waiting peer that the hold of another host has expired, so it has to look again by then. */
function untilHoldEnds(verdict: Verdict, sample: () => PeerSample): Verdict {
  if (verdict.go) return verdict
  const { holdEndsInMs } = sample()
  return holdEndsInMs === undefined
    ? verdict
    : { ...verdict, inMs: Math.min(holdEndsInMs, verdict.inMs ?? holdEndsInMs) }
}
