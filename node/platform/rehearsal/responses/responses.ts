/**
 * Compares the responses of a new version with those of the old version (SPEC Q34). The old version may have responded several
 * times. Whatever differs between its own responses, such as a time or a random id, is ignored and listed as not compared.
 */
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'
import { isCall, routeOf, type Sample } from '../../../peer/daemon/sampling/samples.ts'
import { excused, type Finding, MAX_EXAMPLES, type Moment } from '../findings.ts'
import type { Observation, Round } from '../replay/player.ts'
import type { Gap } from '../report.ts'
import { namedPaths, shortened } from './fields.ts'
import { type Difference, type Pair, RouteComparison, type RouteGap } from './route-comparison.ts'

/** The paths at which a version differs from itself, by route. */
export type Noise = ReadonlyMap<string, ReadonlySet<string>>

export interface ComparisonInit {
  /** The rounds of the old version. The first round is the reference. */
  old: readonly Round[]
  now: Round
  after: Moment
  /** The versions whose author has declared the new version a subtype. Their responses may gain fields. */
  subtypes: readonly number[]
  /** The old version's rounds of the same reads, on the other side of the writes. What varies there is ignored here too. @default none */
  elsewhere?: readonly Round[]
  /** Whether these reads follow the writes. @default false */
  followsWrites?: boolean
  /** Further paths to ignore. @default none */
  noise?: Noise | undefined
  /** Whether a form that has lost a field is a finding of its own. @default false */
  comparesForms?: boolean
  /** Whether examples leave out the version that a client has used. @default false */
  omitsVersions?: boolean
}

export interface Comparison {
  /** Each finding has the samples that show it. */
  findings: { finding: Finding; samples: Sample[] }[]
  compared: Sample[]
  notCompared: Gap[]
  noise: Map<string, ReadonlySet<string>>
}

const UNSTEADY_STATUS: RouteGap = { cause: 'varies', reason: 'the status also varies without an upgrade' }
const REWORDED: RouteGap = { element: 'error', cause: 'scope', reason: 'an upgrade may reword its error messages' }

export const describeSample = (sample: Sample, omitsVersion: boolean): string =>
  isCall(sample)
    ? `${sample.method}(${shortened((Encoded.from(sample.args).value as unknown[]).map(keyOf).join(', '))})@${sample.version}`
    : `${sample.method} ${shortened(sample.target)}${omitsVersion ? '' : ` at version ${sample.version}`}`

const isObserved = ({ old: [first], now }: Pair): boolean =>
  (first!.outcome === 'success' || first!.outcome === 'refusal') && now.outcome !== 'unknown'

const hasOneStatus = (runs: readonly Observation[]): boolean =>
  new Set(runs.flatMap(({ outcome, status }) => (outcome === 'unknown' ? [] : status))).size <= 1

const isReworded = ({ old: [was], now }: Pair): boolean =>
  was!.outcome === 'refusal' && now.outcome === 'refusal' && was!.body?.digest !== now.body?.digest

const succeedsAsBefore = (pair: Pair): boolean =>
  pair.now.outcome === 'success' && pair.now.status === pair.old[0]!.status

function statusDifference(pair: Pair): Difference | undefined {
  const { sample, now } = pair
  const [was] = pair.old
  const found = { sample, paths: [], was: was!.status, now: now.status, hasFailed: now.hasFailed }
  if (now.status === was!.status && now.hasFailed === was!.hasFailed) return undefined
  if (now.outcome === 'disallowed') return { kind: 'disallowed', ...found }
  if (was!.outcome === 'success') return { kind: now.outcome === 'success' ? 'status' : 'fails', ...found }
  if (now.outcome === 'success') return { kind: 'succeeds', ...found }
  // A copy lacks what the live object had when it served the call, so the error of the old version is no reference.
  if (isCall(sample)) return undefined
  // The new version may well handle a request better that made the old version fail.
  if (was!.hasFailed) return undefined
  return { kind: now.hasFailed ? 'fails' : 'status', ...found }
}

const describeDifference = ({ kind, sample, was, now }: Difference, omitsVersion: boolean): string =>
  kind === 'presentation'
    ? `${describeSample(sample, omitsVersion)} returns other markup or additional content`
    : `${describeSample(sample, omitsVersion)} returns ${now}, but returned ${was} before the upgrade`

const samplesOf = (differences: readonly Difference[]): Sample[] => [...new Set(differences.map((one) => one.sample))]

function toFinding(
  differences: readonly Difference[],
  subject: string,
  of: number,
  { after, omitsVersions = false }: ComparisonInit
): Finding {
  const { kind, sample, excuse } = differences[0]!
  const paths = differences.flatMap((one) => one.paths)
  const fields = namedPaths(paths)
  const hasStatuses = (kind === 'status' || kind === 'fails') && !isCall(sample)
  const finding: Finding = {
    kind,
    after,
    subject,
    fields,
    ...(hasStatuses && { statuses: [...new Set(differences.map(({ now }) => now))].sort() }),
    ...(differences.some(({ hasFailed }) => hasFailed) && { hasFailed: true }),
    count: samplesOf(differences).length,
    of,
    unit: isCall(sample) ? 'call' : 'request',
    halts: kind !== 'succeeds' && kind !== 'disallowed' && kind !== 'presentation',
    examples: differences.slice(0, MAX_EXAMPLES).map((one) => describeDifference(one, omitsVersions))
  }
  if (excuse !== undefined) return excused(finding, excuse)
  return kind === 'order' && paths.length === 0 ? excused(finding, 'the list does not seem to be sorted') : finding
}

export function compareRounds(init: ComparisonInit): Comparison {
  const { old, now, after, subtypes, noise, comparesForms = false } = init
  const { elsewhere = [], followsWrites = false } = init
  const runsOf = (rounds: readonly Round[], sample: Sample) => rounds.flatMap((round) => round.get(sample) ?? [])
  // A status that varies only after the writes says nothing about the reads before them.
  const hasSteadyStatus = (pair: Pair): boolean =>
    hasOneStatus(pair.old) && (!followsWrites || hasOneStatus(pair.elsewhere))
  const rules = { subtypes, comparesForms, followsWrites, isRollback: after === 'rollback' }
  const pairs = [...now]
    .filter(([sample]) => old[0]?.has(sample))
    .map(
      ([sample, one]): Pair => ({ sample, old: runsOf(old, sample), elsewhere: runsOf(elsewhere, sample), now: one })
    )
    .filter(isObserved)
  const compared = pairs.filter(hasSteadyStatus).map(({ sample }) => sample)
  const result: Comparison = { findings: [], compared, notCompared: [], noise: new Map() }
  for (const [route, all] of Map.groupBy(pairs, ({ sample }) => routeOf(sample))) {
    const some = all.filter(hasSteadyStatus)
    const successes = some.filter(succeedsAsBefore)
    const comparison = new RouteComparison(successes, { ...rules, noise: noise?.get(route) })
    const differences = [...some.map(statusDifference), ...successes.flatMap((one) => comparison.differencesOf(one))]
    const found = differences.filter((one) => one !== undefined)
    for (const group of Map.groupBy(found, ({ kind, excuse }) => `${kind} ${excuse}`).values())
      result.findings.push({
        finding: toFinding(group, route, some.length, init),
        samples: samplesOf(group)
      })
    const { gaps } = comparison
    if (some.length < all.length) gaps.push(UNSTEADY_STATUS)
    if (some.some(isReworded)) gaps.push(REWORDED)
    for (const gap of gaps) result.notCompared.push({ kind: 'route', name: route, ...gap })
    result.noise.set(route, comparison.noise)
  }
  return result
}

/**
 * Returns the responses to writes up to the first write that may have had another effect for a reason that is no fault, for
 * example because the old version refused it. The two states differ from then on, so later responses are not comparable.
 */
export function comparableWrites(old: Round, now: Round): { round: Round; isComplete: boolean } {
  const round = new Map<Sample, Observation>()
  for (const [sample, was] of old) {
    const seen = now.get(sample)
    if (seen !== undefined) round.set(sample, seen)
    // A write that was cut off at one of its calls has had only some of its effects, and each version may have had others.
    if ((was.withheld ?? seen?.withheld) !== undefined) return { round, isComplete: false }
    const hasFailed = seen?.outcome === 'refusal' || seen?.outcome === 'broken'
    const isAlike = seen?.outcome === was.outcome && was.status !== 'DeadlineExceeded'
    if (!isAlike && !(hasFailed && was.outcome !== 'unknown')) return { round, isComplete: false }
  }
  // The new version may serve writes that the old version could not get.
  return { round, isComplete: round.size === now.size }
}
