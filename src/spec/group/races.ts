/**
 * Generates the histories in which clients write while a message is held (SPEC Q44, Q50). In all other histories a message is
 * delivered or fails at once, so code that reads its state, awaits another peer and then writes never meets a change.
 */
import type { Generator } from '../../prng.ts'
import { listLeaves } from '../invisibility/value-types.ts'
import { withClientsOf } from './cross-reads.ts'
import {
  type ClientCall,
  type GroupHistory,
  type GroupSetup,
  type Hold,
  isKnownToOld,
  isRemote,
  listClientCalls,
  listMoves,
  type PeerCall,
  type Placed
} from './group-histories.ts'
import { type Explorer, type Script, type ScriptedCall, SEEDS } from './scripts.ts'

/** A call that has changed the state, with the writes of its script that lead to it. */
interface Write extends ScriptedCall {
  readonly script: Script
  readonly before: readonly ClientCall[]
}

/** The second write is made while a message of the first one is held. */
interface Race {
  readonly first: Write
  readonly second: Write
  readonly sender: Placed
}

/** The share of the races whose second call concerns the entry that is being sent, such as the cancellation of a pending order. */
const RELATED_SHARE = 0.45
const MAX_SKIPS = 4

const queues = ({ background }: Write): boolean => background.some(isRemote)

const sendsFrom = ({ traffic }: Write, sender: Placed): PeerCall[] =>
  traffic.filter((one) => isRemote(one) && one.from.object === sender)

/** A method may also start a message without awaiting it, which a script cannot tell from one that it awaits. */
const listMessages = (write: Write): PeerCall[] => (queues(write) ? write.background : write.traffic).filter(isRemote)

function isRelated(first: Write, { call }: Write): boolean {
  const named = listLeaves([first.call.args, ...listMessages(first).map(({ args }) => args)])
  return listLeaves(call.args).some((leaf) => typeof leaf === 'string' && named.includes(leaf))
}

export class RaceGenerator {
  readonly #setup: GroupSetup
  readonly #draws: Generator
  readonly #explorer: Explorer
  readonly #senders: readonly Write[]
  readonly #related: readonly Omit<Race, 'sender'>[]

  constructor(setup: GroupSetup, draws: Generator, explorer: Explorer, scripts: readonly Script[]) {
    this.#setup = setup
    this.#draws = draws
    this.#explorer = explorer
    const byScript = scripts.map((script) => {
      const writes = explorer.listUnforged(script).filter(({ hasEffect }) => hasEffect)
      return writes.map((one, at) => ({ ...one, script, before: writes.slice(0, at).map(({ call }) => call) }))
    })
    const sends = (one: Write): boolean => listMessages(one).length > 0
    this.#senders = byScript.flat().filter(sends)
    this.#related = byScript.flatMap((writes) =>
      writes.flatMap((first, at) => {
        const later = sends(first) ? writes.slice(at + 1) : []
        return later
          .filter((one) => isRelated(first, one) && !explorer.isCalledByCode(one.call))
          .map((second) => ({ first, second }))
      })
    )
  }

  /** @returns undefined if no write causes a message */
  next(): GroupHistory | undefined {
    const draws = this.#draws
    if (this.#senders.length === 0) return undefined
    const isRelatedRace = this.#related.length > 0 && draws.chance(RELATED_SHARE)
    const { first, second, sender } = isRelatedRace ? this.#pickRelated() : this.#pickSenders()
    const skips = draws.chance(0.7) ? 0 : draws.below(Math.min(sendsFrom(first, sender).length, MAX_SKIPS))
    const hold: Hold = { do: 'hold', part: draws.chance(0.5) ? 'calls' : 'replies', from: sender, skips }
    return this.#compose({ first, second, sender }, hold)
  }

  #compose({ first, second, sender }: Race, hold: Hold): GroupHistory {
    const draws = this.#draws
    const earlier = new Set([...first.before, ...second.before.filter((one) => one !== first.call)])
    // A call with the seed of an earlier one would have its id.
    const isRepeated = earlier.has(second.call) || second.call === first.call
    const rival = isRepeated ? { ...second.call, seed: 1 + draws.below(SEEDS) } : second.call
    const moves = listMoves(this.#setup, 'new').filter(({ object }) => draws.chance(object === sender ? 0.9 : 0.5))
    const reads = new Set([...first.script.reads, ...second.script.reads])
    return {
      uniform: first.script.phase,
      steps: [...moves, ...earlier, hold, first.call, rival],
      last: 'new',
      reads: [...reads].filter((one) => !this.#explorer.isDetail(one))
    }
  }

  /** The laws blame only the mixed run, so a race in the new code shows only if the uniform run has the previous version. */
  nextToCompare(): GroupHistory | undefined {
    const history = this.next()
    if (history === undefined || listClientCalls(history).some(({ object }) => object.service.isAdded)) return history
    return { ...withClientsOf('old', history), reads: history.reads.filter(isKnownToOld) }
  }

  /** Picks a kind first, so that a rare behaviour is tried as often as a common one. Messages that are known to be queued come first. */
  #pick<Item>(items: readonly Item[], writeOf: (item: Item) => Write, kindOf = (_: Item) => ''): Item {
    const draws = this.#draws
    const queuing = items.filter((one) => queues(writeOf(one)))
    const pool = queuing.length > 0 && draws.chance(0.9) ? queuing : items
    const kinds = Map.groupBy(pool, (one) => `${writeOf(one).behaviour} ${kindOf(one)}`)
    return draws.pick(draws.pick([...kinds.values()]))
  }

  #pickRelated(): Race {
    const pair = this.#pick(
      this.#related,
      ({ first }) => first,
      ({ second }) => second.call.method.name
    )
    return { ...pair, sender: this.#draws.pick(listMessages(pair.first)).from.object }
  }

  /** Picks two writes, from any scripts, that make the same object send. */
  #pickSenders(): Race {
    const first = this.#pick(this.#senders, (one) => one)
    const sender = this.#draws.pick(listMessages(first)).from.object
    const rivals = this.#senders.filter(
      (one) => one.script.phase === first.script.phase && sendsFrom(one, sender).length > 0
    )
    return { first, second: this.#pick(rivals, (one) => one), sender }
  }
}
