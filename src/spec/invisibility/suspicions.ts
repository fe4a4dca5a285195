/**
 * Turns a failure in a long random history into a finding. Each `judge…` function shrinks the history, rules out
 * causes that are unrelated to the upgrade, and decides how certain the fault is.
 */

import { callText, clipped, type Finding, historyRows, responseText } from './findings.ts'
import {
  type ChainCall,
  type ChainSetup,
  callsIn,
  compare,
  isMutator,
  isSameResponse,
  type PairedHistory,
  type PairedStep,
  type PeerOptions,
  play,
  type Response,
  shortest,
  withLevels
} from './paired-histories.ts'
import { type Misfit, misfitOf } from './value-types.ts'

/** A finding, or the reason why the responses of a method cannot be compared. */
export type Verdict = { call: ChainCall } & ({ finding: Finding } | { gap: string })

export interface Suspicion {
  setup: ChainSetup
  changes: ReadonlySet<string>
  /** Whether the new class has its own `start` method. Only an upgraded peer has run that method. */
  hasNewStart: boolean
  /** Whether old callers are forwarded to the new class. They then share its fields, but only on an upgraded peer. @default false */
  isForwarding?: boolean
}

const FRESH: PeerOptions = { isFresh: true }
const routeOf = (response: Response | undefined): string => (response?.kind === 'none' ? '' : (response?.route ?? ''))

const hasInfinity = (value: unknown): boolean =>
  value === Number.POSITIVE_INFINITY ||
  (typeof value === 'object' && value !== null && Object.values(value).some(hasInfinity))

async function playBoth(setup: ChainSetup, history: PairedHistory, options?: PeerOptions) {
  return [await play(setup, history, 0, options), await play(setup, history, 1, options)] as const
}

/** Diagnoses a difference between the two peers. @param history a history whose last call gets different responses on the two peers */
export async function judgeDifference(
  { setup, changes, hasNewStart, isForwarding }: Suspicion,
  history: PairedHistory
): Promise<Verdict> {
  const { method } = history.steps.at(-1) as ChainCall
  const exemptions = { changes, isKnown: (call: ChainCall) => call.method !== method }
  const short = await shortest(setup, history, async (one) => {
    return compare(one, await playBoth(setup, one), exemptions).differsAt
  })
  const { steps } = short
  const call = steps.at(-1) as ChainCall
  const runs = await playBoth(setup, short, FRESH)
  const [a, b] = runs.map((run) => run[steps.length - 1])
  if (compare(short, runs, exemptions).differsAt !== steps.length - 1 || (await dependsOnChance(setup, short, runs)))
    return { call, gap: 'its responses vary between runs of the same calls' }
  const replaced = steps.filter(
    (step, at): step is ChainCall => step.do === 'call' && routeOf(runs[0][at]) !== routeOf(runs[1][at])
  )
  const isSameCode = replaced.length === 0
  if ((isSameCode || call.level < setup.target) && (await dependsOnRestart(setup, short)))
    return { call, gap: 'its responses also change when the old version restarts' }
  if (isForwarding === true && (await dependsOnSharedFields(setup, short)))
    return { call, gap: 'its responses depend on fields that a restart loses' }
  const isUnusual = callsIn(short).some((one) => one.isUnusual === true)
  // JSON cannot represent Infinity, so few callers send it.
  const isInfinite = callsIn(short).some(({ args }) => hasInfinity(args))
  // A version may set a limit on sizes, but it must still read the large values that were accepted.
  const readsLarge = !isMutator(call) && call.isLarge !== true && callsIn(short).some((one) => one.isLarge === true)
  const isFarFetched = isUnusual && !readsLarge && (a?.kind !== b?.kind || isInfinite)
  const isCertain =
    isSameCode &&
    !isUnusual &&
    !hasNewStart &&
    runs.flat().every((one) => one.kind !== 'none') &&
    // A migration may legitimately drop expired data.
    steps.every((step) => step.do !== 'elapse') &&
    !(await dependsOnVersionNumber(setup, short))
  const rollsBack = steps.some((step) => step.do === 'move' && Math.max(...step.levels) > setup.target)
  const outcome = (one: Response | undefined) => `${one?.kind === 'value' ? 'returns ' : ''}${responseText(one)}`
  const finding: Finding = {
    severity: isCertain ? 'broken' : isFarFetched ? 'warning' : 'different',
    rule: 'response',
    text: `${callText(setup, call)} depends on when the peer ${rollsBack ? 'upgrades or rolls back' : 'upgrades'}: it ${outcome(a)} on one peer, and ${outcome(b)} on another`,
    history: historyRows(setup, short, runs),
    fix: isSameCode
      ? `The same code ran on both peers, so the state differs. Correct the form or the migration${rollsBack ? ' of the rollback' : ''}. If the classes of older versions can no longer read the stored entries, write adapters for them (see "past" and withOlderAdapters in docs/tasks/migrations.md). If those versions are retired, pass --retired.`
      : `If this is a bug, look at ${listInvolvedCode(setup, short, runs).join('; ')}.`,
    declare: [...new Set([...replaced.filter(isMutator), call].map((one) => one.method.name))]
  }
  return { call, finding }
}

/** Names the code that can explain a difference. A migration comes first, because the shortest history could not do without it. */
function listInvolvedCode(
  { versions, target }: ChainSetup,
  { first, steps }: PairedHistory,
  runs: readonly Response[][]
): string[] {
  const migrations = new Set<string>()
  const adapters = new Set<string>()
  for (const [side, run] of runs.entries()) {
    let level = first
    let hasWritten = false
    for (const [at, step] of steps.entries()) {
      if (step.do === 'move' && step.levels[side] !== level) {
        level = step.levels[side]!
        const { version, hasMigration } = versions[level]!
        const owner = level > target ? 'the rollback' : `version ${version}`
        if (hasWritten && level >= target)
          migrations.add(
            hasMigration ? `the migration ("transform") of ${owner}` : `whether ${owner} needs a migration`
          )
      }
      if (step.do !== 'call') continue
      hasWritten ||= isMutator(step)
      if (!routeOf(run[at]).includes(WRITTEN_ADAPTER)) continue
      const role = step.level > level ? 'future' : 'past'
      adapters.add(`${step.method.name} in the ${role} adapter for callers of version ${versions[step.level]!.version}`)
    }
  }
  return [...migrations, ...adapters, `the class of version ${versions[target]!.version}`]
}

/**
 * Whether the last response is nondeterministic, for example because it changes when starts and migrations get different random
 * numbers.
 */
async function dependsOnChance(setup: ChainSetup, { first, steps }: PairedHistory, runs: readonly Response[][]) {
  const reseeded = steps.map((step) => (step.do === 'move' ? { ...step, seed: step.seed + 1 } : step))
  const again = await playBoth(setup, { first, steps: reseeded }, FRESH)
  return again.some((run, side) => !isSameResponse(run.at(-1), runs[side]!.at(-1)))
}

/** Whether restarts alone change the last response, on a peer that never upgrades to the new version. */
async function dependsOnRestart(setup: ChainSetup, { first, steps }: PairedHistory): Promise<boolean> {
  let level = first
  const restarts = new Set<PairedStep>()
  const restarting = steps.map((step): PairedStep => {
    if (step.do !== 'move') return step
    const before = level
    if (step.levels[0] === step.levels[1] && step.levels[0] < setup.target) level = step.levels[0]
    const move = { ...step, levels: [level, level] as const }
    if (level === before) restarts.add(move)
    return move
  })
  const running = restarting.filter((step) => !restarts.has(step))
  const one = await play(setup, { first, steps: restarting }, 0, FRESH)
  const other = await play(setup, { first, steps: running }, 0, FRESH)
  return !isSameResponse(one.at(-1), other.at(-1))
}

/** Whether calls of several versions lead to the difference, and a restart of both peers before the last call removes it. */
async function dependsOnSharedFields(setup: ChainSetup, history: PairedHistory): Promise<boolean> {
  const { first, steps } = history
  if (new Set(callsIn(history).map(({ level }) => level)).size < 2) return false
  const restart = steps.findLast((step) => step.do === 'move') ?? { do: 'move', levels: [first, first], seed: 0 }
  const [one, other] = await playBoth(setup, { first, steps: steps.toSpliced(-1, 0, restart) }, FRESH)
  return one.at(-1)?.kind !== 'none' && isSameResponse(one.at(-1), other.at(-1))
}

/** Reduces a history to the calls that use the last call's version, on a peer that runs only that version. */
function alone(history: PairedHistory): PairedHistory {
  const { level } = history.steps.at(-1) as ChainCall
  return { first: level, steps: callsIn(history).filter((call) => call.level === level) }
}

/**
 * Whether the last response depends on `context.version`. A rollback runs the old class under a new version number, and the
 * class may include that number in a response.
 */
async function dependsOnVersionNumber(setup: ChainSetup, history: PairedHistory): Promise<boolean> {
  const one = await play(setup, alone(history), 0)
  const other = await play(setup, alone(history), 0, { renumbered: 1 })
  return !isSameResponse(one.at(-1), other.at(-1))
}

export function misfitAt(step: PairedStep, response: Response | undefined): Misfit | undefined {
  return step.do === 'call' && response?.kind === 'value' ? misfitOf(response.value, step.method.result) : undefined
}

/** Extracts the history of one of the two peers, up to and including step `last`. */
export const ofOnePeer = ({ first, steps }: PairedHistory, side: 0 | 1, last: number): PairedHistory => ({
  first,
  steps: withLevels(steps.slice(0, last + 1), (levels) => [levels[side], levels[side]])
})

/** Whether a single peer's history calls the new version or upgrades to it. */
const reachesTarget = ({ target }: ChainSetup, { steps }: PairedHistory): boolean =>
  steps.some((step) => step.do !== 'elapse' && (step.do === 'call' ? step.level : step.levels[0]) >= target)

const indexOrNone = (at: number): number | undefined => (at < 0 ? undefined : at)

/**
 * Diagnoses a response that does not match its declared type.
 * @param history a single peer's history that ends with that response
 * @returns undefined if the upgrade is not the cause
 */
export async function judgeMisfit(
  { setup, hasNewStart }: Suspicion,
  history: PairedHistory,
  misfit: Misfit
): Promise<Finding | undefined> {
  const { method } = history.steps.at(-1) as ChainCall
  const showsAt = async (one: PairedHistory) => {
    const responses = await play(setup, one, 0)
    const shows = (step: PairedStep, at: number) =>
      step.do === 'call' && step.method === method && misfitAt(step, responses[at])?.text === misfit.text
    return indexOrNone(one.steps.findIndex(shows))
  }
  const short = await shortest(setup, history, showsAt)
  const call = short.steps.at(-1) as ChainCall
  if (!reachesTarget(setup, short) || (await showsAt(alone(short))) !== undefined) return undefined
  const responses = await play(setup, short, 0)
  const isTyped = callsIn(short).every((one) => !JSON.stringify(one.method.parameters).includes('"kind":"unknown"'))
  const runsClasses = responses.every((one) => !routeOf(one).includes(WRITTEN_ADAPTER))
  return {
    severity: misfit.isMissingField && isTyped && runsClasses && !hasNewStart ? 'broken' : 'different',
    rule: 'type',
    text: `${callText(setup, call)} returns ${responseText(responses.at(-1))}, which does not match its declared type: ${misfit.text}`,
    history: historyRows(setup, short, [responses]),
    fix: 'If the stored entries differ between the versions, describe the difference in the "form" of the class, or convert them in the migration.',
    declare: [method.name]
  }
}

/** The marker for a hand-written simulation object in a response's `route`. */
export const WRITTEN_ADAPTER = 'adapter:'

/**
 * Diagnoses a failure.
 * @param history a single peer's history that ends with the failure. In its last step, a conversion threw or an object failed
 * to start.
 */
export async function judgeFailure(
  { setup }: Suspicion,
  history: PairedHistory,
  { obstacle }: Extract<Response, { kind: 'none' }>
): Promise<Finding | undefined> {
  const short = await shortest(setup, history, async (one) =>
    indexOrNone((await play(setup, one, 0)).findIndex((got) => got.kind === 'none' && got.obstacle === obstacle))
  )
  const responses = await play(setup, short, 0)
  const last = responses.at(-1)
  if (last?.kind !== 'none' || !reachesTarget(setup, short)) return undefined
  const input = callsIn(short).length === 0 ? 'an empty state' : 'generated input'
  const what =
    obstacle === 'start'
      ? `the object does not start after ${input}`
      : obstacle === 'conversion'
        ? `a conversion throws on ${input}`
        : 'a conversion breaks the rules of forms'
  return {
    severity: obstacle === 'badConversion' ? 'broken' : 'warning',
    rule: obstacle === 'start' ? 'start' : 'conversion',
    text: `${what}: ${obstacle === 'badConversion' ? last.text : clipped(last.text)}`,
    history: historyRows(setup, short, [responses]),
    ...(obstacle !== 'badConversion' && {
      fix: 'If real peers can hold such data, change the code to handle it. "upstart rehearse" tries the upgrade on a copy of real data.'
    }),
    declare: []
  }
}
