/**
 * A paired history is one list of calls for two peers that upgrade at different moments (SPEC Q39). Wherever one peer changes its
 * version, the other peer restarts, so both lose what any restart loses. This file plays such histories and compares the responses.
 */
import type { Value } from '../versions/author-api.ts'
import { answerKeyOf } from './deep-equality.ts'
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
  /** The levels from which a peer upgrades to this version: the level before, and those of its `ways`. */
  readonly reachedFrom: readonly number[]
  readonly hasFuture: boolean
  /** Whether it serves callers of the version before. */
  readonly hasPast: boolean
}

export interface ChainCall {
  readonly do: 'call'
  readonly level: number
  readonly method: ChainMethod
  readonly args: readonly Value[]
  /** Seeds the random numbers of the call. It is part of the call, so that generated ids stay the same when a history is shortened. */
  readonly seed: number
  /** It has an argument such as an empty string or Infinity. */
  readonly isUnusual?: boolean
}

/** Each peer stops, and starts again at its level. A peer that is at that level already only restarts. */
export interface Move {
  readonly do: 'move'
  readonly levels: readonly [number, number]
  readonly seed: number
}

export type PairedStep = ChainCall | Move | { readonly do: 'elapse'; readonly ms: number }

/** Why a step has no response that can be compared. */
export type Obstacle =
  | 'refused'
  | 'unserved'
  | 'unavailable'
  | 'outside'
  | 'waits'
  | 'conversion'
  | 'badConversion'
  | 'start'

export type Response =
  /** `route` names the code that ran. */
  | { readonly kind: 'value'; readonly value: Value; readonly route: string }
  /** `label` is what callers tell errors apart by: the name of the error, and a name at the start of its message. */
  | { readonly kind: 'error'; readonly label: string; readonly text: string; readonly route: string }
  | { readonly kind: 'none'; readonly obstacle: Obstacle; readonly text: string; readonly mayHaveEffect?: boolean }

/** A peer that runs the packed code. Its methods report failures of that code as responses. */
export interface ChainPeer {
  /** Installs the object of this level on an empty state, or stops the object and goes to this level. */
  move(level: number, seed: number): Promise<Response>
  call(call: ChainCall): Promise<Response>
  /** Starts the future SOs up to this level. */
  simulate(level: number): Promise<Response>
  elapse(ms: number): Promise<void>
  /** The entries that the class has stored. */
  entries(): Readonly<Record<string, Value>>
  close(): Promise<void>
}

export interface PeerOptions {
  /** Modules are loaded again at each start, so that their variables are lost as in a new process. This is slow. */
  readonly isFresh?: boolean
  /** Is added to the number that the code finds in `context.version`. */
  readonly renumbered?: number
}

export interface ChainSetup {
  /** From the oldest version that may be served to the new version and its rollback. */
  readonly versions: readonly ChainVersion[]
  /** The level of the new version. */
  readonly target: number
  readonly known: KnownValues
  open(options?: PeerOptions): ChainPeer
}

export interface PairedHistory {
  /** The level at which both peers are installed. */
  readonly first: number
  readonly steps: readonly PairedStep[]
}

export const NOTHING: Response = { kind: 'value', value: null, route: '' }
export const INSTALLATION_SEED = 0

/** Whether a peer can take no further step after this response. */
export const isFinal = (step: PairedStep, response: Response): boolean =>
  response.kind === 'none' &&
  (step.do !== 'call' || response.obstacle === 'waits' || (response.mayHaveEffect === true && isMutator(step)))

export async function perform(peer: ChainPeer, step: PairedStep, side: 0 | 1): Promise<Response> {
  if (step.do === 'call') return await peer.call(step)
  if (step.do === 'move') return await peer.move(step.levels[side], step.seed)
  await peer.elapse(step.ms)
  return NOTHING
}

/** @returns the response to each step, as far as the peer came */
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

/** Whether the upgrades have a way for every move of both peers. */
export function isPlayable({ versions }: ChainSetup, { first, steps }: PairedHistory): boolean {
  let at: Move['levels'] = [first, first]
  for (const step of steps) {
    if (step.do !== 'move') continue
    if (step.levels.some((to, side) => to !== at[side] && !versions[to]!.reachedFrom.includes(at[side]!))) return false
    at = step.levels
  }
  return true
}

export interface Comparison {
  /** The calls whose responses were compared after the peers had gone different ways. */
  compared: number[]
  /** The first call with different responses that no declared change explains. */
  differsAt?: number
  /** A method that changes on purpose, and explains different responses. */
  intended?: string
}

export interface Exemptions {
  /** Methods that change on purpose. */
  readonly changes: ReadonlySet<string>
  /** Whether a difference of this call is known already. @param isSameCode whether the same code has run on both peers so far */
  isKnown(call: ChainCall, isSameCode: boolean): boolean
}

/** Compares the responses of both peers, up to the first mutator after which their states may differ for a legitimate reason. */
export function compare(
  { first, steps }: PairedHistory,
  [one, other]: readonly [readonly Response[], readonly Response[]],
  { changes, isKnown }: Exemptions
): Comparison {
  const found: Comparison = { compared: [] }
  let levels: Move['levels'] = [first, first]
  let [hasDiverged, isSameCode] = [false, true]
  let changed: string | undefined
  for (const [at, step] of steps.entries()) {
    const [a, b] = [one[at], other[at]]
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

/** A sum in euros and the same sum in cents differ in their last binary digits. */
const ROUNDING = 1e-12

function isClose(a: unknown, b: unknown): boolean {
  if (typeof a === 'number' && typeof b === 'number' && !(Number.isInteger(a) && Number.isInteger(b)))
    return Object.is(a, b) || Math.abs(a - b) <= ROUNDING * Math.max(1, Math.min(Math.abs(a), Math.abs(b)))
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((one, at) => isClose(one, b[at]))
  if (!isRecord(a) || !isRecord(b)) return answerKeyOf([a]) === answerKeyOf([b])
  // A field that is undefined is as good as a missing one for a caller.
  return [...new Set([...Object.keys(a), ...Object.keys(b)])].every((name) => isClose(a[name], b[name]))
}

/** Limits the histories that are played to shorten one. */
const MAX_ATTEMPTS = 400

/**
 * Removes steps for as long as the fault still shows, first in large parts and then one at a time.
 *
 * @param showsAt plays a history, and returns the index of the step at which the fault shows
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
  for (let before = Number.POSITIVE_INFINITY; steps.length < before; ) {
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
