/**
 * An in-memory group of nodes for checking a replicated class. Each member has its own store and chain, and upgrades
 * independently. When a member calls the replicated class, the call is delivered to the other members, unless the sender or the
 * receiver is disconnected.
 */
import { CallError } from '../../errors.ts'
import type { Interface } from '../../upgrade/manifest.ts'
import type { Value } from '../../versions/author-api.ts'
import type { OutwardCall } from '../../versions/chain-interface.ts'
import { MEMBERS } from '../histories/steps.ts'
import { type CodeClock, MemoryNode, type MemorySurroundings } from './memory-stage.ts'
import { answerOfOther } from './other-classes.ts'
import { passed } from './plain-values.ts'
import type { CheckedCode, Member, Stage, Subject } from './stage.ts'

/** A simulated process, which has its own timers. */
export interface CodeProcess {
  run<Result>(code: () => Result): Result
  /** Cancels the process's timers, as if it had exited. */
  end(): void
}

export interface GroupClock extends CodeClock {
  spawn(): CodeProcess
  /** Fires all timers whose delay is at most `mostMs`, without advancing the clock. Resolves when the code is idle. */
  hurry(mostMs: number): Promise<void>
}

type GroupSurroundings = MemorySurroundings & { clock: GroupClock }

const GROUP = 'the-group-under-check'
/**
 * An upper bound on the retry delays of members. Retry timers fire without advancing the clock, so that the clock stays
 * synchronized with the model.
 */
const PAUSE_MS = 500
/** The number of attempts that members need to create their group, or to resume voting after a start. */
const JOIN_ATTEMPTS = 4
/**
 * The number of times that one call is retried without advancing the clock. After these retries, the clock advances until the
 * call times out.
 */
const CALL_ATTEMPTS = 20
const CALL_TIMEOUT_MS = 10_000

export const hasVotes = ({ methods }: Interface): boolean => Object.hasOwn(methods, 'replicaVote')

/** Whether the class is replicated in both versions. */
export const isReplicated = ({ old, new: next }: CheckedCode): boolean =>
  hasVotes(old.interface) && hasVotes(next.interface)

export class GroupStage implements Stage {
  readonly name = 'in a group'
  readonly #code: CheckedCode
  readonly #around: GroupSurroundings

  constructor(code: CheckedCode, around: GroupSurroundings) {
    this.#code = code
    this.#around = around
  }

  async open(): Promise<Subject> {
    const { clock } = this.#around
    clock.begin()
    const members: GroupNode[] = []
    for (let at = 0; at < MEMBERS; at++) members.push(new GroupNode(this.#code, this.#around, members))
    for (const member of members) await member.begin()
    await rejoin(clock)
    const [first] = members as [GroupNode]
    return {
      members,
      call: (version, method, args) => first.call(version, method, args),
      simulate: () => first.simulate(),
      upgrade: () => first.upgrade(),
      restart: () => first.restart(),
      elapse: (ms) => clock.elapse(ms),
      close: async () => {
        clock.release()
        for (const member of members) await member.close()
      }
    }
  }
}

async function rejoin(clock: GroupClock): Promise<void> {
  for (let attempt = 0; attempt < JOIN_ATTEMPTS; attempt++) await clock.hurry(PAUSE_MS)
}

/**
 * One member of the group. Each start, restart or upgrade runs in a new simulated process, so that the timers of the previous
 * process stop.
 */
class GroupNode implements Member {
  readonly #code: CheckedCode
  readonly #around: GroupSurroundings
  readonly #group: readonly GroupNode[]
  readonly #peer: string
  readonly #node: MemoryNode
  /** The current process, or undefined until the member has started. */
  #process: CodeProcess | undefined
  #isAway = false

  /**
   * @param group the shared member list. At this point it holds only the members created earlier, but it is complete by the
   * time `begin` is called.
   */
  constructor(code: CheckedCode, around: GroupSurroundings, group: readonly GroupNode[]) {
    this.#code = code
    this.#around = around
    this.#group = group
    this.#peer = `member-${group.length + 1}`
    const { defer, trace, openStandIn } = around
    this.#node = new MemoryNode([code], {
      defer,
      openStandIn,
      ...(trace === undefined ? {} : { trace: (text) => trace(`${this.#peer}: ${text}`) }),
      outside: {
        peer: this.#peer,
        group: GROUP,
        members: () => group.map((one) => ({ peer: one.#peer, self: one === this, reachable: this.#reaches(one) })),
        outward: (call) => this.#send(call)
      }
    })
  }

  begin(): Promise<void> {
    return this.#spawn().run(() => this.#node.begin())
  }

  async call(version: number, method: string, args: readonly Value[]): Promise<Value> {
    const { clock, isTicking } = this.#around
    if (isTicking === true) clock.tick()
    const answer = this.#process!.run(() => this.#node.call(version, method, args))
    let isAnswered = false
    const answered = () => {
      isAnswered = true
    }
    answer.then(answered, answered)
    await clock.hurry(0)
    for (let attempt = 0; !isAnswered && attempt < CALL_ATTEMPTS; attempt++) await clock.hurry(PAUSE_MS)
    for (let waitedMs = 0; !isAnswered && waitedMs < CALL_TIMEOUT_MS; waitedMs += PAUSE_MS) await clock.elapse(PAUSE_MS)
    return await answer
  }

  simulate(): Promise<void> {
    return this.#process!.run(() => this.#node.simulate())
  }

  async upgrade(): Promise<void> {
    await this.#spawn().run(() => this.#node.upgrade())
    await rejoin(this.#around.clock)
  }

  async restart(): Promise<void> {
    await this.#spawn().run(() => this.#node.restart())
    await rejoin(this.#around.clock)
  }

  async setAway(isAway: boolean): Promise<void> {
    this.#isAway = isAway
    if (!isAway) await rejoin(this.#around.clock)
  }

  close(): Promise<void> {
    return this.#node.close()
  }

  #spawn(): CodeProcess {
    this.#process?.end()
    this.#process = this.#around.clock.spawn()
    return this.#process
  }

  #reaches(other: GroupNode): boolean {
    return other === this || (other.#process !== undefined && !other.#isAway && !this.#isAway)
  }

  async #send(call: OutwardCall): Promise<Value> {
    const { old, new: next } = this.#code
    const sent = { ...call, args: passed(call.args) }
    if (call.class !== old.className && call.class !== next.className)
      return passed(answerOfOther(this.#around.others, sent))
    const { to } = call
    const callee = typeof to === 'object' && 'peer' in to ? this.#group.find((one) => one.#peer === to.peer) : this
    if (callee === undefined || !this.#reaches(callee))
      throw new CallError('Unavailable', `the check has disconnected ${(callee ?? this).#peer} from ${this.#peer}`)
    return passed(await callee.#process!.run(() => callee.#receive(sent, this.#peer)))
  }

  async #receive({ version: named, method, args, callId, held }: OutwardCall, peer: string): Promise<Value> {
    const { from, to } = this.#code
    // Treat a vote for a version older than `from` as a vote for `from`. The past simulation objects of those versions are not
    // part of this upgrade, and they would only forward the votes unchanged.
    const version = named < to ? from : to
    if (version > this.#node.highest) await this.#node.simulate()
    return await this.#node.answer({ version, method, args, callId, held, source: { peer, via: 'class' } })
  }
}
