/**
 * Makes some neighbouring calls of a long history overlap, or lets them meet a fault (SPEC Q51). They have succeeded one after the
 * other, so they concern the same entries, and their messages are known.
 */
import type { Generator } from '../../prng.ts'
import { listLeaves } from '../invisibility/value-types.ts'
import {
  type ClientCall,
  type GroupStep,
  LONGEST_INTERVAL_MS,
  MAX_OVERLAPPING,
  type PeerCall,
  type Wait
} from './group-histories.ts'
import { pickWeighted, TOKEN_NAME } from './long-values.ts'
import { SEEDS } from './scripts.ts'

export interface LongStep {
  readonly step: ClientCall | Wait
  readonly behaviour: string
  /** The calls between objects that have followed. */
  readonly messages: readonly PeerCall[]
  /** Whether it is a call that may write or ask other objects. */
  readonly isActive: boolean
  /** Whether its method reads from other objects, and may cache that. */
  readonly isAsking: boolean
  readonly hasWritten: boolean
}

const DISTURBANCES = 5
const FAULT_SHARE = 0.25
const RIVAL_SHARE = 0.35
/** The share of the calls before which everything expires that the earlier ones have left. */
const DELAY_SHARE = 0.02
const MAX_SKIPS = 4
/** A retry may come after a lease has expired. */
const OUTAGE: Wait = { do: 'wait', ms: 1_200_000 }

export const listKeys = ({ args, issued }: ClientCall): unknown[] => [
  ...listLeaves(args).filter((leaf) => typeof leaf === 'string'),
  ...(issued?.values() ?? [])
]

/** Two active calls that follow each other. */
interface Pair {
  readonly first: LongStep
  readonly second: LongStep
  readonly kind: string
}

function listPairs(steps: readonly LongStep[]): Pair[] {
  const active = steps.filter(({ isActive }) => isActive)
  return active
    .slice(1)
    .map((second, at) => ({ first: active[at]!, second, kind: `${active[at]!.behaviour}, ${second.behaviour}` }))
}

export class Disturber {
  readonly #draws: Generator
  /** How often each kind of pair was disturbed. */
  readonly #counts = new Map<string, number>()

  constructor(draws: Generator) {
    this.#draws = draws
  }

  /** Says how much a history has to offer that has rarely been disturbed. */
  score(steps: readonly LongStep[]): number {
    const pairs = new Map(listPairs(steps).map((pair) => [pair.kind, pair]))
    return [...pairs.values()].reduce((sum, pair) => sum + this.#weigh(pair), 0)
  }

  /** A call without messages counts too, because the other version may send some. */
  #weigh({ first, second, kind }: Pair): number {
    const interestOf = ({ hasWritten, isAsking }: LongStep): number => (hasWritten || isAsking ? 1 : 0.1)
    const interest = interestOf(first) * Math.sqrt(interestOf(second)) * (first.messages.length > 0 ? 1 : 0.3)
    return interest / (1 + (this.#counts.get(kind) ?? 0))
  }

  disturb(steps: readonly LongStep[]): GroupStep[] {
    const draws = this.#draws
    const active = steps.filter(({ isActive }) => isActive)
    const pairs = listPairs(steps)
    const replaced = new Map<LongStep, GroupStep[]>()
    for (let left = DISTURBANCES; left > 0; left--) {
      const free = pairs.filter(({ first, second }) => !replaced.has(first) && !replaced.has(second))
      const pair = pickWeighted(draws, free, (one) => this.#weigh(one))
      if (pair === undefined) break
      this.#counts.set(pair.kind, (this.#counts.get(pair.kind) ?? 0) + 1)
      const at = active.indexOf(pair.first)
      const wanted = active.slice(at, at + draws.between(2, MAX_OVERLAPPING - 1))
      const taken = wanted.filter((one) => !replaced.has(one))
      for (const one of taken) replaced.set(one, [])
      replaced.set(
        taken[0]!,
        this.#surround(
          taken,
          active.slice(0, at + taken.length).filter(({ isAsking }) => isAsking)
        )
      )
    }
    const delay = (one: LongStep): Wait[] =>
      one.hasWritten && draws.chance(DELAY_SHARE) ? [{ do: 'wait', ms: LONGEST_INTERVAL_MS }] : []
    return steps.flatMap((one) => replaced.get(one) ?? [...delay(one), one.step])
  }

  /** Returns a duplicate of a call, or the request of somebody else for the same thing. */
  #toRival(call: ClientCall): ClientCall {
    const draws = this.#draws
    const places = [...call.args.keys()].filter((at) => typeof call.args[at] === 'string')
    if (places.length < 2 || draws.chance(0.3)) return call
    const ids = places.filter((at) => TOKEN_NAME.test(call.method.parameters[at]?.name ?? ''))
    const at = draws.pick(ids.length > 0 && draws.chance(0.7) ? ids : places)
    return { ...call, args: call.args.with(at, `${call.args[at]}2`) }
  }

  /** @param asking the earlier reads from other objects. They are repeated to fill a cache, and to show what it holds afterwards. */
  #surround(taken: readonly LongStep[], asking: readonly LongStep[]): GroupStep[] {
    const draws = this.#draws
    const calls = taken.map(({ step }) => step as ClientCall)
    const again = (call: ClientCall): ClientCall => ({ ...call, issued: undefined, seed: 1 + draws.below(SEEDS) })
    const named = listKeys(calls[0]!)
    const countShared = (call: ClientCall): number => listKeys(call).filter((key) => named.includes(key)).length
    const read = asking
      .map(({ step }) => step as ClientCall)
      .sort((one, other) => countShared(one) - countShared(other))
      .at(-1)
    const { messages } = taken[0]!
    const isLost = messages.length > 0 && draws.chance(FAULT_SHARE)
    const skips = draws.below(isLost ? messages.length : Math.max(1, Math.min(messages.length, MAX_SKIPS)))
    // A late or lost message matters most to the cache of the object that it goes to.
    const receiver = messages[skips]?.to?.object
    const object = receiver?.service === read?.object.service ? receiver : undefined
    const reread = (share: number): ClientCall[] =>
      read !== undefined && draws.chance(share) ? [{ ...again(read), object: object ?? read.object }] : []
    const part = draws.pick(['calls', 'replies'] as const)
    const ending = [{ do: 'heal' } as const, ...reread(1), ...calls.filter(() => draws.chance(0.1)).map(again)]
    if (isLost) {
      const { from, to } = messages[skips]!
      const outage = draws.chance(0.3) ? [{ ...OUTAGE }] : []
      return [
        ...reread(0.7),
        { do: 'lose', part, from: from.object.peer, to: to!.object.peer },
        ...calls,
        ...outage,
        ...ending
      ]
    }
    const hasRival = draws.chance(RIVAL_SHARE)
    const isTogether = draws.chance(hasRival || messages.length === 0 ? 0.5 : 0.1)
    const overlapping = calls.toSpliced(1, 0, ...(hasRival ? [this.#toRival(again(calls[0]!))] : reread(0.5)))
    return [
      {
        do: 'overlap',
        part: isTogether ? 'start' : part,
        skips: isTogether ? 0 : skips,
        isOvertaken: draws.chance(0.6)
      },
      ...overlapping,
      ...ending
    ]
  }
}
