/**
 * A host for tests that runs hosted code inside the test's own process, which takes less time than starting processes. Code that hangs
 * also stops the test, and a kill only drops the object, whose code may continue to run. It does not read the description of an
 * application, so a test of a feature that only the description has, such as `smokeTest`, needs real processes.
 */
import type { Socket } from 'node:net'
import type { Encoded } from '../../node/base/encoding/encoded-value.ts'
import { oversize } from '../../node/base/encoding/frames.ts'
import { makeDurableDirectory } from '../../node/base/files/state-files.ts'
import {
  type Awaited,
  checkAwaited,
  countdown,
  interruption,
  onDeadline,
  within
} from '../../node/peer/process-protocol/deadlines.ts'
import type {
  CallerSideOutward,
  CallerSidePlan,
  CallerSideProcess,
  Host,
  HostCall,
  LinkPlan,
  ObjectPlan,
  ObjectProcess,
  Outward,
  Started,
  TransformPlan,
  TransformProcess
} from '../../node/peer/process-protocol/host.ts'
import { asCallError, encoded } from '../../node/peer/process-protocol/ipc.ts'
import { HOST_DEFAULTS, type HostOptions } from '../../node/peer/processes/options.ts'
import {
  importDefault,
  makeCallerSideLinks,
  ObjectRuntime,
  runSchedule
} from '../../node/peer/runtime/object-runtime.ts'
import { Transform } from '../../node/peer/runtime/transform.ts'
import { applicationOf, rollbackTo } from '../../node/platform/applications/sandbox/application.ts'
import { APPLICATION_STEPS } from '../../node/platform/applications/sandbox/application-steps.ts'
import { PEER_RUNTIME } from '../../node/platform/applications/sandbox/runtime-offer.ts'
import { CallError } from '../../src/errors.ts'
import type { ScheduleFacts, ScheduleResult } from '../../src/schedule/custom-api.ts'
import { exactDuration } from '../../src/schedule/duration.ts'
import type { Value } from '../../src/versions/author-api.ts'

export type InlineHostOptions = Omit<HostOptions, 'directory' | 'compiledDirectory' | 'sandbox' | 'codeDirectories'>
type Settings = typeof HOST_DEFAULTS

export class InlineHost implements Host {
  readonly #settings: Settings
  readonly #running = new Set<InlineObject>()

  constructor(options: InlineHostOptions = {}) {
    this.#settings = { ...HOST_DEFAULTS, ...options }
    Object.assign(globalThis, { [PEER_RUNTIME]: { applicationOf, rollbackTo } })
  }

  async warm(plan: ObjectPlan, outward: Outward): Promise<ObjectProcess> {
    await makeDurableDirectory(plan.attemptDirectory)
    const object = await InlineObject.warm(plan, outward, this.#settings)
    this.#running.add(object)
    void object.ended.then(() => this.#running.delete(object))
    return object
  }

  async warmTransform(plan: TransformPlan, log: Outward['log'] = () => undefined): Promise<TransformProcess> {
    let report: (fraction: number) => void = () => undefined
    const killed = Promise.withResolvers<never>()
    // `run` reports the rejection if it is under way.
    killed.promise.catch(() => undefined)
    const transform = await Transform.warm(plan, {
      log,
      applications: APPLICATION_STEPS,
      progress: (fraction) => report(fraction)
    })
    return {
      get outcome() {
        return transform.outcome
      },
      copyAhead: () => Promise.race([transform.copyAhead(this.#settings.reserveBytes), killed.promise]),
      run: (progress) => {
        report = progress
        return Promise.race([transform.run(this.#settings.reserveBytes).then(() => undefined), killed.promise])
      },
      kill: async () => killed.reject(new Error('the daemon ended the transform'))
    }
  }

  async warmCallerSide(plan: CallerSidePlan, outward: CallerSideOutward): Promise<CallerSideProcess> {
    const { maxFrameBytes } = this.#settings
    const links = await makeCallerSideLinks(plan, {
      delegate: async (call) => {
        const answer = await outward.delegate({ ...call, args: passed(call.args, maxFrameBytes) })
        return answer.value
      },
      log: (message, fields) => outward.log(message, fields)
    })
    const { promise: ended, resolve: end } = Promise.withResolvers<string>()
    let over = false
    return {
      ended,
      call: async (visit) => {
        checkAwaited(visit)
        if (over) throw new CallError('Unavailable', "the adapter's process ended", { retryAfterMs: 500 })
        const { run, method, callId, held, timeoutMs } = visit
        const args = bounded(visit.args, maxFrameBytes).value as Value[]
        const answer = links.call({
          run,
          method,
          args,
          callId,
          held,
          via: visit.source?.via,
          leftMs: countdown(timeoutMs)
        })
        const gone = ended.then((reason) => {
          throw new CallError('OutcomeUnknown', `the adapter's process ended during the call: ${reason}`)
        })
        // After the race this rejection has no other handler.
        gone.catch(() => undefined)
        return untilDeadline(visit, Promise.race([answer.then((value) => passed(value, maxFrameBytes)), gone]))
      },
      kill: async () => {
        over = true
        end('the peer terminated it')
      }
    }
  }

  ask(module: string, facts: ScheduleFacts): Promise<ScheduleResult> {
    const { askTimeoutMs } = this.#settings
    return within(
      runSchedule(module, facts),
      askTimeoutMs,
      () => new Error(`no response within ${exactDuration(askTimeoutMs)}`)
    )
  }

  async probe(module: string): Promise<void> {
    await importDefault(module)
  }

  async endSurvivors(): Promise<number> {
    return 0
  }

  async close(): Promise<void> {
    await Promise.all([...this.#running].map((object) => object.kill()))
  }
}

/** Keeps every runtime alive. Some were dropped with open files, and Node exits if it garbage-collects a file handle. */
const everStarted: ObjectRuntime[] = []

class InlineObject implements ObjectProcess {
  readonly ended: Promise<string>
  readonly #settings: Settings
  readonly #runtime: ObjectRuntime
  readonly #end: (reason: string) => void
  #serving = false
  #over = false

  static async warm(plan: ObjectPlan, outward: Outward, settings: Settings): Promise<InlineObject> {
    let fatal: (error: Error) => void = () => undefined
    const gone = new AbortController()
    const runtime = await ObjectRuntime.warm(plan, {
      applications: APPLICATION_STEPS,
      call: async (call) => {
        const args = passed(call.args, settings.maxFrameBytes)
        return (await outward.call({ ...call, args, signal: gone.signal })).value
      },
      members: () => outward.members(),
      hosts: async (className, version) => outward.hosts?.(className, version) ?? [],
      log: (message, fields) => outward.log(message, fields),
      faulty: (version, reason) => outward.faulty?.(version, reason),
      fatal: (error) => fatal(error)
    })
    everStarted.push(runtime)
    const object = new InlineObject(runtime, settings)
    fatal = (error) => object.#crash(error.message)
    void object.ended.then(() => gone.abort())
    return object
  }

  private constructor(runtime: ObjectRuntime, settings: Settings) {
    this.#runtime = runtime
    this.#settings = settings
    const { promise, resolve } = Promise.withResolvers<string>()
    this.ended = promise
    this.#end = resolve
  }

  start(): Promise<Started> {
    return this.#bounded('start', this.#settings.startTimeoutMs, this.#runtime.start())
  }

  health(): Promise<void> {
    return this.#bounded('health', this.#settings.healthTimeoutMs, this.#runtime.health())
  }

  serve(): void {
    this.#serving = true
    this.#runtime.serve()
  }

  get acceptsConnections(): boolean {
    return this.#runtime.acceptsConnections
  }

  get failureStatuses() {
    return this.#runtime.failureStatuses
  }

  get healthPath() {
    return this.#runtime.healthPath
  }

  connect(version: number): Promise<Socket> {
    return this.#runtime.connect(version)
  }

  async call(call: HostCall): Promise<Encoded> {
    const {
      version,
      method,
      callId,
      held,
      timeoutMs,
      simulates,
      position,
      isFromRehearsal = false,
      continues = false
    } = call
    if (!this.#serving && !continues && position === undefined)
      throw new CallError('Unavailable', 'the object is not serving right now', { retryAfterMs: 500 })
    checkAwaited(call)
    const ticket = { cancelled: false }
    const { maxFrameBytes } = this.#settings
    const args = bounded(call.args, maxFrameBytes).value as Value[]
    const mark = simulates === undefined ? {} : { simulates }
    const made = {
      version,
      method,
      args,
      callId,
      isFromRehearsal,
      source: call.source,
      held,
      ticket,
      continues,
      position,
      leftMs: countdown(timeoutMs),
      ...mark
    }
    const answer = async () => passed(await this.#runtime.call(made), maxFrameBytes, method)
    return untilDeadline(call, answer(), () => {
      ticket.cancelled = true
    })
  }

  async simulate(link: LinkPlan): Promise<void> {
    await this.#bounded('simulate', this.#settings.startTimeoutMs, this.#runtime.simulate(link))
  }

  async remove(versions: number[]): Promise<void> {
    await this.#bounded('remove', this.#settings.startTimeoutMs, this.#runtime.remove(versions))
  }

  async stop(boundMs: number): Promise<{ cut: number }> {
    this.#serving = false
    if (this.#over) return { cut: 0 }
    this.#over = true
    const stopped = await this.#runtime.stop(boundMs)
    this.#end('the peer stopped it')
    return stopped
  }

  async kill(reason = 'the peer terminated it'): Promise<void> {
    this.#crash(reason)
  }

  #crash(reason: string): void {
    this.#serving = false
    if (this.#over) return
    this.#over = true
    this.#runtime.crash(new CallError('OutcomeUnknown', `the object ended during the call: ${reason}`))
    this.#end(reason)
  }

  #bounded<T>(what: string, timeoutMs: number, work: Promise<T>): Promise<T> {
    return within(work, timeoutMs, () => new Error(`no response to ${what} within ${exactDuration(timeoutMs)}`))
  }
}

/** Copies a value as a pipe would, with the same limit on its size, so that caller and object share no data. */
const passed = (value: Value, maxFrameBytes: number, method?: string): Encoded =>
  bounded(encoded(value, method), maxFrameBytes)

function bounded(value: Encoded, maxFrameBytes: number): Encoded {
  const { byteLength } = value.bytes
  if (byteLength > maxFrameBytes) throw asCallError(oversize(byteLength, maxFrameBytes))
  return value
}

/** Returns the response, or calls `cancel` and fails when the call reaches its deadline or is cancelled. */
function untilDeadline(call: Awaited, answer: Promise<Encoded>, cancel = (): void => undefined): Promise<Encoded> {
  return new Promise((resolve, reject) => {
    const stop = onDeadline(call, (name, why) => {
      reject(interruption(name, why, 'maybe'))
      cancel()
    })
    answer.then(resolve, reject).finally(stop)
  })
}
