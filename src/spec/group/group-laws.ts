/**
 * Decides whether the two runs of a history break a law of groups (SPEC Q44). A difference counts only if it survives every
 * innocent explanation that can be tried, because authors switch off a check that reports correct code.
 */
import { shapeOf } from '../invisibility/missed-writes.ts'
import { isSameResponse, type Response } from '../invisibility/paired-histories.ts'
import { keyOf } from '../model/deep-equality.ts'
import { includesSpot, isWithin, listDifferences, type Spot } from './differences.ts'
import {
  type ClientCall,
  type GroupHistory,
  type GroupRun,
  type GroupSetup,
  isFault,
  isKnownToOld,
  isUpgraded,
  listClientCalls,
  listPeerCalls,
  type PeerCall,
  type PlayOptions,
  playGroup,
  shortenGroup,
  shortenToSteps,
  type Trace
} from './group-histories.ts'

export interface PairedRuns {
  readonly history: GroupHistory
  readonly mixed: GroupRun
  readonly uniform: GroupRun
}

/** The differences between two runs that can be compared. */
export interface Assessment {
  /** The differences that the first law forbids. They are in the final state, or in a response that other peers have supplied. */
  readonly state: Spot[]
  /** The differences that only the new version can see, if there are no others. The second law forbids some of them. */
  readonly fields: Spot[]
  /** Whether clients were told different outcomes. The final states may then rightly differ. */
  readonly isDoubtful: boolean
}

export type Law = 'state' | 'fields'

export async function playPair(setup: GroupSetup, history: GroupHistory, options?: PlayOptions): Promise<PairedRuns> {
  const mixed = await playGroup(setup, history, 'mixed', options)
  return { history, mixed, uniform: await playGroup(setup, history, 'uniform', options) }
}

/** Whether a call could not be served or was held, so that its work may have waited. */
export const isDelayed = ({ trouble, held, outcome }: PeerCall): boolean =>
  (trouble ?? held) !== undefined ||
  ('error' in outcome && (outcome.isOutage || ['Disallowed', 'Retired'].includes(outcome.error)))

const shapeOfResponse = (response: Response | undefined): string =>
  response?.kind === 'value' ? shapeOf(response.value) : String(response?.kind)

/** Returns a method that changes on purpose, if the two runs have used different code for it. */
export function findIntended({ mixed, uniform }: PairedRuns, from = 0, to?: number): string | undefined {
  const findOnlyIn = (one: Trace, other: Trace | undefined): string | undefined =>
    [...one.changed].find(([code]) => other?.changed.has(code) !== true)?.[1]
  for (const [at, trace] of mixed.traces.slice(from, to).entries()) {
    const other = uniform.traces[from + at]
    const method = findOnlyIn(trace, other) ?? (other && findOnlyIn(other, trace))
    if (method !== undefined) return method
  }
  return undefined
}

/**
 * Whether a declared change explains the differences between two runs. It does not if peers of the other version reach the same
 * state as the uniform run. Only the mixture of the versions can then be the cause.
 */
export async function isIntended(setup: GroupSetup, runs: PairedRuns, varying: readonly Spot[]): Promise<boolean> {
  if (findIntended(runs) === undefined) return false
  const { history, uniform } = runs
  const other = await playGroup(setup, withOtherVersion(history), 'uniform')
  const differences = listDifferences([...listClientCalls(history), ...history.reads], uniform, other)
  return differences.some((spot) => !isWithin(varying, spot))
}

const withOtherVersion = (history: GroupHistory): GroupHistory => ({
  ...history,
  uniform: history.uniform === 'old' ? 'new' : 'old'
})

/** Whether a run repeats its response to an earlier read, for which it has asked other objects, without asking them again. */
function isRemembered({ steps }: GroupHistory, { nested, responses }: GroupRun, read: ClientCall): boolean {
  if (read.method.kind !== 'observer' || nested.get(read)!.length > 0) return false
  return steps.slice(0, Math.max(0, steps.indexOf(read))).some((one) => {
    if (one.do !== 'call' || one.object !== read.object || one.method !== read.method) return false
    if (keyOf(one.args) !== keyOf(read.args) || nested.get(one)!.length === 0) return false
    return isSameResponse(responses.get(one), responses.get(read))
  })
}

/** Whether the new version responds to a read from memory, whereas the previous version asks other objects again. */
export function isCached({ history, mixed, uniform }: PairedRuns, read: ClientCall): boolean {
  return history.uniform === 'old' && isRemembered(history, mixed, read) && uniform.nested.get(read)!.length > 0
}

/**
 * Sorts the differences between two runs.
 * @param varying the spots that are left out, because they also vary without an upgrade
 * @returns undefined if the runs cannot be compared
 */
export function assess(runs: PairedRuns, varying: readonly Spot[] = []): Assessment | undefined {
  const { history, mixed, uniform } = runs
  if (mixed.failure !== undefined || uniform.failure !== undefined) return undefined
  const isRefused = (call: ClientCall): boolean =>
    [mixed, uniform].some(({ responses }) => responses.get(call)!.kind === 'none')
  const differ = (calls: readonly ClientCall[]): Spot[] => {
    const served = calls.filter((call) => !isRefused(call))
    return listDifferences(served, mixed, uniform).filter((spot) => !isWithin(varying, spot))
  }
  const final = differ(history.reads)
  const state = final.filter(({ call }) => isKnownToOld(call))
  let isDoubtful = false
  let isTroubled = false
  for (const [at, step] of history.steps.entries()) {
    isTroubled ||= isFault(step) || mixed.traces[at]!.calls.some(isDelayed)
    if (step.do !== 'call') continue
    const isMutator = step.method.kind === 'mutator'
    if (isMutator && isRefused(step)) return undefined
    if (step.asOld !== undefined) {
      // The two methods may return other values, but must agree on success.
      isDoubtful ||= mixed.responses.get(step)!.kind !== uniform.responses.get(step)!.kind
      continue
    }
    // Any restart would lose what the uniform run remembers.
    if (isRemembered(history, uniform, step)) continue
    const spots = differ([step])
    const hasAsked = mixed.nested.get(step)!.length > 0 || isCached(runs, step)
    // A new client may see a field that old code does not fill in. That difference lasts, and is left to the second law.
    const isExplained = !isKnownToOld(step) && final.length > 0
    if (hasAsked && !isTroubled && !isDoubtful && !isExplained) state.push(...spots)
    else isDoubtful ||= isMutator && spots.length > 0
  }
  const hasOldClient = listClientCalls(history).some(({ asOld }) => asOld !== undefined)
  // The old method may take other units, or mean something else.
  if (hasOldClient && state.length > 0) return undefined
  return { state, fields: state.length > 0 ? [] : final, isDoubtful }
}

/** Lists the spots that depend on time or on chance even if all peers run one version, such as timestamps and counts of retries. */
export async function listVarying(setup: GroupSetup, { history, uniform }: PairedRuns): Promise<Spot[]> {
  const calls = listClientCalls(history)
  const all = [...calls, ...history.reads]
  const slow = await playGroup(setup, history, 'uniform', { isSlow: true })
  const reseeded = await playGroup(setup, history, 'uniform', { isReseeded: true })
  // If a call passes an id back that the code has drawn, other random numbers make it fail, which shows nothing.
  const isUsable = calls.every((call) => {
    return shapeOfResponse(reseeded.responses.get(call)) === shapeOfResponse(uniform.responses.get(call))
  })
  return [...listDifferences(all, uniform, slow), ...(isUsable ? listDifferences(all, uniform, reseeded) : [])]
}

/** Lists the calls whose work may have been late in the mixed run. */
function listLate({ history, mixed, uniform }: PairedRuns): ClientCall[] {
  const troubled = mixed.traces.findIndex(({ calls }) => calls.some(isDelayed))
  return history.steps.filter((step, at): step is ClientCall => {
    // The work of a new client may wait for a timer that only the new version has.
    const waits = history.uniform === 'new' && mixed.traces[at]!.calls.length < uniform.traces[at]!.calls.length
    return step.do === 'call' && (waits || (troubled >= 0 && at >= troubled))
  })
}

/** Lists the history without its faults, and the variants in which one late call comes later or has failed without an effect. */
function listOrders(runs: PairedRuns): ClientCall[][] {
  const calls = listClientCalls(runs.history)
  const others = listLate(runs).flatMap((call) => {
    const from = calls.indexOf(call)
    const rest = calls.toSpliced(from, 1)
    const moved = [...calls.keys()].filter((to) => to > from).map((to) => rest.toSpliced(to, 0, call))
    return runs.mixed.responses.get(call)!.kind === 'value' ? moved : [rest, ...moved]
  })
  return [calls, ...others]
}

/** Whether peers of one version reach the state of the mixed run too, if the delayed work arrives in another order. */
async function isExplainedByOrder(setup: GroupSetup, runs: PairedRuns, varying: readonly Spot[]): Promise<boolean> {
  const { history, mixed } = runs
  // A fault may delay only the uniform run, if the two versions use different links.
  const mayBeDelayed = listLate(runs).length > 0 || listPeerCalls(runs.uniform).some(isDelayed)
  const hasFinalDifference = assess(runs, varying)!.state.some(({ call }) => history.reads.includes(call))
  if (!mayBeDelayed || !hasFinalDifference) return false
  for (const steps of listOrders(runs)) {
    const other = await playGroup(setup, { ...history, steps }, 'uniform')
    // A call that has met a fault may respond that its work is pending.
    const plain = steps.filter((call) => !mixed.nested.get(call)!.some(isDelayed))
    const isToldTheSame = plain.every((call) => {
      return shapeOfResponse(other.responses.get(call)) === shapeOfResponse(mixed.responses.get(call))
    })
    const differences = listDifferences(history.reads.filter(isKnownToOld), mixed, other)
    if (isToldTheSame && differences.every((spot) => isWithin(varying, spot))) return true
  }
  return false
}

export interface Violation extends PairedRuns {
  readonly spot: Spot
  readonly isDoubtful: boolean
  readonly varying: readonly Spot[]
}

/** Shrinks a history that breaks a law at a spot. @returns undefined if the difference has an innocent explanation */
export async function confirm(
  setup: GroupSetup,
  found: PairedRuns,
  { law, spot, varying: known }: { law: Law; spot: Spot; varying: readonly Spot[] }
): Promise<Violation | undefined> {
  const mayBeDoubtful = assess(found, known)!.isDoubtful
  const shows = async (runs: PairedRuns, varying: readonly Spot[]): Promise<boolean> => {
    const assessed = assess(runs, varying)
    if (assessed === undefined || !includesSpot(assessed[law], spot)) return false
    return (mayBeDoubtful || !assessed.isDoubtful) && !(await isIntended(setup, runs, varying))
  }
  // A later call may hide the lasting difference that explains a response.
  const end = found.history.steps.indexOf(spot.call)
  const start = end < 0 ? found.history : { ...found.history, steps: found.history.steps.slice(0, end + 1) }
  const history = await shortenGroup(start, async (one) => shows(await playPair(setup, one), known))
  const runs = await playPair(setup, history)
  const varying = await listVarying(setup, runs)
  // The check of a single peer judges the differences that no call between objects is part of.
  const hasTraffic = [runs.mixed, runs.uniform].some((run) => listPeerCalls(run).length > 0)
  if (!hasTraffic || !(await shows(runs, varying))) return undefined
  if (!(await shows(await playPair(setup, history, { isSlow: true }), varying))) return undefined
  // A cache that expires is the author's choice.
  if (isCached(runs, spot.call) && !(await shows(await playPair(setup, history, { delaysReads: true }), varying)))
    return undefined
  if (await isExplainedByOrder(setup, runs, varying)) return undefined
  if (!(await shows(await playPair(setup, history, { isFresh: true }), varying))) return undefined
  return { ...runs, spot, varying, isDoubtful: assess(runs, varying)!.isDoubtful }
}

/** Returns a call that an adapter has failed, in a history that has no fault. */
export function findAdapterFailure({ history, mixed, uniform }: PairedRuns): PeerCall | undefined {
  const calls = listPeerCalls(mixed)
  if (history.steps.some(isFault) || calls.some(isDelayed)) return undefined
  if (listPeerCalls(uniform).some(({ outcome }) => 'error' in outcome)) return undefined
  return calls.find(({ to, version, method, outcome }) => {
    if (to === undefined || to.running === version || !isUpgraded(to.object.service)) return false
    return 'error' in outcome && outcome.error === 'ApplicationError' && !to.object.service.changes.has(method)
  })
}

/** Shrinks a history in which an adapter fails a call. @returns undefined if the other version fails that call as well */
export async function confirmAdapterFailure(setup: GroupSetup, found: GroupHistory): Promise<PairedRuns | undefined> {
  const shows = (runs: PairedRuns): boolean => findAdapterFailure(runs) !== undefined && !findIntended(runs)
  // An adapter rightly throws if the version that it serves reports a refusal as an error.
  const failsAnyway = async (history: GroupHistory): Promise<boolean> => {
    const calls = listPeerCalls(await playGroup(setup, withOtherVersion(history), 'uniform'))
    return calls.some(({ to, version, outcome }) => 'error' in outcome && to?.running === version)
  }
  if (await failsAnyway(found)) return undefined
  const history = await shortenToSteps(setup, found, async (one) => shows(await playPair(setup, one)))
  const runs = await playPair(setup, history, { isFresh: true })
  return shows(runs) && !(await failsAnyway(history)) ? runs : undefined
}
