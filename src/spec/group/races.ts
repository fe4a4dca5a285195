/**
 * Generates the histories in which clients write while a background message is held (SPEC Q44). In all other histories a message is
 * delivered or fails at once, so code that reads its state, awaits another peer and then writes never meets a change.
 */
import type { Generator } from '../../prng.ts'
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

/** A call that has changed the state, with the writes of its script that lead to it and that follow it. */
interface Write extends ScriptedCall {
  readonly script: Script
  readonly before: readonly ClientCall[]
  readonly after: readonly ClientCall[]
}

/** The number of calls of its own script that may follow the first one. */
const MAX_LATER = 3
const MAX_SKIPS = 4

const sendsFrom = ({ traffic }: Write, sender: Placed): PeerCall[] =>
  traffic.filter((one) => isRemote(one) && one.from.object === sender)

const queues = ({ background }: Write): boolean => background.some(isRemote)

export class RaceGenerator {
  readonly #setup: GroupSetup
  readonly #draws: Generator
  readonly #explorer: Explorer
  readonly #writes: readonly Write[]

  constructor(setup: GroupSetup, draws: Generator, explorer: Explorer, scripts: readonly Script[]) {
    this.#setup = setup
    this.#draws = draws
    this.#explorer = explorer
    this.#writes = scripts.flatMap((script) => {
      const writes = explorer.listUnforged(script).filter(({ hasEffect }) => hasEffect)
      const calls = writes.map(({ call }) => call)
      return writes.map((one, at) => ({ ...one, script, before: calls.slice(0, at), after: calls.slice(at + 1) }))
    })
  }

  /**
   * @param isOvertaken whether the messages of the later calls may arrive before the held one
   * @returns undefined if no write causes a message
   */
  next(isOvertaken = false): GroupHistory | undefined {
    const draws = this.#draws
    const queuing = this.#writes.filter(queues)
    // A method may also start a message without awaiting it, which a script cannot tell from one that it awaits.
    const isQueued = queuing.length > 0 && draws.chance(0.9)
    const first = this.#pick(isQueued ? queuing : this.#writes.filter(({ traffic }) => traffic.some(isRemote)))
    if (first === undefined) return undefined
    const from = draws.pick((isQueued ? first.background : first.traffic).filter(isRemote)).from.object
    const skips = draws.chance(0.7) ? 0 : draws.below(Math.min(sendsFrom(first, from).length, MAX_SKIPS))
    const hold: Hold = { do: 'hold', part: draws.chance(0.5) ? 'calls' : 'replies', from, skips, isOvertaken }
    const { second, calls } = this.#pickRivals(first, from)
    const earlier = new Set([...first.before, ...second.before.filter((one) => one !== first.call)])
    // A call with the seed of an earlier one would have its id.
    const rivals = calls
      .filter((call) => !this.#explorer.isCalledByCode(call))
      .map((call) => (earlier.has(call) || call === first.call ? { ...call, seed: 1 + draws.below(SEEDS) } : call))
    const moves = listMoves(this.#setup, 'new').filter(({ object }) => draws.chance(object === from ? 0.9 : 0.5))
    const reads = new Set([...first.script.reads, ...second.script.reads])
    return {
      uniform: first.script.phase,
      steps: [...moves, ...earlier, hold, first.call, ...rivals],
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

  /** Picks a behaviour first, so that a rare one is tried as often as a common one. */
  #pick(writes: readonly Write[]): Write | undefined {
    const alike = [...Map.groupBy(writes, ({ script, behaviour }) => `${script.phase} ${behaviour}`).values()]
    return alike.length === 0 ? undefined : this.#draws.pick(this.#draws.pick(alike))
  }

  /** Picks the calls that are made while the message is held. `second` is the write whose earlier calls they need. */
  #pickRivals(first: Write, sender: Placed): { second: Write; calls: readonly ClientCall[] } {
    const draws = this.#draws
    // The calls of the same script concern the same entries, such as the one that the sender has read.
    if (first.after.length > 0 && draws.chance(0.2))
      return { second: first, calls: first.after.slice(0, draws.between(1, MAX_LATER)) }
    const isOwnScript = draws.chance(0.25)
    const rivals = this.#writes.filter((one) => {
      if (isOwnScript) return one.script === first.script && (one === first || one.call.object === sender)
      const isAlike = one.script.phase === first.script.phase && queues(one) === queues(first)
      return isAlike && sendsFrom(one, sender).length > 0
    })
    const second = this.#pick(rivals)!
    return { second, calls: [second.call] }
  }
}
