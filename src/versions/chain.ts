/**
 * The chain of one object (SPEC V3 to V11). A chain has one link per served version: the past simulation objects, the current
 * object, and the future simulation objects. A call for version x goes to link x. Each link knows only its delegate, which is
 * the adjacent link in the direction of the current object.
 */

import { errorMessage } from '../error-codes.ts'
import { CallError, notExecuted } from '../errors.ts'
import type { CallSource, CallTarget, GroupMember, Value } from './author-api.ts'
import { nestedPosition, positionAt, precedes } from './call-order.ts'
import { type ChainCall, type ChainComponents, MAX_OUTWARD_TIMEOUT_MS, PROVIDED } from './chain-interface.ts'
import { findInexact, InexactValue } from './exact-values.ts'
import { type Caller, Execution } from './execution.ts'
import { GroupCommit } from './group-commit.ts'
import { type HookName, Link, type LinkInit, wouldBlock } from './link.ts'
import { CallContext, currentContext, newOperation, type Operation, runInContext } from './nested-calls.ts'
import type { LinkPorts } from './object-context.ts'
import { type Hold, ObjectLock } from './object-lock.ts'
import { checkPlacement } from './placement.ts'
import { CHAIN_SPACE, QuarantineMarks, simulationSpace, spaceOf, withWriteCheck } from './state-store.ts'
import { Waiters } from './waiters.ts'

/** The suggested retry delay after `Unavailable`. It is roughly the time that a node needs to fetch a small bundle or to upgrade. */
const RETRY_AFTER_MS = 500
/** After this time, a hook makes the health probes fail, so that the host reports it and restarts the object. */
const HOOK_LIMIT_MS = 60_000
/** The default timeout of an outgoing call. The timeout is also limited by the deadline of the incoming call that caused it. */
const OUTWARD_TIMEOUT_MS = 10_000

/** An operation that is in progress. */
interface RunningOperation {
  readonly operation: Operation
  /** Fails the operation for its caller. */
  readonly refuse: (error: Error) => void
  /** Whether the operation was admitted before or during the drain, and in the latter case, whether its caller holds a lock. */
  readonly admission: 'early' | 'late' | 'late with lock'
  /** The operation's index in `#operations`. */
  place: number
}

type Phase = 'new' | 'proving' | 'serving' | 'draining' | 'stopped'

/**
 * Dispatches calls to the links, and manages their lifecycle. All links share one lock and one store. A response is sent only
 * after the changes that the call made or saw are durable, unless the caller holds an object's lock.
 *
 * A chain accepts calls only after `start` and `serve`. It shuts down with `drain` or `cut`, followed by `stop`. A simulation
 * object that may have missed a change is quarantined, together with the links that depend on it, and the rest of the chain
 * keeps serving.
 */
export class Chain {
  readonly #components: ChainComponents
  readonly #lock = new ObjectLock()
  readonly #marks: QuarantineMarks
  readonly #commits: GroupCommit
  readonly #execution: Execution
  readonly #waiters: Waiters
  readonly #ports: LinkPorts<Link>
  readonly #ownProgram: CallSource
  #hasCalledProvided = false
  /** The links in ascending order of version. */
  #links: Link[] = []
  #phase: Phase = 'new'
  #failure: Error | null = null
  /**
   * The operations in progress. This is an array rather than a Map. A Map's discarded internal tables would still refer to
   * finished calls, so the young-generation garbage collector could not free those calls.
   */
  readonly #operations: RunningOperation[] = []
  /** Ends the drain. It is null unless a drain is waiting. */
  #idle: (() => void) | null = null
  /** The position at which the drain began. */
  #drainPosition = ''
  /** The links whose quarantine must be recorded when the current operation finishes, whether or not it succeeds. */
  #quarantined: Link[] = []
  /** The hook that is running under the lock, and that all calls therefore wait for. */
  #runningHook: { link: Link; name: HookName; since: number } | undefined
  readonly call = (call: ChainCall): Promise<Value> => toPromise(() => this.answer(call))

  constructor(components: ChainComponents, links: LinkInit[]) {
    this.#components = components
    const { store, peer, group, members, log, defer } = components
    this.#marks = new QuarantineMarks(store.space(CHAIN_SPACE))
    this.#commits = new GroupCommit({
      lock: this.#lock,
      store,
      defer,
      flush: () => this.#flush(),
      fatal: (error) => this.#fail(error)
    })
    this.#waiters = new Waiters({ ...components, lock: this.#lock, commits: this.#commits })
    this.#execution = new Execution({
      ...components,
      quarantine: (link, reason, error) => this.#quarantine(link, reason, error)
    })
    this.#ownProgram = Object.freeze({ peer, via: 'program' })
    this.#ports = {
      peer,
      group,
      members,
      hosts: (link, className) => this.#listHosts(link, className),
      log,
      wait: (link, check, options) => this.#waiters.wait(link, check, options),
      callSelf: (link, method, args) => this.#callSelf(link, method, args),
      callDelegate: (link, method, args) => toPromise(() => this.#callDelegate(link, method, args)),
      callOutward: (link, className, method, args, target) =>
        toPromise(() => this.#callOutward(link, className, findCalledVersion(link, className), method, args, target)),
      callProvided: (link, name, args) => toPromise(() => this.#callProvided(link, name, args))
    }
    this.#links = this.#assemble(links)
  }

  /**
   * Constructs and starts every link, beginning with the current object. If a future simulation object fails to start, the
   * object still starts.
   */
  async start(): Promise<void> {
    const current = this.#links.findIndex((link) => link.role === 'current')
    const order = [...this.#links.slice(0, current + 1).reverse(), ...this.#links.slice(current + 1)]
    await this.#setUp(async (operation) => {
      for (const link of order) {
        link.fault = this.#marks.quarantined(link.version)
        if (link.fault !== null) continue
        if (link.delegate?.fault != null)
          this.#quarantine(link, `it needs ${link.delegate.title}: ${link.delegate.fault}`)
        else if (link.role !== 'future') await this.#startLink(link, operation)
        else
          await this.#startLink(link, operation).catch((error) =>
            this.#quarantine(link, `it did not start: ${errorMessage(error)}`, error)
          )
      }
    })
    for (const link of this.#links.toReversed()) link.findRelease(this.#links)
    this.#phase = 'proving'
  }

  /** Called once the upgrade is committed. From then on the object accepts calls, and may call mutators of other objects. */
  serve(): void {
    this.#phase = 'serving'
    for (const link of this.#links) link.endDrain()
  }

  /**
   * Throws if the `health` method of any link throws, or if another hook hangs. It does not take the lock, so that a long-running mutator does not make
   * the object look unhealthy.
   */
  async health(): Promise<void> {
    if (this.#failure !== null) throw this.#failure
    // The stop of the whole object has a limit of its own, which an author may set higher.
    const hook = this.#phase === 'stopped' ? undefined : this.#runningHook
    if (hook !== undefined && this.#components.now() - hook.since > HOOK_LIMIT_MS)
      throw new Error(
        `${hook.link.title} hangs: its hook ${hook.name}() has not returned within ${HOOK_LIMIT_MS / 1000} s`
      )
    await this.#checkHealth(this.#links)
  }

  async #checkHealth(links: readonly Link[]): Promise<void> {
    for (const link of links) {
      if (link.fault !== null || !link.hasHook('health')) continue
      const frame = new CallContext(link, newOperation(), 'look', false, true)
      try {
        await runInContext(frame, () => link.instance!.health!())
      } catch (error) {
        throw new Error(`${link.title} is unhealthy: ${errorMessage(error)}`, { cause: error })
      }
    }
  }

  /** Adds a future simulation object to the top of the running chain. It holds the exclusive lock while doing so. */
  async add(init: LinkInit): Promise<void> {
    await this.#setUp(async (operation) => {
      const present = this.#links.find((link) => link.version === init.version)
      if (present !== undefined && present.fault === null) return
      const rest = this.#links.filter((link) => link !== present)
      const top = rest.at(-1)!
      if (init.role !== 'future' || init.version < top.version) {
        throw new Error(`${init.className}@${init.version} cannot be added on top of ${top.title}`)
      }
      const link = new Link(init, this.#space(init), top)
      const fault = this.#marks.quarantined(init.version) ?? top.fault
      if (fault !== null) throw unavailable(`${link.title} is not served here: ${fault}`)
      await this.#startLink(link, operation)
      this.#links = [...rest, link]
    })
  }

  /**
   * Removes simulation objects and their state. The versions may be the oldest past links, the newest future links, or links
   * that were not started but still have state. If the process crashes during the removal, any remaining state is quarantined
   * or no longer loaded.
   * @param erase deletes the files of one version
   */
  async remove(versions: readonly number[], erase: (version: number) => void): Promise<void> {
    const { store } = this.#components
    await this.#setUp(async (operation) => {
      const gone = this.#links.filter((link) => versions.includes(link.version) && link.role !== 'current')
      const rest = this.#links.filter((link) => !gone.includes(link))
      const orphan = rest.find((link) => link.delegate !== null && gone.includes(link.delegate))
      if (orphan !== undefined)
        throw new Error(`${orphan.title} depends on a version that is being removed; remove it as well`)
      this.#beginDrain(gone)
      for (const link of gone) await this.#stopLink(link, operation)
      this.#links = rest
      for (const link of rest) link.earlier = link.earlier.filter((one) => !versions.includes(one))
      // Calls that are waiting for the lock have already chosen their link. They must not run on a link that has been stopped.
      for (const link of gone) link.fault = 'it was removed'
      for (const link of rest) link.dependents = link.dependents.filter((one) => !gone.includes(one))
      const current = rest.find((link) => link.role === 'current')!.version
      for (const version of versions.filter((one) => one !== current)) {
        erase(version)
        const space = store.space(simulationSpace(version))
        for (const [key] of space.entries()) space.delete(key)
        this.#marks.forget(version)
      }
    })
  }

  /**
   * Gives the running object the number of a later version that has the same code (SPEC L27). The object keeps its instance, and
   * the older links keep calling it directly. The chain must have no future links.
   * @param pasts the links for the object's present version and those up to the later version, in ascending order
   * @param isTrial whether the links are only started and checked, after which everything is as it was
   */
  async renumber(
    next: Pick<LinkInit, 'version' | 'interface'>,
    pasts: readonly LinkInit[],
    isTrial: boolean
  ): Promise<void> {
    await this.#setUp(async (operation) => {
      const current = this.#links.at(-1)!
      if (current.role !== 'current')
        throw new Error(`${current.title} is a future adapter, so the object has to restart`)
      const before = current.interface
      const added: Link[] = []
      const start = async (): Promise<void> => {
        for (const init of pasts.toReversed()) {
          added.unshift(new Link(init, this.#space(init), added[0] ?? current))
          await this.#startLink(added[0]!, operation)
        }
        if (isTrial) await this.#checkHealth(added)
      }
      const discard = async (): Promise<void> => {
        for (const link of added) await this.#stopLink(link, operation)
        current.dependents = current.dependents.filter((one) => !added.includes(one))
        current.interface = before
      }
      current.interface = next.interface
      if (isTrial) return await this.#execution.undone(operation, () => start().finally(discard))
      await start()
      const own = added.find(({ version }) => version === current.version)
      current.renumber(next.version, own)
      this.#links = [...this.#links.slice(0, -1), ...added, current]
      for (const link of added.toReversed()) link.findRelease(this.#links)
    })
  }

  async #listHosts(link: Link, className: string): Promise<GroupMember[]> {
    const version = findCalledVersion(link, className)
    const { hosts, members, peer } = this.#components
    if (hosts !== undefined) return await hosts(className, version)
    return members().length > 0 ? members() : [{ peer, self: true, reachable: true }]
  }

  async #stopLink(link: Link, operation: Operation): Promise<void> {
    if (link.fault !== null) return
    try {
      await this.#runHook(link, 'stop', operation)
    } catch (error) {
      this.#components.log('stop failed', { link: link.title, error: errorMessage(error) })
      this.#components.threw?.(`${link.title}: stop`, error)
    }
  }

  /** Like `call`, but returns the result synchronously if the method is synchronous and there is no commit to wait for. */
  answer(call: ChainCall): Promise<Value> | Value {
    if (this.#phase !== 'serving' && !this.#isServedInDrain(call)) throw this.#refusal()
    const admitted = newOperation(call.callId, call.leftMs, call.method)
    admitted.position = call.position
    admitted.isFromRehearsal = call.isFromRehearsal
    admitted.ticket = call.ticket
    const enter = (operation: Operation): Promise<Value> | Value =>
      this.#enter(
        this.#findLink(call.version),
        call.method,
        call.args,
        { operation, held: call.held, origin: null, source: call.source ?? this.#ownProgram },
        call
      )
    return this.#track(admitted, enter, call.held)
  }

  /** Whether a call that has been admitted here, or by another object that is draining, may be waiting for this call (V19). */
  #isServedInDrain({ continues, position, held }: ChainCall): boolean {
    if (this.#phase !== 'draining') return false
    if (continues === true) return true
    if (position === undefined || this.#idle === null) return false
    // An object that calls nobody is part of no cycle, so its callers can wait until it serves again.
    const callsObjects = this.#links.some((link) => Object.keys(link.interface.calls).length > 0)
    if (!callsObjects && !this.#hasCalledProvided) return false
    return this.#operations.some(({ admission, operation }) => {
      const isEarlier = operation.position !== undefined && precedes(position, operation.position)
      // Such an operation makes only calls that hold a lock. If it let others in, the two kinds could take turns for ever.
      if (admission === 'late with lock') return held && isEarlier
      // The order does not show who is waiting for the lock that the caller holds.
      if (held || isEarlier) return true
      return admission === 'early' && precedes(position, this.#drainPosition)
    })
  }

  /** Stops accepting calls, except for those that the calls in progress may need. Resolves when all calls have finished. */
  drain(): Promise<void> {
    this.#phase = 'draining'
    this.#drainPosition = positionAt(this.#components.now())
    this.#beginDrain(this.#links)
    if (this.#operations.length === 0) return Promise.resolve()
    return new Promise((idle) => {
      this.#idle = idle
    })
  }

  /** Fires `context.draining` ahead of `drain`, and goes on accepting calls. Resolves when all waits have ended. */
  async announceDrain(): Promise<void> {
    this.#beginDrain(this.#links)
    await this.#waiters.settle()
  }

  /** Fires `context.draining` of the links, and ends their waits (V20). */
  #beginDrain(links: readonly Link[]): void {
    for (const link of links) link.beginDrain()
    this.#waiters.endDraining()
  }

  /**
   * Aborts the calls in progress and rolls back their writes. They fail with OutcomeUnknown, or with Unavailable if they had
   * not started executing. For calls that had already finished, `stop` commits the writes and sends the responses.
   * @returns the operations that were executing
   */
  cut(): Operation[] {
    this.#beginDrain(this.#links)
    const running = this.#operations.filter(({ operation }) => operation.stage !== 'ended')
    for (const { operation } of running) this.#rollBack(operation)
    this.#lock.close(() => this.#refusal())
    for (const { operation, refuse } of running) {
      refuse(
        operation.stage === 'waiting'
          ? this.#refusal()
          : new CallError('OutcomeUnknown', 'the object was stopped before the call finished')
      )
    }
    return running.map(({ operation }) => operation).filter(({ stage }) => stage === 'running')
  }

  /**
   * Commits the finished calls, stops all links from the newest version to the oldest, and commits again. Call it after `drain`
   * or `cut`.
   */
  async stop(): Promise<void> {
    const started = this.#phase !== 'new'
    this.#phase = 'stopped'
    this.#lock.close(() => this.#refusal())
    await this.#commits.finish()
    if (!started || this.#failure !== null) return
    const { store } = this.#components
    store.begin()
    for (const link of [...this.#links].reverse()) await this.#stopLink(link, { ...newOperation(), stage: 'running' })
    await this.#flush()
    store.commit()
  }

  /** Simulates a crash of the process. Nothing more is committed, and every caller gets an error. */
  crash(error: Error): void {
    this.#phase = 'stopped'
    this.#failure = error
    this.#lock.close(() => this.#refusal())
    this.#commits.abandon(error)
    for (const { operation, refuse } of this.#operations) {
      operation.cut = true
      refuse(operation.stage === 'waiting' ? this.#refusal() : error)
    }
    this.#beginDrain(this.#links)
  }

  // Links

  #assemble(inits: LinkInit[]): Link[] {
    const sorted = [...inits].sort((a, b) => a.version - b.version)
    const current = sorted.findIndex((init) => init.role === 'current')
    const sound = sorted.every((init, i) => init.role === (i < current ? 'past' : i === current ? 'current' : 'future'))
    if (current < 0 || !sound)
      throw new Error('a chain needs exactly one current link, with past links below it and future links above it')
    const links = new Map<number, Link>()
    const make = (i: number, delegate: number | null) =>
      links.set(i, new Link(sorted[i]!, this.#space(sorted[i]!), delegate === null ? null : links.get(delegate)!))
    make(current, null)
    for (let i = current - 1; i >= 0; i--) make(i, i + 1)
    for (let i = current + 1; i < sorted.length; i++) make(i, i - 1)
    return sorted.map((_, i) => links.get(i)!)
  }

  #space(init: LinkInit) {
    const space = this.#components.store.space(spaceOf(init.role, init.version))
    return withWriteCheck(space, (key) => this.#waiters.noteWrite(String(key), init.role === 'current'))
  }

  /**
   * Runs setup code under the exclusive lock, in a transaction that is durable when the promise resolves. `drain` and `cut`
   * treat it like a call.
   */
  async #setUp(code: (operation: Operation) => Promise<void>): Promise<void> {
    await this.#track(newOperation(), (operation) =>
      this.#withLock('exclusive', { operation, held: false }, () => {
        operation.stage = 'running'
        return code(operation)
      })
    )
  }

  async #startLink(link: Link, operation: Operation): Promise<void> {
    await this.#execution.undoable(operation, async () => {
      link.construct(this.#ports)
      if (link.intercepts.size > 0 && link.delegate?.emits === false)
        throw new Error(
          `${link.delegate.title} emits no effects, so ${link.title} could not intercept the calls that bypass ${link.delegate.title}`
        )
      await this.#runHook(link, 'start', operation)
      if (link.role === 'current' || this.#marks.isStarted(link.version)) return
      await this.#runHook(link, 'initial', operation)
      // The mark is in the same transaction as the writes of `initial`, so a crash cannot make those writes take effect twice.
      this.#marks.start(link.version)
    })
    link.delegate?.dependents.push(link)
    if (link.delegate?.draining.aborted === true) this.#beginDrain([link])
  }

  /** @param operation the operation in which the hook may set up its link's state */
  async #runHook(link: Link, name: HookName, operation?: Operation): Promise<void> {
    if (!link.hasHook(name)) return
    const run = (): Promise<void> | void => link.instance![name]!()
    this.#runningHook = { link, name, since: this.#components.now() }
    try {
      await (operation === undefined
        ? run()
        : runInContext(new CallContext(link, operation, 'set-up', true, true), run))
    } finally {
      this.#runningHook = undefined
    }
  }

  /** Stops serving a link and all links that depend on it. The caller must hold the lock. */
  #quarantine(link: Link, reason: string, error?: unknown): void {
    if (error !== undefined) this.#components.threw?.(`${link.title}: ${reason}`, error)
    link.fault = reason
    this.#quarantined.push(link)
    this.#beginDrain([link])
    for (const above of link.dependents) {
      if (above.fault === null) this.#quarantine(above, `it needs ${link.title}: ${reason}`)
    }
  }

  /**
   * Records the quarantines in the store. They are written outside the operation's savepoint but inside its transaction, so
   * they are kept if the call fails and are durable before the response is sent. A simulation object that never started on this
   * node has no state, so it is not marked and may be started again.
   */
  #markQuarantined(): void {
    for (const link of this.#quarantined.splice(0)) {
      const reason = link.fault!
      try {
        if (this.#marks.isStarted(link.version)) this.#marks.quarantine(link.version, reason)
      } catch (error) {
        // Without the mark, a restart would serve the simulation object again, so the whole transaction must fail.
        this.#commits.fail(error)
        return
      }
      this.#components.log('adapter is no longer served', { link: link.title, reason })
      this.#commits.pending?.then(
        () => this.#components.faulty(link.version, reason),
        () => undefined // A failed commit is reported by `fatal`.
      )
    }
  }

  #flush(): Promise<void> | undefined {
    const links = this.#links.filter((link) => link.fault === null && link.hasHook('flush'))
    if (links.length === 0) return undefined
    return (async () => {
      for (const link of links) await this.#runHook(link, 'flush')
    })()
  }

  #fail(error: Error): void {
    this.#failure = error
    this.#phase = 'stopped'
    this.#lock.close(() => this.#refusal())
    this.#components.fatal(error)
  }

  // Dispatch

  /** Returns the link for a version. That is the newest link at or below the version, because not every upgrade changes the class. */
  #findLink(version: number): Link {
    const lowest = this.#links[0]!
    const highest = this.#links.at(-1)!
    if (version > highest.version) {
      throw unavailable(`version ${version} is not served here yet; the newest is ${highest.title}`)
    }
    const link = this.#links.findLast((one) => one.oldest <= version)
    if (link !== undefined) return link
    const oldest = `${lowest.className}@${lowest.oldest}`
    throw new CallError('Retired', `version ${version} is retired; the oldest version served is ${oldest}`)
  }

  #track<T>(operation: Operation, code: (operation: Operation) => Promise<T> | T, held = false): Promise<T> | T {
    const answer = code(operation)
    // The operation finished synchronously, so `cut` and `drain` do not need to track it.
    if (!(answer instanceof Promise)) return answer
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const late = held ? 'late with lock' : 'late'
    const admission = this.#phase === 'draining' ? late : 'early'
    if (admission === 'early') this.#ensurePosition(operation)
    const running: RunningOperation = { operation, refuse: reject, admission, place: this.#operations.length }
    this.#operations.push(running)
    const end = () => {
      // Remove the operation by moving the last element into its slot.
      const last = this.#operations.pop()!
      if (last !== running) this.#operations[running.place] = last
      last.place = running.place
      if (this.#operations.length > 0) return
      this.#idle?.()
      this.#idle = null
    }
    answer.then(
      (value) => {
        end()
        resolve(value)
      },
      (error) => {
        end()
        reject(error)
      }
    )
    return promise
  }

  #ensurePosition(operation: Operation): string {
    operation.position ??= positionAt(this.#components.now())
    return operation.position
  }

  /** Executes a method for a caller that does not hold the lock. */
  #enter(
    called: Link,
    method: string,
    args: Value[],
    caller: Caller,
    { ticket, simulates, version = called.version }: Partial<ChainCall> = {}
  ): Promise<Value> | Value {
    const link = called.servingFor(method)
    // The serving link may have more methods than the called version, so check that the called version declares the method too.
    if (link !== called || version < called.version) called.declared(method, version)
    const { kind, concurrent } = link.declared(method)
    if (!concurrent && caller.held) throw wouldBlock(link.title, method)
    const hold = concurrent ? null : kind === 'mutator' ? 'exclusive' : 'shared'
    return this.#withLock(hold, caller, () => {
      if (link.fault !== null) throw unavailable(`${link.title} is not served here: ${link.fault}`)
      if (ticket !== undefined) {
        if (ticket.cancelled) throw notExecuted('Cancelled', 'the caller cancelled the call before it was executed')
        ticket.begin?.()
      }
      // Check the deadline here, because a busy process may read a call after it has timed out, and reads its cancellation even
      // later.
      if (caller.operation.stage === 'waiting' && caller.operation.leftMs() <= 0)
        throw notExecuted('DeadlineExceeded', 'the call timed out before it was executed')
      const checked = () =>
        simulates !== undefined && checkPlacement(this.#links, called.versionFor(version), simulates)
      checked()
      const isOutermost = caller.operation.stage === 'waiting'
      caller.operation.stage = 'running'
      const answer = this.#execution.run(link, method, args, caller, hold !== null)
      // If an observer ran without the lock, check it again, because the chain may have changed in the meantime. An observer
      // changes nothing, so the call can still be rejected safely.
      if (hold !== null || kind !== 'observer' || !(answer instanceof Promise)) return answer
      return answer.then(
        (value) => {
          checked()
          return value
        },
        (error) => {
          // For the same reason, its caller may try again if there was no room for its wait.
          throw (isOutermost ? caller.operation.overload : undefined) ?? error
        }
      )
    })
  }

  /**
   * Acquires the lock, runs the code, and waits until everything that it changed or read is durable. A synchronous observer
   * that does not have to wait returns its result without a promise.
   */
  #withLock<T>(
    hold: Hold | null,
    caller: Pick<Caller, 'operation' | 'held'>,
    code: () => Promise<T> | T
  ): Promise<T> | T {
    const { operation, held } = caller
    const outermost = operation.stage === 'waiting'
    const acquired = hold === null ? undefined : this.#lock.acquire(hold)
    if (hold === 'exclusive' || acquired !== undefined) return this.#withLockAsync(hold, caller, code, acquired)
    let answer: Promise<T> | T
    try {
      answer = code()
    } catch (error) {
      answer = Promise.reject(error)
    }
    if (answer instanceof Promise || (this.#commits.pending !== undefined && !held))
      return this.#withLockAsync(hold, caller, () => answer, undefined, outermost)
    if (outermost) operation.stage = 'ended'
    if (hold !== null) this.#lock.release(hold)
    return answer
  }

  async #withLockAsync<T>(
    hold: Hold | null,
    { operation, held }: Pick<Caller, 'operation' | 'held'>,
    code: () => Promise<T> | T,
    acquired: Promise<void> | undefined,
    outermost = operation.stage === 'waiting'
  ): Promise<T> {
    if (acquired !== undefined) await acquired
    let pending: Promise<void> | undefined
    try {
      if (operation.cut) throw notExecuted('Cancelled', 'the object was stopped before the call was executed')
      if (hold === 'exclusive') this.#commits.join()
      return await code()
    } finally {
      if (hold === 'exclusive') this.#markQuarantined()
      if (outermost) operation.stage = 'ended'
      pending = this.#commits.pending
      if (hold !== null) this.#lock.release(hold)
      // Wait until the changes that this call made or saw are durable. A caller that holds an object's lock must not wait,
      // because the commit may be waiting for that caller.
      if (pending !== undefined && !held) await pending
    }
  }

  // Calls made by a link's code

  async #callSelf(link: Link, method: string, args: Value[]): Promise<Value> {
    const frame = currentContext()
    if (frame !== undefined) {
      return this.#enter(link, method, args, { operation: frame.operation, held: frame.held, origin: null })
    }
    if (this.#phase !== 'serving') throw this.#refusal()
    return this.#track(newOperation(), (operation) =>
      this.#enter(link, method, args, { operation, held: false, origin: null })
    )
  }

  #callDelegate(link: Link, method: string, args: Value[]): Promise<Value> | Value {
    const frame = currentContext()
    const delegate = link.delegate!.servingFor(method)
    if (frame === undefined || frame.link !== link) {
      throw new Error(`${link.title} may call its delegate only while one of its own methods runs`)
    }
    const { kind, concurrent } = delegate.declared(method)
    frame.hasDelegated = true
    const caller: Caller = { operation: frame.operation, held: frame.held, origin: link, source: frame.source }
    if (concurrent) return this.#execution.run(delegate, method, args, caller, false)
    if (!frame.holds) return this.#enter(delegate, method, args, caller)
    if (kind === 'mutator' && frame.permission !== 'change') {
      throw new Error(`${delegate.title}.${method} is a mutator; only a mutator of ${link.title} may call it`)
    }
    return frame.inOrder(() => this.#execution.run(delegate, method, args, caller, true))
  }

  /** The program may not have provided the function yet, so the call may take as long as the enclosing call. */
  #callProvided(link: Link, name: string, args: Value[]): Promise<Value> {
    const found = findInexact(args)
    if (found !== undefined) throw new InexactValue('ApplicationError', `the arguments of ${PROVIDED}.${name}`, found)
    this.#hasCalledProvided = true
    const hasDeadline = Number.isFinite(currentContext()?.operation.leftMs())
    const timeoutMs = hasDeadline ? MAX_OUTWARD_TIMEOUT_MS : OUTWARD_TIMEOUT_MS
    return this.#callOutward(link, PROVIDED, link.version, name, args, { timeoutMs })
  }

  async #callOutward(
    link: Link,
    className: string,
    version: number,
    method: string,
    args: Value[],
    target: CallTarget
  ): Promise<Value> {
    const frame = currentContext()
    // Data that the code has read must be durable before it is sent to another node. However, code that holds a lock cannot
    // wait for the commit.
    if (frame?.held !== true) await this.#commits.pending
    const { signal } = target
    if (signal?.aborted) throw notExecuted('Cancelled', 'the caller cancelled the call before it was sent')
    const operation = frame?.operation
    const timeoutMs = Math.min(target.timeoutMs ?? OUTWARD_TIMEOUT_MS, operation?.leftMs() ?? Number.POSITIVE_INFINITY)
    if (timeoutMs <= 0)
      throw notExecuted('DeadlineExceeded', 'the enclosing call has timed out, so this call was not sent')
    if (operation !== undefined) operation.outward += 1
    const derived =
      operation?.callId === undefined ? this.#components.newCallId() : `${operation.callId}.${operation.outward}`
    const answer = this.#components.outward({
      class: className,
      version,
      method,
      args,
      to: readTarget(target),
      callId: target.id ?? derived,
      held: frame?.held ?? false,
      position: operation && nestedPosition(this.#ensurePosition(operation), operation.outward),
      timeoutMs,
      ...(operation?.isFromRehearsal && { isFromRehearsal: true }),
      shippedBy: link.shippedBy,
      observersOnly: this.#phase === 'new' || this.#phase === 'proving'
    })
    return signal === undefined ? answer : abortable(answer, signal)
  }

  #refusal(): CallError {
    if (this.#phase === 'new' || this.#phase === 'proving') return unavailable('the object is not serving calls yet')
    return unavailable(
      this.#failure === null ? 'the object is stopping' : `the object failed: ${this.#failure.message}`
    )
  }

  #rollBack(operation: Operation): void {
    operation.cut = true
    for (; operation.depth > 0; operation.depth -= 1) this.#components.store.rollback()
  }
}

function unavailable(message: string): CallError {
  return new CallError('Unavailable', message, { retryAfterMs: RETRY_AFTER_MS })
}

/** Runs a function and returns its result or exception as a promise. */
function toPromise(call: () => Promise<Value> | Value): Promise<Value> {
  try {
    return Promise.resolve(call())
  } catch (error) {
    return Promise.reject(error)
  }
}

function abortable(answer: Promise<Value>, signal: AbortSignal): Promise<Value> {
  return new Promise((resolve, reject) => {
    const abort = () =>
      reject(
        new CallError('Cancelled', 'the caller cancelled the call while it was running; it may have been executed')
      )
    signal.addEventListener('abort', abort, { once: true })
    answer.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}

/** For a call without a target, the stored bundles of programs pass their whole request, in which they have filled in `any`. */
const readTarget = (target: CallTarget): CallTarget['to'] =>
  target.to === 'any' && 'class' in target ? undefined : (target.to ?? undefined)

function findCalledVersion(link: Link, className: string): number {
  if (Object.hasOwn(link.interface.calls, className)) return link.interface.calls[className]!
  throw new Error(
    `${link.title} does not declare that it calls ${className}; add that class and its version to "static calls"`
  )
}
