/**
 * Generates histories of calls for a class that has no specification, and chooses the moments in each history at which peers
 * upgrade. A *level* is the index of a version in the chain.
 */

import type { Generator } from '../../prng.ts'
import { GeneratedArguments } from './generated-arguments.ts'
import { LargeValues } from './large-values.ts'
import {
  type ChainCall,
  type ChainMethod,
  type ChainPeer,
  type ChainSetup,
  INSTALLATION_SEED,
  isFinal,
  type PairedHistory,
  type PairedStep,
  perform,
  type Response
} from './paired-histories.ts'

/** The number of moments in a history at which a peer may upgrade, roll back or restart. */
const MOMENTS = 3
/**
 * How many times a repetitive history repeats a mutator. The count is above ten in order to expose ordering bugs, since "10"
 * sorts before "2".
 */
const REPEATS = 12
/** A larger repeat count, which exposes a migration that reads only the first page of entries. */
const MANY_REPEATS = 130
/** Durations slightly longer than a second, a minute, an hour and a day. */
const DURATIONS_MS = [1_500, 90_000, 90_000, 5_400_000, 129_600_000]
const MAX_LAST_OBSERVERS = 12
/** A list can exceed a page of a thousand items. */
const MAX_ITEMS = 1_100
const SEEDS = 2 ** 30

export interface HistoryOptions {
  /** The level at which the peer is installed. Older versions are not called. */
  first: number
  /** The level of the newest version that is called. If it equals `first`, the peer never upgrades. */
  last: number
  mayBeUnusual: boolean
  /** Whether the history may have very many calls. */
  mayBeLong: boolean
  /** Whether some arguments are large. @default false */
  hasLargeValues?: boolean
  mayRollBack: boolean
  isCallable(level: number, method: ChainMethod): boolean
  /** Called for each call that is omitted from the history because it got no response. */
  leftOut(call: ChainCall, response: Response): void
  /** Called before each move and at the end, while the peer is running. */
  inspect?: ((level: number, peer: ChainPeer) => Promise<void>) | undefined
}

export interface GeneratedHistory extends PairedHistory {
  /** The responses from the first peer. The arguments of later calls were drawn from them. */
  responses: Response[]
  /** Copies of the history in which the second peer upgrades at different moments. */
  variants: PairedHistory[]
}

type Callable = readonly [level: number, method: ChainMethod]

/**
 * Generates one history while running it on a peer, so that later calls can use earlier responses. Each history favours a
 * subset of the versions and methods, so that its calls interact often.
 */
export class HistoryGenerator {
  readonly #setup: ChainSetup
  readonly #draws: Generator
  readonly #options: HistoryOptions
  readonly #arguments: GeneratedArguments
  readonly #peer: ChainPeer
  readonly #steps: PairedStep[] = []
  readonly #responses: Response[] = []
  readonly #all: Callable[]
  readonly #favoured: Callable[]
  readonly #isTimed: boolean
  readonly #isRepetitive: boolean
  #level: number
  #isOver = false

  constructor(setup: ChainSetup, draws: Generator, options: HistoryOptions) {
    this.#setup = setup
    this.#draws = draws
    this.#options = options
    this.#level = options.first
    this.#arguments = new GeneratedArguments(draws, setup.known, options.mayBeUnusual)
    if (options.hasLargeValues === true)
      this.#arguments.enlarge(new LargeValues(draws, setup.known.sizes ?? [], MAX_ITEMS))
    this.#peer = setup.open()
    this.#all = setup.versions.flatMap(({ methods }, level) =>
      methods.flatMap((method): Callable[] =>
        level >= options.first && level <= options.last && options.isCallable(level, method) ? [[level, method]] : []
      )
    )
    const only = draws.chance(0.35) ? draws.between(options.first, options.last) : undefined
    const share = draws.pick([0.5, 0.8, 1])
    this.#favoured = this.#all.filter(([level]) => (only ?? level) === level && draws.chance(share))
    this.#isTimed = draws.chance(0.25)
    this.#isRepetitive = options.hasLargeValues !== true && draws.chance(0.15)
  }

  async generate(): Promise<GeneratedHistory> {
    const { first, last } = this.#options
    const path = this.#pathTo(last)
    const base = path.at(-2) ?? first
    const [own, ...others] = first === last ? [[first]] : this.#placements(base)
    try {
      this.#isOver = (await this.#peer.move(first, INSTALLATION_SEED)).kind === 'none'
      for (const level of path.slice(1, -1)) {
        if (this.#draws.chance(0.5)) await this.#calls()
        await this.#move(level)
      }
      const earlier = this.#steps.length
      for (const level of own!) {
        await this.#calls()
        await this.#move(level)
      }
      await this.#calls()
      await this.#observe()
      await this.#inspect()
      const variants = others.map((levels) => {
        const left = [...levels]
        const steps = this.#steps.map((step, at): PairedStep => {
          return step.do === 'move' && at >= earlier ? { ...step, levels: [step.levels[0], left.shift()!] } : step
        })
        return { first, steps }
      })
      return { first, steps: this.#steps, responses: this.#responses, variants }
    } finally {
      await this.#peer.close()
    }
  }

  /** Picks the sequence of levels through which a peer reaches `level`. The sequence may skip replaced versions. */
  #pathTo(level: number): number[] {
    const { first } = this.#options
    if (level === first) return [first]
    const before = this.#draws.pick(this.#setup.versions[level]!.reachedFrom.filter((one) => one >= first))
    return [...this.#pathTo(before), level]
  }

  /** For each of several peers, chooses its level after each moment. The history is generated on the first of these peers. */
  #placements(base: number): number[][] {
    const { target, versions } = this.#setup
    const draws = this.#draws
    const placed = (upgrade: number, rollback = MOMENTS): number[] =>
      Array.from({ length: MOMENTS }, (_, at) => (at >= rollback ? target + 1 : at >= upgrade ? target : base))
    const plain = [placed(MOMENTS), placed(0), placed(draws.between(1, MOMENTS - 1))]
    const rollback = versions[target + 1]
    if (rollback === undefined || !this.#options.mayRollBack) return draws.shuffle(plain)
    const upgrade = draws.below(MOMENTS - 1)
    // A peer that has not yet upgraded when the rollback arrives skips the new version.
    const isSkipping = rollback.reachedFrom.includes(base) && draws.chance(0.3)
    const back = isSkipping ? placed(MOMENTS, upgrade + 1) : placed(upgrade, draws.between(upgrade + 1, MOMENTS - 1))
    return [...draws.shuffle(plain), back]
  }

  #served(among: readonly Callable[]): Callable[] {
    const { versions } = this.#setup
    const at = this.#level
    return among.filter(([level]) =>
      level < at
        ? versions.slice(level + 1, at + 1).every(({ hasPast }) => hasPast)
        : versions.slice(at + 1, level + 1).every(({ hasFuture }) => hasFuture)
    )
  }

  async #calls(): Promise<void> {
    const draws = this.#draws
    const favoured = this.#served(this.#favoured)
    const served = favoured.length > 0 ? favoured : this.#served(this.#all)
    const mutators = served.filter(([, { kind }]) => kind === 'mutator')
    if (served.length === 0) return
    if (this.#isRepetitive && mutators.length > 0 && draws.chance(0.7)) {
      const repeated = draws.pick(mutators)
      const count = this.#options.mayBeLong && draws.chance(0.1) ? MANY_REPEATS : REPEATS
      for (let left = count; left > 0; left--) await this.#call(repeated, true)
      return
    }
    for (let left = draws.below(7); left > 0; left--) {
      await this.#call(draws.pick(mutators.length > 0 && draws.chance(0.5) ? mutators : served))
      if (this.#isTimed && draws.chance(0.25)) await this.#take({ do: 'elapse', ms: draws.pick(DURATIONS_MS) })
    }
  }

  /** Finishes the history with observer calls for all versions, which reveal the resulting state. */
  async #observe(): Promise<void> {
    const observers = this.#served(this.#all).filter(([, { kind }]) => kind === 'observer')
    const twice = observers.flatMap((one) => (one[1].parameters.length === 0 ? [one] : [one, one]))
    for (const one of this.#draws.sample(twice, Math.min(twice.length, MAX_LAST_OBSERVERS))) await this.#call(one)
  }

  async #call([level, method]: Callable, isDistinct = false): Promise<void> {
    const generated = this.#arguments.next(method, isDistinct, method.name)
    await this.#take({ do: 'call', level, method, ...generated, seed: 1 + this.#draws.below(SEEDS) })
  }

  async #inspect(): Promise<void> {
    if (!this.#isOver) await this.#options.inspect?.(this.#level, this.#peer)
  }

  async #move(level: number): Promise<void> {
    await this.#inspect()
    await this.#take({ do: 'move', levels: [level, level], seed: 1 + this.#draws.below(SEEDS) })
    this.#level = level
  }

  async #take(step: PairedStep): Promise<void> {
    if (this.#isOver) return
    const response = await perform(this.#peer, step, 0)
    this.#isOver = isFinal(step, response)
    if (response.kind === 'value') this.#arguments.learn(response.value)
    const isConversion = response.kind === 'none' && ['conversion', 'badConversion'].includes(response.obstacle)
    // Omit a call that got no response. The call had no effect on this peer, so if another peer executed it, their states would
    // diverge and the comparison would have to stop early.
    if (step.do === 'call' && response.kind === 'none' && !isConversion) return this.#options.leftOut(step, response)
    this.#steps.push(step)
    this.#responses.push(response)
  }
}
