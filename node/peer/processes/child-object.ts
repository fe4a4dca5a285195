/** The daemon's side of an object that runs in a hosted process (SPEC H1). */

import type { Socket } from 'node:net'
import { dirname } from 'node:path'
import { z } from 'zod'
import { CallError } from '../../../src/errors.ts'
import {
  BAD_REQUEST,
  DEFAULT_HEALTH_PATH,
  type FailureStatus,
  HTTP_METHOD,
  type LastWrite,
  MAX_LATE_SAVE_MS
} from '../../../src/http-method.ts'
import { versionSchema } from '../../../src/names.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { Encoded } from '../../base/encoding/encoded-value.ts'
import { within } from '../process-protocol/deadlines.ts'
import type {
  CallerSidePlan,
  HostCall,
  LinkPlan,
  ObjectPlan,
  ObjectProcess,
  Outward,
  Started,
  Stopped
} from '../process-protocol/host.ts'
import { CallLane } from './call-lane.ts'
import type { HealthCheckLines } from './health-check-lines.ts'
import type { HostedProcess, Settings } from './hosted-process.ts'
import { RareChecks } from './rare-checks.ts'
import type { RecentOutput } from './recent-output.ts'

const RETRY_AFTER_MS = 500
/** The longest time by which the end of the waits may delay a stop. */
const ANNOUNCE_MS = 1000

export const encodedSchema = z.custom<Encoded>((value) => value instanceof Encoded)

const startedSchema = z.strictObject({
  stale: z.array(versionSchema).max(1000),
  acceptsConnections: z.boolean(),
  failureStatuses: z
    .array(z.union([z.int(), z.enum(['4xx', '5xx'])]))
    .max(200)
    .optional(),
  healthPath: z.string().max(200).optional(),
  healthStatus: z.int().min(0).max(999).optional(),
  hasWeakCheck: z.boolean().optional()
})

const stoppedSchema = z.strictObject({ cut: z.int().min(0), isKilled: z.boolean() })

/** The index of the timeout in the fields of a `call` message. */
const TIMEOUT_FIELD = 4

/**
 * The daemon's proxy for an object that runs in a hosted process. It accepts new calls only between `serve` and `stop`, and
 * queues them in two lanes when the process is busy.
 */
export class ChildObject implements ObjectProcess {
  readonly ended: Promise<string>
  readonly #hosted: HostedProcess
  readonly #plan: ObjectPlan
  readonly #outward: Outward
  readonly #settings: Settings
  readonly #probe: (module: string) => Promise<void>
  readonly application: ObjectProcess['application']
  readonly maskSecrets: (text: string) => string
  readonly #checks: HealthCheckLines
  readonly #recent: RecentOutput | undefined
  readonly #locking: CallLane
  readonly #concurrent: CallLane
  /** The links in ascending order of version. */
  #links: LinkPlan[]
  isInstalling = false
  acceptsConnections = false
  failureStatuses: readonly FailureStatus[] | undefined
  healthPath: string | undefined
  hasWeakCheck = false
  healthStatus: number | undefined
  rareChecks: RareChecks | undefined
  #serving = false
  #stopping = false
  #lastWrite: LastWrite | undefined
  /** The pending responses to the calls that were sent during the stop. */
  readonly #offered = new Set<Promise<Encoded>>()

  constructor(
    hosted: HostedProcess,
    plan: ObjectPlan,
    outward: Outward,
    settings: Settings,
    probe: (module: string) => Promise<void>,
    application: ObjectProcess['application'],
    output: { checks: HealthCheckLines; recent: RecentOutput | undefined; mask: (text: string) => string }
  ) {
    this.application = application
    this.#hosted = hosted
    this.#plan = plan
    this.#outward = outward
    this.#settings = settings
    this.#probe = probe
    this.#checks = output.checks
    this.#recent = output.recent
    this.maskSecrets = output.mask
    this.ended = hosted.ended
    this.#links = plan.links
    this.#locking = new CallLane(plan.object)
    this.#concurrent = new CallLane(plan.object)
    void hosted.ended.then(() => this.#refuseWaiting())
    this.#tellMembers()
  }

  get interrupted(): boolean {
    return this.#hosted.interrupted
  }
  get crash(): ObjectProcess['crash'] {
    return this.#hosted.crash
  }
  get lackedSpace(): boolean {
    return this.#hosted.lackedSpace
  }

  pids(): Promise<number[]> {
    return this.#hosted.pids()
  }

  unpack(): Promise<void> {
    return this.#install('unpack')
  }

  async #install(step: 'unpack' | 'install'): Promise<void> {
    this.isInstalling = true
    await this.#hosted.conversation.request(step).finally(() => {
      this.isInstalling = false
    })
  }

  async start(): Promise<Started> {
    if (this.application !== undefined) await this.#install('install')
    const timeoutMs = this.#settings.startTimeoutMs + (this.application?.startMs ?? 0)
    const answer = startedSchema.parse(await this.#ask(timeoutMs, 'start'))
    this.acceptsConnections = answer.acceptsConnections
    this.failureStatuses = answer.failureStatuses
    this.healthPath = answer.healthPath
    this.hasWeakCheck = this.application !== undefined && answer.hasWeakCheck === true
    this.healthStatus = answer.healthStatus
    if (this.hasWeakCheck && this.healthStatus === BAD_REQUEST) this.rareChecks = new RareChecks()
    return { stale: answer.stale }
  }

  connect(version: number): Promise<Socket> {
    return this.#hosted.connect(version)
  }

  async health(): Promise<void> {
    const path = this.healthPath ?? DEFAULT_HEALTH_PATH
    await this.#checks.watch(path, () => this.#ask(this.#settings.healthTimeoutMs, 'health'))
  }

  async holdsData(): Promise<boolean> {
    if (this.application === undefined) return true
    return z.boolean().parse(await this.#ask(this.#settings.healthTimeoutMs, 'holds-data'))
  }

  quoteError(since: number): string | undefined {
    return this.#recent?.quoteError(since)
  }

  get codeDirectory(): string | undefined {
    const module = this.#plan.links.find(({ role }) => role === 'current')?.module
    return module == null ? undefined : dirname(module)
  }

  onClientProbe(): void {
    this.#checks.onClientProbe()
  }

  onWrite(write: LastWrite): void {
    this.#lastWrite = write
  }

  serve(): void {
    this.#serving = true
    this.#hosted.conversation.notify('serve')
  }

  call(call: HostCall): Promise<Encoded> {
    const { version, method, args, callId, held, timeoutMs, simulates = null, continues = false, caller = null } = call
    const position = call.position ?? null
    const isFromRehearsal = call.isFromRehearsal === true
    const mayWait = call.wait?.isAllowed ?? true
    const fields = [
      version,
      method,
      callId,
      held,
      timeoutMs,
      simulates,
      continues,
      position,
      mayWait,
      caller,
      isFromRehearsal,
      call.source?.peer ?? this.#plan.peer,
      call.source?.via ?? 'program',
      args
    ]
    const { conversation } = this.#hosted
    // Raw HTTP requests bypass the lanes. A request consists of several calls, and the later calls must not be refused because
    // of load. The program has its own queue.
    if (method === HTTP_METHOD && (this.#serving || (continues && this.#stopping)))
      return conversation.call('call', call, fields)
    if (this.#serving) return this.#callByTurns(call, fields)
    if (this.#stopping && call.position !== undefined) return this.#offer(call, fields)
    return Promise.reject(this.#stopped())
  }

  /** Sends a nested call to the stopping process, which alone knows whether its running calls may need it (SPEC V19). */
  #offer(call: HostCall, fields: unknown[]): Promise<Encoded> {
    const response = this.#hosted.conversation.call('call', call, fields)
    this.#offered.add(response)
    return response.finally(() => this.#offered.delete(response))
  }

  #stopped(): CallError {
    return new CallError('Unavailable', `${this.#plan.object} is not serving right now`, {
      retryAfterMs: RETRY_AFTER_MS
    })
  }

  #refuseWaiting(): void {
    for (const lane of [this.#locking, this.#concurrent]) lane.refuseAll(this.#stopped())
  }

  /**
   * Sends a call through the appropriate lane. If the caller holds an object's lock, the call uses the concurrent lane, so that
   * it does not queue behind calls that are waiting for a lock.
   */
  #callByTurns(call: HostCall, fields: unknown[]): Promise<Encoded> {
    const lane = call.held || this.#isConcurrent(call) ? this.#concurrent : this.#locking
    try {
      const turn = lane.enter(call)
      const { conversation } = this.#hosted
      if (turn === undefined) return conversation.call('call', call, fields, lane.begun)
      return turn.then((leftMs) => {
        fields[TIMEOUT_FIELD] = leftMs
        return conversation.call('call', { ...call, timeoutMs: leftMs }, fields, lane.begun)
      })
    } catch (error) {
      return Promise.reject(error)
    }
  }

  #isConcurrent({ version, method }: HostCall): boolean {
    const link = this.#links.findLast((one) => one.version <= version)
    return link?.interface.methods[method]?.concurrent === true
  }

  async place(plan: CallerSidePlan): Promise<void> {
    await this.#ask(this.#settings.warmTimeoutMs, 'place', plan)
  }

  async simulate(link: LinkPlan): Promise<void> {
    // A separate process imports the module first, so that a module that hangs or exits cannot take the serving object down.
    if (link.module !== null) await this.#probe(link.module)
    await this.#ask(this.#settings.startTimeoutMs, 'simulate', link)
    this.#links = [...this.#links.filter(({ version }) => version < link.version), link]
  }

  async renumber(links: readonly LinkPlan[], isTrial: boolean): Promise<void> {
    for (const { role, module } of isTrial ? links : [])
      if (role === 'past' && module !== null) await this.#probe(module)
    await this.#ask(this.#settings.startTimeoutMs, 'renumber', links, isTrial)
    if (!isTrial) this.#links = [...this.#links.filter(({ role }) => role === 'past'), ...links]
  }

  async remove(versions: number[]): Promise<void> {
    await this.#ask(this.#settings.startTimeoutMs, 'remove', versions)
  }

  releaseFile(): void {
    this.#hosted.conversation.notify('release-file')
  }

  async listChanges(isFollowed: boolean): Promise<void> {
    if (isFollowed) await this.#ask(this.#settings.startTimeoutMs, 'list-changes', isFollowed)
    else this.#hosted.conversation.notify('list-changes', isFollowed)
  }

  async changes(): Promise<Encoded> {
    return encodedSchema.parse(await this.#ask(this.#settings.startTimeoutMs, 'changes'))
  }

  get hasWaitingCalls(): boolean {
    return this.#hosted.conversation.hasWaitingCalls
  }

  async announceDrain(): Promise<void> {
    // The stop that follows ends the waits too, and reports a process that has died or hangs.
    await Promise.allSettled([this.#ask(ANNOUNCE_MS, 'announce-drain')])
  }

  async stop(boundMs: number, ended?: () => Promise<void>): Promise<Stopped> {
    this.#serving = false
    this.#stopping = true
    this.#refuseWaiting()
    const { conversation } = this.#hosted
    const saveMs = this.#lastWrite === undefined ? 0 : MAX_LATE_SAVE_MS
    const bound = boundMs + saveMs + this.#settings.stopGraceMs + (this.application?.stopMs ?? 0)
    const late = new Error(`it did not stop within ${exactDuration(bound)}`)
    const stop = async (): Promise<unknown> => {
      if (this.#lastWrite !== undefined) await conversation.request('await-save', this.#lastWrite)
      return await conversation.request('stop', boundMs)
    }
    try {
      const stopped = await within(stop(), bound, () => late).finally(() => {
        this.#stopping = false
      })
      await this.#awaitRefusals()
      await ended?.()
      await this.#hosted.halt('the peer stopped it')
      const { cut, isKilled } = stoppedSchema.parse(stopped)
      return isKilled ? { cut, ...this.#killed } : { cut }
    } catch (error) {
      // Kill the process, and count its running calls as aborted.
      this.#outward.log('stop failed', { reason: (error as Error).message })
      const cut = this.#hosted.conversation.calls
      await this.#hosted.kill('the peer stopped it')
      return error === late ? { cut, ...this.#killed } : { cut }
    }
  }

  /** A call that has crossed the response to `stop` would have an unknown outcome if the process were killed before refusing it. */
  async #awaitRefusals(): Promise<void> {
    if (this.#offered.size === 0) return
    const late = (): Error => new Error('it did not respond to the calls that arrived while it stopped')
    await within(Promise.allSettled(this.#offered), this.#settings.stopGraceMs, late)
  }

  get #killed(): Pick<Stopped, 'killedAfterMs'> {
    return this.application === undefined ? {} : { killedAfterMs: this.application.stopMs }
  }

  kill(reason = 'the peer terminated it'): Promise<void> {
    this.#serving = false
    this.#refuseWaiting()
    return this.#hosted.kill(reason)
  }

  async #ask(timeoutMs: number, kind: string, ...args: unknown[]): Promise<unknown> {
    const late = () => new Error(`${this.#plan.object}: no response to ${kind} within ${exactDuration(timeoutMs)}`)
    return await within(this.#hosted.conversation.request(kind, ...args), timeoutMs, late)
  }

  #tellMembers(): void {
    let sent = ''
    const update = () => {
      const members = this.#outward.members()
      const text = JSON.stringify(members)
      if (text === sent) return
      sent = text
      this.#hosted.conversation.notify('members', members)
    }
    update()
    const end = this.#outward.watchMembers?.(update)
    if (end !== undefined) void this.ended.then(end)
  }
}
