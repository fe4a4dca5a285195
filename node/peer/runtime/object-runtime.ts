/**
 * Runs one object (SPEC H3). The runtime holds the object's state and the chain of versions that it serves: the current
 * version plus its simulation objects. It runs either in a hosted process or inside the daemon.
 */

import { once } from 'node:events'
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { performance } from 'node:perf_hooks'
import { pathToFileURL } from 'node:url'
import { cached } from '../../../src/caches.ts'
import { CallError, Refusal } from '../../../src/errors.ts'
import {
  AWAIT_SAVE,
  FAILURE_STATUSES,
  type FailureStatus,
  FIRST_INSTALLATION,
  HAS_WEAK_CHECK,
  HEALTH_PATH,
  HEALTH_STATUS,
  HTTP_METHOD,
  type LastWrite,
  PROGRAM_ADDRESS,
  START_EARLY,
  UNPACK_EARLY
} from '../../../src/http-method.ts'
import type { ScheduleContext, ScheduleFacts, ScheduleResult } from '../../../src/schedule/custom-api.ts'
import type {
  CallSource,
  GroupMember,
  HostedObject,
  ObjectContext,
  SimulationContext,
  Value
} from '../../../src/versions/author-api.ts'
import { type CallerSideLink, CallerSideLinks, type DelegateCall } from '../../../src/versions/caller-side-links.ts'
import { Chain } from '../../../src/versions/chain.ts'
import type { ChainCall, OutwardCall } from '../../../src/versions/chain-interface.ts'
import type { Count } from '../../../src/versions/class-metrics.ts'
import { versionsLike } from '../../../src/versions/form-methods.ts'
import { type LinkInit, mergeLinks } from '../../../src/versions/link.ts'
import {
  CHAIN_SPACE,
  MAX_VALUE_BYTES,
  QuarantineMarks,
  simulationSpace,
  spaceOf
} from '../../../src/versions/state-store.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import { encodeValueToScratch } from '../../base/encoding/value-codec.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { syncNow } from '../../base/files/file-sync.ts'
import { removeFile, removeTreeSync } from '../../base/files/removed-trees.ts'
import { connectFailure, connectTo, type ServiceAddress } from '../../base/http/service-address.ts'
import type { Step } from '../../base/http/tunnel.ts'
import { filesOf, ObjectState, STORE_CHANGED } from '../../base/sqlite/object-state.ts'
import { countdown, within } from '../process-protocol/deadlines.ts'
import type { CallerSidePlan, LinkPlan, ObjectPlan, Started } from '../process-protocol/host.ts'
import { encoded, type Handlers } from '../process-protocol/ipc.ts'
import { enterStablePaths } from '../process-protocol/stable-paths.ts'
import { type CallProgress, Ticket, Tickets } from './call-tickets.ts'
import type { ApplicationSteps } from './extension.ts'
import type { RequestService } from './request-service.ts'

/** `node:crypto` is loaded on first use, because loading it takes a tenth of the start of a process. */
export const newCallId = (): string => process.getBuiltinModule('node:crypto').randomUUID()

/** The services outside the process that the object's code can use. */
export interface RuntimeOutward {
  call(call: OutwardCall): Promise<Value>
  members(): GroupMember[]
  /** By default, no host is known. */
  hosts?(className: string, version: number): Promise<GroupMember[]>
  log(message: string, fields: Record<string, Value>): void
  faulty(version: number, reason: string): void
  /** Reports the metrics that the object has counted since the last report. By default they are discarded. */
  counted?(className: string, version: number, counts: Count[]): void
  /** Reports an error in the object's code that no caller receives. By default it is not logged. */
  threw?(what: string, error: unknown): void
  /** Returns whether a backup is currently copying the state. By default, it is assumed that no backup is running. */
  isBackedUp?: () => boolean
  /** Reports that the state can no longer be written, so the process must exit. */
  fatal(error: Error): void
  /** It is required for the object of an application. */
  applications?: ApplicationSteps
}

type Construct = (context: SimulationContext) => HostedObject
/** Wraps the constructor of a link. Upgrade checks use this hook. */
export type Wrap = (construct: Construct, link: LinkPlan) => Construct

/** The step with which a class puts its own files into its directory. A class declares it with `FIRST_INSTALLATION`. */
interface Installation {
  /** The directory, as the object sees it. */
  directory: string
  /** Makes that directory ready for a start. */
  run(): Promise<void>
}

/** What the class of the current version does before its object is constructed. */
interface Preparations {
  installation?: Installation
  unpack?(): Promise<void> | undefined
}

const unwrapped: Wrap = (construct) => construct

/**
 * One running object. Its methods are called in the order `warm`, `start`, `serve`, `stop`. The state is not opened before
 * `start`, so `warm` can run while the previous process is still serving.
 */
export class ObjectRuntime {
  #plan: ObjectPlan
  readonly #outward: RuntimeOutward
  readonly #code: Map<LinkPlan, Code | null>
  readonly #wrap: Wrap
  /** Versions that accept raw HTTP requests. */
  readonly #rawVersions = new Set<number>()
  #chain: Chain | null = null
  #state: ObjectState | null = null
  #object: HostedObject | undefined
  #preparations: Preparations = {}
  /** The HTTP endpoint for each version that a simulation object serves. */
  readonly #services = new Map<number, Promise<RequestService>>()

  constructor(plan: ObjectPlan, outward: RuntimeOutward, code: Map<LinkPlan, Code | null>, wrap = unwrapped) {
    this.#wrap = wrap
    this.#plan = plan
    this.#outward = outward
    this.#code = code
  }

  /**
   * Imports the code of all links without touching the state. If the current version wraps a program that may start before its
   * state is complete, that program is started too.
   */
  static async warm(plan: ObjectPlan, outward: RuntimeOutward, wrap = unwrapped): Promise<ObjectRuntime> {
    const code = new Map<LinkPlan, Code | null>()
    let preparations: Preparations = {}
    for (const link of plan.links) {
      const ClassOfLink = link.module === null ? null : await importDefault(link.module)
      code.set(link, ClassOfLink && (await prepareCode(ClassOfLink, link, outward)))
      if (link.role === 'current') preparations = await prepareStart(ClassOfLink, link, plan, outward)
    }
    const runtime = new ObjectRuntime(plan, outward, code, wrap)
    runtime.#preparations = preparations
    return runtime
  }

  /** Whether `install` has to be called before `start`. */
  get hasInstallation(): boolean {
    return this.#preparations.installation !== undefined
  }

  async unpack(): Promise<void> {
    await this.#preparations.unpack?.()
  }

  async install(): Promise<void> {
    await this.#preparations.installation?.run()
  }

  /** Only the host of an application asks this, because the directory of any other object counts as its data. */
  async holdsData(): Promise<boolean> {
    return await this.#outward.applications!.holdsData(this.#plan.attemptDirectory, this.state)
  }

  async start(): Promise<Started> {
    const { attemptDirectory, links, peer, group } = this.#plan
    const state = new ObjectState(attemptDirectory, { isBackedUp: this.#outward.isBackedUp })
    this.#state = state
    if (this.#plan.isExposed === true) this.#watchWrites(state)
    this.#quarantineMissing(state)
    const restored = new Set([...this.#code.values()].flatMap((code) => code?.sameAs ?? []))
    const inits = mergeLinks(links, restored).map(({ link, earlier }) => ({
      ...this.#linkInit(link, this.#code.get(link)!),
      earlier
    }))
    this.#syncNames()
    this.#chain = new Chain(
      {
        peer,
        group,
        store: state,
        outward: (call) => this.#outward.call(call),
        members: () => this.#outward.members(),
        hosts: async (className, version) => (await this.#outward.hosts?.(className, version)) ?? [],
        log: (message, fields) => this.#outward.log(message, fields),
        faulty: (version, reason) => this.#outward.faulty(version, reason),
        threw: (what, error) => this.#outward.threw?.(what, error),
        fatal: (error) => this.#outward.fatal(error),
        checkAnswer,
        defer: (callback) => setImmediate(callback),
        after: (ms, callback) => {
          const timer = setTimeout(callback, ms)
          return () => clearTimeout(timer)
        },
        skipsWaits: this.#plan.skipsWaits,
        newCallId,
        now: () => performance.timeOrigin + performance.now()
      },
      inits
    )
    await this.#chain.start()
    const marks = new QuarantineMarks(state.space(CHAIN_SPACE))
    const current = this.#current
    return { stale: marks.started().filter((one) => one > current && marks.quarantined(one) !== null) }
  }

  async health(): Promise<void> {
    await this.#started.health()
  }

  serve(): void {
    if (this.#plan.isExposed === true) {
      this.state.watch = undefined
      removeFile(join(this.#plan.attemptDirectory, STORE_CHANGED))
    }
    this.#started.serve()
  }

  /**
   * Creates a marker file when the object first writes to its store. File modification times cannot reveal that write, because
   * the chain and SQLite also write on every start.
   */
  #watchWrites(state: ObjectState): void {
    const { attemptDirectory } = this.#plan
    const marker = join(attemptDirectory, STORE_CHANGED)
    // After a crash during the commit, an old marker may have been copied along with the state.
    removeFile(marker)
    const onWrite = (): void => {
      writeFileSync(marker, '')
      syncNow(attemptDirectory)
    }
    state.watch = { space: spaceOf('current', 0), onWrite }
  }

  /** Whether clients of any version can open connections to this object. */
  get acceptsConnections(): boolean {
    return this.#address !== undefined || this.#rawVersions.size > 0
  }

  /**
   * Opens a connection for a client of `version`. The connection leads either to the program itself or to this process, where
   * simulation objects translate the requests. The socket is returned paused, because any bytes read here would never reach the
   * daemon.
   */
  async connect(version: number): Promise<Socket> {
    const address = this.#address
    if (address === undefined || !this.#isUntranslated(version)) return await (await this.#serviceOf(version)).connect()
    const socket = connectTo(address)
    socket.pause()
    await once(socket, 'connect').catch((error) => {
      throw connectFailure(error)
    })
    return socket
  }

  /** Returns whether requests for `version` reach the current object without passing through any translation code. */
  #isUntranslated(version: number): boolean {
    const current = this.#current
    if (version > current) return false
    const past = this.#plan.links.filter((link) => link.role === 'past')
    const first = past.findLastIndex((link) => link.version <= version)
    return version === current || (first !== -1 && past.slice(first).every((link) => link.module === null))
  }

  #serviceOf(version: number): Promise<RequestService> {
    if (this.#rawVersions.size === 0) throw new Error('the object has no program that accepts connections')
    const source: CallSource = { peer: this.#plan.peer, via: 'gateway' }
    const call = (step: Step) => {
      const args = [step as unknown as Value]
      return this.#started.call({ version, method: HTTP_METHOD, args, callId: newCallId(), held: false, source })
    }
    // This is loaded on demand, because most objects have no HTTP clients whose requests need translation. A failure is not
    // cached, because it may be temporary, for example at the open file limit.
    return cached(this.#services, version, async () => new (await import('./request-service.ts')).RequestService(call))
  }

  get failureStatuses(): readonly FailureStatus[] | undefined {
    return (this.#object as { [FAILURE_STATUSES]?: FailureStatus[] } | undefined)?.[FAILURE_STATUSES]
  }

  async awaitSave(write: LastWrite): Promise<void> {
    await (this.#object as { [AWAIT_SAVE]?(write: LastWrite): Promise<void> } | undefined)?.[AWAIT_SAVE]?.(write)
  }

  get healthPath(): string | undefined {
    return (this.#object as { [HEALTH_PATH]?: string } | undefined)?.[HEALTH_PATH]
  }

  get healthStatus(): number | undefined {
    return (this.#object as { [HEALTH_STATUS]?: number } | undefined)?.[HEALTH_STATUS]
  }

  get hasWeakCheck(): boolean {
    return (this.#object as { [HAS_WEAK_CHECK]?: boolean } | undefined)?.[HAS_WEAK_CHECK] === true
  }

  get #address(): ServiceAddress | undefined {
    return (this.#object as { [PROGRAM_ADDRESS]?: ServiceAddress } | undefined)?.[PROGRAM_ADDRESS]
  }

  /** Calls a method. Returns a plain value rather than a promise if the method is synchronous. */
  call(call: ChainCall): Promise<Value> | Value {
    if (call.method === HTTP_METHOD && isHostOnlyCall(call))
      throw new CallError('Forbidden', "only the object's host may drain or abort its HTTP requests")
    return this.#started.answer(call)
  }

  async simulate(link: LinkPlan): Promise<void> {
    const code = link.module === null ? null : await prepareCode(await importDefault(link.module), link, this.#outward)
    const init = this.#linkInit(link, code)
    this.#syncNames()
    await this.#started.add(init)
  }

  /** Continues as a later version that has the same code (SPEC L27). @param links the new past links, and then that version */
  async renumber(links: readonly LinkPlan[], isTrial: boolean): Promise<void> {
    const pasts = links.slice(0, -1)
    const next = links.at(-1)!
    const { attemptDirectory } = this.#plan
    const raw = new Set(this.#rawVersions)
    try {
      const inits: LinkInit[] = []
      for (const link of pasts) {
        const Class = link.module === null ? null : await importDefault(link.module)
        inits.push(this.#linkInit(link, Class && (await prepareCode(Class, link, this.#outward))))
      }
      this.#syncNames()
      await this.#started.renumber(next, inits, isTrial)
    } finally {
      for (const { version } of isTrial ? pasts : []) {
        removeTreeSync(filesOf(attemptDirectory, simulationSpace(version)))
        if (!raw.has(version)) this.#rawVersions.delete(version)
      }
    }
    if (isTrial) return
    if (raw.has(this.#current)) this.#rawVersions.add(next.version)
    this.#plan = { ...this.#plan, links: [...this.#plan.links.filter(({ role }) => role === 'past'), ...links] }
  }

  /** Removes simulation objects together with their state (SPEC R6, L15). */
  async remove(versions: number[]): Promise<void> {
    await this.#started.remove(versions, (version) => {
      removeTreeSync(filesOf(this.#plan.attemptDirectory, simulationSpace(version)))
    })
  }

  /** The object's store. It is exposed so that a copy can follow its changes. */
  get state(): ObjectState {
    if (this.#state === null) throw new Error('the object has not been started')
    return this.#state
  }

  /** Ends the waits ahead of `stop`, while calls are still accepted. */
  async announceDrain(): Promise<void> {
    await this.#chain?.announceDrain()
  }

  /** Gives running calls up to `boundMs` to finish, aborts the remaining calls, and closes the state. */
  async stop(boundMs: number): Promise<{ cut: number }> {
    let cut = 0
    if (this.#chain !== null) {
      const chain = this.#chain
      const bound = Promise.withResolvers<void>()
      const timer = setTimeout(bound.resolve, boundMs)
      const raw = [...this.#rawVersions]
      for (const version of raw) this.#awaitRequests(version)
      await Promise.race([chain.drain(), bound.promise])
      clearTimeout(timer)
      const cutRequests = await Promise.all(raw.map((version) => this.#cutRequests(version)))
      const calls = chain.cut().filter(({ callId }) => callId !== HOST_CALL_ID)
      // A raw HTTP request consists of several calls, and several versions may report the same request, so count unique request
      // IDs.
      const requests = new Set(cutRequests.flatMap((ids) => ids ?? []))
      cut =
        requests.size + calls.filter(({ method }) => method !== HTTP_METHOD || cutRequests.includes(undefined)).length
      await chain.stop()
    }
    counting?.reportCounts()
    for (const service of this.#services.values()) (await service).close()
    this.#state?.close()
    return { cut }
  }

  /**
   * Keeps one call open until all raw HTTP requests have finished. Draining waits for open calls, so it also waits for those
   * requests (SPEC Y9).
   */
  #awaitRequests(version: number): void {
    // The error can be ignored here, because an abort is reported by the calls of the unfinished requests.
    this.#started.call(hostOnlyCall(version, 'drain')).catch(() => undefined)
  }

  /**
   * Aborts the raw HTTP requests and returns their IDs. Returns undefined if the object was packed by an earlier release or
   * defines its own `http` method.
   */
  async #cutRequests(version: number): Promise<Value[] | undefined> {
    // A link that is not being served has no requests.
    const answer = this.#started.call(hostOnlyCall(version, 'cut')).catch(() => [])
    // If the object does not respond in time, the aborted requests are reported by counting their calls instead.
    const ids = await within(answer, CUT_ANSWER_MS, () => new Error('no response')).catch(() => undefined)
    return Array.isArray(ids) ? ids : undefined
  }

  /** Stops the object as if its process had been killed. Uncommitted changes are lost. */
  crash(error: Error): void {
    this.#chain?.crash(error)
    this.#state?.drop()
    this.#state = null
  }

  get #current(): number {
    return this.#plan.links.find((link) => link.role === 'current')!.version
  }

  get #started(): Chain {
    if (this.#chain === null) throw new Error('the object has not been started')
    return this.#chain
  }

  #linkInit(link: LinkPlan, code: Code | null): LinkInit {
    const own = link.role === 'current' ? this.#preparations.installation?.directory : undefined
    const directory = own ?? filesOf(this.#plan.attemptDirectory, spaceOf(link.role, link.version))
    makeDirectories(directory)
    if (link.interface.methods[HTTP_METHOD]?.concurrent === true) this.#rawVersions.add(link.version)
    const init = { ...link, directory, hasFiles: () => readdirSync(directory).length > 0 }
    if (code === null) return { ...init, construct: null }
    const { construct, sameAs } = code
    const made = this.#wrap(construct, link)
    if (link.role !== 'current') return { ...init, sameAs, construct: made }
    return { ...init, sameAs, construct: (context) => (this.#object = made(context)) }
  }

  /** Syncs the parent directories, so that new files and directories are durable before data is committed to them. */
  #syncNames(): void {
    const { attemptDirectory } = this.#plan
    syncNow(filesOf(attemptDirectory, ''))
    syncNow(attemptDirectory)
  }

  /**
   * Handles the future simulation objects that ran before but are not in the plan. They will miss calls from now on. A
   * simulation object that has state is quarantined (SPEC V10). A simulation object without state is forgotten and can be
   * started again later.
   */
  #quarantineMissing(state: ObjectState): void {
    const { links, attemptDirectory } = this.#plan
    const marks = new QuarantineMarks(state.space(CHAIN_SPACE))
    const current = this.#current
    const planned = new Set(links.map((link) => link.version))
    state.begin()
    for (const version of marks.started()) {
      if (version <= current || planned.has(version) || marks.quarantined(version) !== null) continue
      const space = simulationSpace(version)
      const [entry] = state.space(space).entries({ limit: 1 })
      const files = filesOf(attemptDirectory, space)
      if (entry === undefined && (!existsSync(files) || readdirSync(files).length === 0)) marks.forget(version)
      else marks.quarantine(version, 'the object served calls while this adapter was not running')
    }
    state.commit()
  }
}

/** The call ID that the host uses for its own calls to manage raw HTTP requests. */
const HOST_CALL_ID = 'host'
/** How long to wait for a stopping object to list its aborted requests, in milliseconds. */
const CUT_ANSWER_MS = 500

/**
 * Returns whether only the host may make this call. Host-only calls list or abort the requests of all clients, or take
 * functions as arguments.
 */
function isHostOnlyCall({ args }: ChainCall): boolean {
  const { step } = (args[0] ?? {}) as { step?: unknown }
  return step === 'drain' || step === 'cut' || step === 'answer'
}

/** Builds a call with which the host drains or aborts raw HTTP requests (SPEC Y9). It is accepted even while the object is stopping. */
const hostOnlyCall = (version: number, step: 'drain' | 'cut'): ChainCall => ({
  version,
  method: HTTP_METHOD,
  args: [{ step }],
  callId: HOST_CALL_ID,
  held: false,
  continues: true
})

/** The maximum size of a return value. It leaves room for the other fields of the frame. */
const MAX_ANSWER_BYTES = MAX_VALUE_BYTES - 1024

/**
 * Throws if a return value is too large to send. This check runs before a mutator commits, so that the mutator's writes are
 * rolled back too.
 */
function checkAnswer(answer: Value): void {
  const { byteLength } = encodeValueToScratch(answer)
  if (byteLength > MAX_ANSWER_BYTES)
    throw new Refusal('Oversize', `the return value is ${byteLength} bytes; at most ${MAX_ANSWER_BYTES} can be sent`)
}

/** Constructs the simulation objects that run on behalf of callers on this peer. */
export async function makeCallerSideLinks(
  { peer, links, delegate }: CallerSidePlan,
  outward: { delegate(call: DelegateCall): Promise<Value>; log: RuntimeOutward['log'] }
): Promise<CallerSideLinks> {
  const made: CallerSideLink[] = []
  for (const link of links)
    made.push({ ...link, construct: link.module === null ? null : await importClass(link.module) })
  return new CallerSideLinks({ peer, ...outward }, made, delegate)
}

type ClassOfLink = (new (context: SimulationContext) => HostedObject) & { metrics?: unknown }

let counting: typeof import('./class-counts.ts') | undefined

interface Code {
  construct: Construct
  /** The earlier versions that run the same code as this version. */
  sameAs: readonly number[]
}

/** Prepares the constructor of a link, and gives it `context.metrics` if the class declares metrics. */
async function prepareCode(Class: ClassOfLink, link: LinkPlan, outward: RuntimeOutward): Promise<Code> {
  const sameAs = versionsLike(Class)
  if (Class.metrics === undefined) return { construct: (context) => new Class(context), sameAs }
  // This is loaded on demand, because few classes declare metrics.
  counting ??= await import('./class-counts.ts')
  const metrics = counting.countingMetrics(Class.metrics, link, outward)
  return { construct: (context) => new Class(Object.assign(context, { metrics })), sameAs }
}

type StartContext = Pick<ObjectContext, 'peer' | 'group' | 'version' | 'directory' | 'log'>

/** The static methods with which a class acts before its object is constructed. */
interface StartSteps {
  [START_EARLY]?(context: StartContext): Promise<void> | void
  [UNPACK_EARLY]?(context: StartContext): Promise<void>
  [FIRST_INSTALLATION]?(context: StartContext): Promise<void>
}

/** Runs the early start of the current version's class, and returns the other steps that it declares. */
async function prepareStart(
  Class: StartSteps | null,
  link: LinkPlan,
  plan: ObjectPlan,
  outward: RuntimeOutward
): Promise<Preparations> {
  const { peer, group, attemptDirectory } = plan
  const install = Class?.[FIRST_INSTALLATION]?.bind(Class)
  // Installed code may store the absolute paths of its files, so those paths must outlive the attempt.
  const seen = install === undefined ? attemptDirectory : enterStablePaths(plan, attemptDirectory)
  const directory = filesOf(seen, spaceOf(link.role, link.version))
  const log: StartContext['log'] = (message, fields = {}) => outward.log(message, fields)
  const context = { peer, group, version: link.version, directory, log }
  await Class?.[START_EARLY]?.(context)
  const unpack = () => Class?.[UNPACK_EARLY]?.(context)
  if (install === undefined) return { unpack }
  const cleanUp = await outward.applications?.loadCleanUp()
  const run = async (): Promise<void> => {
    await install(context)
    await cleanUp?.(directory, log)
  }
  return { unpack, installation: { directory, run } }
}

async function importClass(module: string): Promise<Construct> {
  const ClassOfLink: new (context: SimulationContext) => HostedObject = await importDefault(module)
  return (context) => new ClassOfLink(context)
}

/** Runs a custom schedule and returns its result without validating it. */
export async function runSchedule(module: string, facts: ScheduleFacts): Promise<ScheduleResult> {
  const schedule: (context: ScheduleContext) => unknown = await importDefault(module)
  // This is loaded on demand, because few processes evaluate a schedule.
  const { contextOf } = await import('../../../src/schedule/custom-api.ts')
  let readsLoad = false
  const onLoadRead = (): void => {
    readsLoad = true
  }
  const value = await schedule(contextOf(facts, onLoadRead))
  return { value, readsLoad }
}

/** Imports the default export of a module. Throws if it is neither a class nor a function. */
export async function importDefault(module: string): Promise<any> {
  const { default: exported } = await import(pathToFileURL(module).href)
  if (typeof exported === 'function') return exported
  throw new Error(`${module} has no default export that is a class or function; add one with "export default"`)
}

export type CallArguments = [
  version: number,
  method: string,
  callId: string,
  held: boolean,
  timeoutMs: number,
  simulates: number | null,
  continues: boolean,
  position: string | null,
  mayWait: boolean,
  caller: string | null,
  isFromRehearsal: boolean,
  peer: string,
  via: CallSource['via'],
  args: Encoded
]

/** The details of a failed call that are logged with its error. */
export interface FailedCall {
  callId: string
  args: readonly Value[]
  caller?: string | undefined
}

export interface CallWatch extends CallProgress {
  /** Receives the error of each failed call. */
  threw?(method: string, error: unknown, call: FailedCall): void
}

/** Returns the handlers with which a hosted process executes and cancels the calls that its daemon sends (SPEC H4). */
export function callHandlers(runtime: () => ObjectRuntime, { threw, ...progress }: CallWatch = {}): Handlers {
  const tickets = new Tickets(progress)
  return {
    call: (fields: CallArguments, id) => {
      const [
        version,
        method,
        callId,
        held,
        timeoutMs,
        simulated,
        continues,
        nested,
        mayWait,
        caller,
        isFromRehearsal,
        peer,
        via,
        encodedArgs
      ] = fields
      const ticket = new Ticket(tickets, id, encodedArgs.bytes.byteLength, mayWait)
      const leftMs = countdown(timeoutMs)
      const simulates = simulated ?? undefined
      const args = encodedArgs.value as Value[]
      const position = nested ?? undefined
      const call = {
        version,
        method,
        args,
        callId,
        held,
        ticket,
        leftMs,
        simulates,
        continues,
        position,
        isFromRehearsal,
        source: { peer, via }
      }
      const answer = runtime().call(call)
      if (!(answer instanceof Promise)) return encoded(answer, method)
      tickets.add(ticket)
      const failed = (error: unknown): never => {
        threw?.(`${method}@${version} threw`, error, { callId, args, caller: caller ?? undefined })
        throw error
      }
      return answer.then((value) => encoded(value, method), failed).finally(() => tickets.delete(ticket))
    },
    cancel: ([id]: [number]) => tickets.cancel(id)
  }
}
