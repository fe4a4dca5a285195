/**
 * Runs paired histories and compares their responses (SPEC Q39). A paired history is one list of calls for two peers that
 * upgrade at different moments. Whenever one peer changes its version, the other peer restarts, so that both lose their
 * in-memory state at the same points.
 */

import type { Value } from '../../versions/author-api.ts'
import { answerKeyOf } from '../model/deep-equality.ts'
import type { KnownValues } from './generated-arguments.ts'
import { isRecord, type Signature } from './value-types.ts'

export interface ChainMethod extends Signature {
  readonly name: string
  readonly kind: 'observer' | 'mutator'
}

/** One version of a class. Its index in the chain is its *level*. */
export interface ChainVersion {
  readonly version: number
  readonly methods: readonly ChainMethod[]
  /** The levels from which a peer can upgrade to this version. These are the previous level and the levels listed in its `ways`. */
  readonly reachedFrom: readonly number[]
  readonly hasFuture: boolean
  /** Whether this version serves callers of the previous version. */
  readonly hasPast: boolean
  readonly hasMigration: boolean
}

export interface ChainCall {
  readonly do: 'call'
  readonly level: number
  readonly method: ChainMethod
  readonly args: readonly Value[]
  /**
   * The seed for random numbers during the call. Each call has its own seed, so that generated ids stay the same when a history
   * is shrunk.
   */
  readonly seed: number
  /** Whether the call has an unusual argument, such as an empty string or Infinity. */
  readonly isUnusual?: boolean
  /** Whether that argument is a large string, byte array or list. */
  readonly isLarge?: boolean
}

/** A step in which both peers stop and then start at their given levels. A peer that is already at its level just restarts. */
export interface Move {
  readonly do: 'move'
  readonly levels: readonly [number, number]
  readonly seed: number
}

export type PairedStep = ChainCall | Move | { readonly do: 'elapse'; readonly ms: number }

/** The reason why a step has no response that can be compared. */
export type Obstacle =
  'refused' | 'unserved' | 'unavailable' | 'outside' | 'waits' | 'conversion' | 'badConversion' | 'start'

export type Response =
  /** `route` identifies the code that handled the call. */
  | { readonly kind: 'value'; readonly value: Value; readonly route: string }
  /**
   * `label` is what callers use to distinguish errors. It consists of the error's name and, if the message starts with a name,
   * that name too.
   */
  | { readonly kind: 'error'; readonly label: string; readonly text: string; readonly route: string }
  /** `gap` says why the method is not checked, if that is more exact than the usual sentence of the obstacle. */
  | {
      readonly kind: 'none'
      readonly obstacle: Obstacle
      readonly text: string
      readonly mayHaveEffect?: boolean
      readonly gap?: string
    }

/** A peer that runs the packed code. If that code fails, the peer's methods return the failure as a response instead of throwing. */
export interface ChainPeer {
  /** On the first call, installs this level on an empty state. On later calls, stops the object and moves to this level. */
  move(level: number, seed: number): Promise<Response>
  call(call: ChainCall): Promise<Response>
  /** Starts the future simulation objects up to this level. */
  simulate(level: number): Promise<Response>
  elapse(ms: number): Promise<void>
  /** Returns the entries that the class has stored. */
  entries(): Readonly<Record<string, Value>>
  close(): Promise<void>
}

export interface PeerOptions {
  /** Whether to reload the modules at each start, so that module-level variables are reset as in a new process. This is slow. */
  readonly isFresh?: boolean
  /** An offset that is added to `context.version`. */
  readonly renumbered?: number
}

export interface ChainSetup {
  /** The versions in ascending order, from the oldest one that may be served to the new version and its rollback. */
  readonly versions: readonly ChainVersion[]
  /** The level of the new version. */
  readonly target: number
  readonly known: KnownValues
  open(options?: PeerOptions): ChainPeer
  /** Tests the laws of the new form, if there is one, on the entries of a peer at this level. Describes a law that is broken. */
  findBrokenLaw?(level: number, entries: Readonly<Record<string, Value>>): Promise<string | undefined>
}

export interface PairedHistory {
  /** The level at which both peers are installed. */
  readonly first: number
  readonly steps: readonly PairedStep[]
}

const NOTHING: Response = { kind: 'value', value: null, route: '' }
export const INSTALLATION_SEED = 0

/** Whether a peer cannot continue with the history after this response. */
export const isFinal = (step: PairedStep, response: Response): boolean =>
  response.kind === 'none' &&
  (step.do !== 'call' || response.obstacle === 'waits' || (response.mayHaveEffect === true && isMutator(step)))

export async function perform(peer: ChainPeer, step: PairedStep, side: 0 | 1): Promise<Response> {
  if (step.do === 'call') return await peer.call(step)
  if (step.do === 'move') return await peer.move(step.levels[side], step.seed)
  await peer.elapse(step.ms)
  return NOTHING
}

/** Runs a history on one of the two peers, and returns the response to each step up to the point where the peer had to stop. */
export async function play(
  setup: ChainSetup,
  { first, steps }: PairedHistory,
  side: 0 | 1,
  options?: PeerOptions
): Promise<Response[]> {
  const peer = setup.open(options)
  const responses: Response[] = []
  try {
    if ((await peer.move(first, INSTALLATION_SEED)).kind === 'none') return []
    for (const step of steps) {
      responses.push(await perform(peer, step, side))
      if (isFinal(step, responses.at(-1)!)) break
    }
    return responses
  } finally {
    await peer.close()
  }
}

/** Whether every move of both peers follows an existing upgrade path. */
function isPlayable({ versions }: ChainSetup, { first, steps }: PairedHistory): boolean {
  let at: Move['levels'] = [first, first]
  for (const step of steps) {
    if (step.do !== 'move') continue
    if (step.levels.some((to, side) => to !== at[side] && !versions[to]!.reachedFrom.includes(at[side]!))) return false
    at = step.levels
  }
  return true
}

export interface Comparison {
  /** The indexes of the calls whose responses were compared after the two peers had diverged. */
  compared: number[]
  /** The index of the first call whose responses differ for a reason that no declared change explains. */
  differsAt?: number
  /** An intentionally changed method that explains a difference in the responses. */
  intended?: string
}

export interface Exemptions {
  /** The methods whose behaviour changes on purpose. */
  readonly changes: ReadonlySet<string>
  /** Whether a difference in this call is already known. @param isSameCode whether both peers have run the same code so far */
  isKnown(call: ChainCall, isSameCode: boolean): boolean
}

/** Compares the responses of the two peers. It stops at the first mutator after which their states may legitimately differ. */
export function compare(
  { first, steps }: PairedHistory,
  [one, other]: readonly [readonly Response[], readonly Response[]],
  { changes, isKnown }: Exemptions
): Comparison {
  const found: Comparison = { compared: [] }
  let levels: Move['levels'] = [first, first]
  let hasDiverged = false
  let isSameCode = true
  let changed: string | undefined
  for (const [at, step] of steps.entries()) {
    const a = one[at]
    const b = other[at]
    if (a === undefined || b === undefined || isFinal(step, a) || isFinal(step, b)) break
    if (step.do === 'move') levels = step.levels
    if (step.do !== 'call') continue
    const { name, kind } = step.method
    if (a.kind === 'none' || b.kind === 'none') {
      if (kind === 'mutator' && a.kind !== b.kind) break
      continue
    }
    const isApart = levels[0] !== levels[1]
    if (kind === 'mutator') {
      hasDiverged ||= isApart
      isSameCode &&= a.route === b.route
      if (isApart && changes.has(name)) changed ??= name
    }
    if (isApart || hasDiverged) found.compared.push(at)
    if (isSameResponse(a, b)) continue
    const cause = changes.has(name) ? name : changed
    if (cause !== undefined) found.intended ??= cause
    else if (!isKnown(step, isSameCode && a.route === b.route)) return { ...found, differsAt: at }
    if (kind === 'mutator') break
  }
  return found
}

export function isSameResponse(a: Response | undefined, b: Response | undefined): boolean {
  if (a?.kind === 'value' && b?.kind === 'value')
    return answerKeyOf(a.value) === answerKeyOf(b.value) || isClose(a.value, b.value)
  if (a?.kind === 'error' && b?.kind === 'error') return a.label === b.label
  return a?.kind === 'none' && b?.kind === 'none' && a.obstacle === b.obstacle
}

/** The relative tolerance for floating-point numbers. For example, a sum computed in euros and in cents can differ in its last bits. */
const ROUNDING = 1e-12

export function isClose(a: unknown, b: unknown): boolean {
  if (typeof a === 'number' && typeof b === 'number' && !(Number.isInteger(a) && Number.isInteger(b)))
    return Object.is(a, b) || Math.abs(a - b) <= ROUNDING * Math.max(1, Math.min(Math.abs(a), Math.abs(b)))
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((one, at) => isClose(one, b[at]))
  if (!isRecord(a) || !isRecord(b)) return answerKeyOf([a]) === answerKeyOf([b])
  // To a caller, an undefined field is the same as a missing field.
  return [...new Set([...Object.keys(a), ...Object.keys(b)])].every((name) => isClose(a[name], b[name]))
}

/** The maximum number of candidate histories that are run while shrinking one history. */
const MAX_ATTEMPTS = 400

/**
 * Shrinks a history by removing steps as long as the fault still occurs, first in large chunks and then one at a time.
 * @param showsAt runs a history, and returns the index of the step at which the fault occurs
 */
export async function shortest(
  setup: ChainSetup,
  history: PairedHistory,
  showsAt: (history: PairedHistory) => Promise<number | undefined>
): Promise<PairedHistory> {
  let { steps } = history
  let left = MAX_ATTEMPTS
  const attempt = async (tried: readonly PairedStep[]): Promise<boolean> => {
    const shorter = { first: history.first, steps: tried }
    const at = isPlayable(setup, shorter) && left-- > 0 ? await showsAt(shorter) : undefined
    if (at !== undefined) steps = tried.slice(0, at + 1)
    return at !== undefined
  }
  const capped = (level: number): number => Math.min(level, setup.target)
  await attempt(withLevels(steps, ([a, b]) => [capped(a), capped(b)]))
  await attempt(steps.filter((step, at) => at === steps.length - 1 || step.do !== 'call' || isMutator(step)))
  for (let size = steps.length >> 1; size > 1; size >>= 1)
    for (let at = steps.length - 1 - size; at >= 0; at -= size) await attempt(steps.toSpliced(at, size))
  for (let before = Number.POSITIVE_INFINITY; steps.length < before;) {
    before = steps.length
    for (let at = steps.length - 2; at >= 0; at--) if (at < steps.length - 1) await attempt(steps.toSpliced(at, 1))
  }
  return { first: history.first, steps }
}

export const isMutator = ({ method }: ChainCall): boolean => method.kind === 'mutator'
export const callsIn = ({ steps }: PairedHistory): ChainCall[] => steps.filter((step) => step.do === 'call')

export const withLevels = (
  steps: readonly PairedStep[],
  levelsOf: (levels: Move['levels']) => Move['levels']
): PairedStep[] => steps.map((step) => (step.do === 'move' ? { ...step, levels: levelsOf(step.levels) } : step))
