/**
 * Runs a program written in any language as an object (SPEC Y3, Y5). The program serves HTTP on a socket that is named in its
 * environment. Each method call becomes a POST request with the arguments as JSON. If the program exits, the object fails.
 */

import { join, relative } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorCode, hasCode } from '../../../src/error-codes.ts'
import { CallError, Refusal } from '../../../src/errors.ts'
import {
  AWAIT_SAVE,
  BAD_REQUEST,
  DEFAULT_HEALTH_PATH,
  FAILURE_STATUSES,
  HAS_WEAK_CHECK,
  HEALTH_PATH,
  HEALTH_STATUS,
  HTTP_METHODS,
  type LastWrite,
  PROGRAM_ADDRESS,
  START_EARLY,
  UNPACK_EARLY
} from '../../../src/http-method.ts'
import { parseDuration } from '../../../src/schedule/duration.ts'
import type { ObjectProgram } from '../../../src/upgrade/program.ts'
import type { HostedObject, ObjectContext, Value } from '../../../src/versions/author-api.ts'
import { PACKAGES } from '../../base/files/state-files.ts'
import type { ServiceAddress } from '../../base/http/service-address.ts'
import { HttpTunnels, type Step } from '../../base/http/tunnel.ts'
import { probePort } from '../../base/os/listening-ports.ts'
import { NotStarted } from '../../base/os/not-started.ts'
import { checkEarly } from './early-check.ts'
import { describeResponse, type ProgramResponse, passRequest, reusedConnections, sendRequest } from './http-request.ts'
import type { Installer } from './installation.ts'
import { decodeBody, fromJson, toJson } from './json-values.ts'
import { awaitLateSave } from './late-saves.ts'
import { variablesWithNode } from './named-node.ts'
import { OutgoingCalls } from './outgoing-calls.ts'
import { endBy, hasOwnNetwork, type ProgramExit, ProgramProcess } from './process.ts'
import type { ReusedConnections } from './reused-connections.ts'

const SOCKET = 'http.sock'
const CALLS_SOCKET = 'calls.sock'
/** The request that tells an early-started program that its state is now ready. */
const START_REQUEST = { method: 'POST', path: '/start', headers: {} }
const FIRST_PAUSE_MS = 5
const MAX_PAUSE_MS = 100
/** Nothing announces that a program listens. A refused connection costs little, so it is retried after this share of the time so far. */
const REFUSED_SHARE = 1 / 32
/** The timeout of the health command. It is slightly shorter than the host's timeout, so that the command's output can be reported. */
const HEALTH_MS = 4_500
/**
 * Error codes that mean this process lacked the resources to send a health check. EAGAIN is not included, because it means that
 * the program is not accepting connections.
 */
const LIMITS: ReadonlySet<unknown> = new Set(['EMFILE', 'ENFILE', 'ENOMEM'])
/** The total time that a program has for stopping, which is shorter than the host's timeout. */
const STOP_MS = 4_500
/** The maximum time to wait for a busy service to become idle before sending SIGTERM. */
const IDLE_MS = 1_000

/** How long the peer waits for a program. */
export interface Supervision {
  /** The time that the program has to become healthy, in milliseconds. */
  startMs: number
  /** The delay between the stop signal and SIGKILL, in milliseconds. */
  stopMs: number
  /** @default SIGTERM */
  stopSignal?: NodeJS.Signals | undefined
  /** What the author can do if the program needs longer to start. */
  slowStartFix?: string
  /** Called if the program, or a process that it left behind, had to be killed. */
  onKilled?(): void
  /** Returns the program's processes whose parents have exited, so that they get the stop signal too. */
  findOrphans?(): number[]
}

/** These times are slightly shorter than the timeouts of the hosts of all releases. */
const USUAL: Supervision = { startMs: 50_000, stopMs: 4_000 }

/** These keys are symbols, because the methods of a program are added to the same class, and may have any name. */
const LAUNCH = Symbol('launch')
const REQUEST = Symbol('request')

/** Creates a class whose objects run the given program. @param bundle the directory that contains the program's files */
export function objectOf(
  program: ObjectProgram,
  bundle: string,
  installer?: Installer,
  supervision = USUAL
): new (
  context: ObjectContext
) => HostedObject {
  let early: ProgramObject | undefined
  class ProgramOfClass extends ProgramObject {
    static async [START_EARLY](context: ObjectContext): Promise<void> {
      checkEarly(program, bundle)
      if (!program.early) return
      early = new ProgramOfClass(context)
      await early[LAUNCH]()
    }
    static [UNPACK_EARLY] = async ({ directory }: Pick<ObjectContext, 'directory'>): Promise<void> => {
      if (!program.early) await installer?.unpackIn(`${directory}${PACKAGES}`)
    }
    static methods = { ...program.methods, ...(program.http ? HTTP_METHODS : {}) }
    static interchangeable = program.interchangeable
    static calls = program.calls;
    [FAILURE_STATUSES] = program.failureStatuses;
    [HEALTH_PATH] = program.healthPath
    constructor(context: ObjectContext) {
      super(context, program, bundle, supervision, installer, early)
    }
  }
  for (const method of Object.keys(program.methods)) {
    const call = function (this: ProgramObject, ...args: Value[]): Promise<Value> {
      return this[REQUEST](method, args)
    }
    Object.defineProperty(ProgramOfClass.prototype, method, { value: call })
  }
  return ProgramOfClass
}

/**
 * Owns one program's process. It starts and stops the process, checks its health, and forwards calls to it. If the process
 * exits unexpectedly, the hosted process exits too, and the host restarts both.
 */
class ProgramObject implements HostedObject {
  readonly #context: ObjectContext
  readonly #program: ObjectProgram
  readonly #bundle: string
  readonly #supervision: Supervision
  readonly #installer: Installer | undefined
  readonly #tunnels: HttpTunnels
  readonly #outgoing: OutgoingCalls
  /** The instance that started the program early, while the old version was still serving. */
  readonly #early: ProgramObject | undefined
  #process: ProgramProcess | null = null
  #connections: ReusedConnections | undefined
  #address: ServiceAddress = { port: 0 }
  #stopping = false
  #startedAt = 0
  #healthStatus: number | undefined

  constructor(
    context: ObjectContext,
    program: ObjectProgram,
    bundle: string,
    supervision: Supervision,
    installer?: Installer,
    early?: ProgramObject
  ) {
    this.#supervision = supervision
    this.#early = early
    this.#context = context
    this.#program = program
    this.#bundle = bundle
    this.#installer = installer
    this.#outgoing = new OutgoingCalls(context, program.calls)
    this.#tunnels = new HttpTunnels(context.peer, (request) => passRequest(this.#address, request, this.#connections))
  }

  async start(): Promise<void> {
    if (this.#early === undefined) await this[LAUNCH]()
    else {
      this.#process = this.#early.#process
      this.#address = this.#early.#address
      this.#connections = this.#early.#connections
    }
    this.#startedAt = Date.now()
    const program = this.#process!
    if (this.#program.early) {
      await this.#listenForCalls(program)
      await this.#handOver(program)
    }
    void program.ended.then((exit) => {
      if (!this.#stopping) void exitWithProgram(exit)
    })
  }

  /** Starts the program and waits until it is healthy. If the program is started early, its state is not available yet. */
  async [LAUNCH](): Promise<void> {
    const { command, files, listen, directory, early } = this.#program
    // Without a private network, the service's usual port is normally taken by the peer, which accepts the service's clients
    // there. Pick a free port in that case.
    const port = listen === 'socket' ? null : await freePort(listen !== 'port' && hasOwnNetwork() ? listen : 0)
    const state = this.#context.directory
    const program = await ProgramProcess.start({
      command,
      files,
      bundle: this.#bundle,
      installer: this.#installer,
      // Unpack next to the state directory, not inside it. Packages are not state, and the next version includes its own
      // packages.
      ...(early ? {} : { unpackedIn: `${state}${PACKAGES}` }),
      service: directory === undefined ? undefined : state,
      environment: this.#environment(port),
      findOrphans: this.#supervision.findOrphans,
      said: (line, stream) => this.#context.log(line, { stream })
    })
    this.#process = program
    // Use a relative path, because socket paths are limited to about 100 bytes.
    this.#address = port === null ? { socketPath: relative('', join(program.directory, SOCKET)) } : { port }
    this.#connections = reusedConnections(this.#address)
    if (!early) await this.#listenForCalls(program)
    await this.#waitUntilHealthy(program)
  }

  async #listenForCalls({ directory }: ProgramProcess): Promise<void> {
    if (this.#makesCalls) await this.#outgoing.listen(relative('', join(directory, CALLS_SOCKET)))
  }

  /** Tells the program that its state is ready. @throws Error if the program cannot serve with that state */
  async #handOver(program: ProgramProcess): Promise<void> {
    const { status, body } = await sendRequest(this.#address, START_REQUEST).catch(async (error: Error) => {
      // If the program has exited, this throws a more useful error that includes its last output.
      await this.#waitUntilHealthy(program)
      throw error
    })
    if (status >= 300) throw new Error(`the program responded to POST /start with ${describeResponse(status, body)}`)
  }

  async [AWAIT_SAVE](write: LastWrite): Promise<void> {
    const { directory, application, writesWithin } = this.#program
    const isStated = writesWithin !== undefined || application?.migrateOnce !== undefined
    const paths = application?.data ?? ['.']
    if (directory === undefined || isStated || paths.length === 0) return
    await awaitLateSave(this.#context.directory, paths, write, this.#startedAt)
  }

  async stop(): Promise<void> {
    this.#stopping = true
    // Some programs do not exit until all their connections are closed.
    this.#connections?.destroy()
    const end = performance.now() + STOP_MS
    const { directory, writesWithin } = this.#program
    // Only existing services need this wait. Programs written for upstart-peer persist their data before they respond (SPEC
    // Y5).
    if (directory !== undefined || writesWithin !== undefined) {
      const isIdle = await this.#process?.finishWrites(parseDuration(writesWithin ?? '0s')!, IDLE_MS)
      if (isIdle === false)
        this.#context.log(
          'the program is still busy but has to be stopped; data that it has not written yet will be lost'
        )
    }
    const { stopMs, stopSignal, onKilled } = this.#supervision
    // A host that has chosen the time allows for it. Otherwise the wait for the writes has to fit into the host's timeout too.
    const graceMs = this.#supervision === USUAL ? Math.min(stopMs, end - performance.now()) : stopMs
    if ((await this.#process?.stop(graceMs, stopSignal))?.isKilled === true) onKilled?.()
    this.#outgoing.close()
  }

  async health(): Promise<void> {
    const { health, healthPath: path = DEFAULT_HEALTH_PATH, application } = this.#program
    if (health !== undefined) return await this.#process!.probe(health, HEALTH_MS)
    const headers: Record<string, string> =
      application?.healthHost === undefined ? {} : { Host: application.healthHost }
    // Use a new connection, because a program that no longer accepts connections is unhealthy.
    const { status, body } = await sendRequest(this.#address, { method: 'GET', path, headers }).catch(
      (error: Error) => {
        const code = errorCode(error.cause)
        throw LIMITS.has(code) ? new NotStarted(error.message) : error
      }
    )
    this.#healthStatus = status
    if (status >= 500) throw new Error(`the program responded to GET ${path} with ${describeResponse(status, body)}`)
  }

  get [HAS_WEAK_CHECK](): boolean {
    const status = this.#healthStatus ?? 0
    return this.#program.healthPath === undefined ? status >= BAD_REQUEST : status === BAD_REQUEST
  }

  get [HEALTH_STATUS](): number | undefined {
    return this.#healthStatus
  }

  http(step: Step): Promise<Value> {
    return this.#tunnels.receive(step)
  }

  /** The address that the host uses to connect this version's clients directly to the program (SPEC Y8). */
  get [PROGRAM_ADDRESS](): ServiceAddress | undefined {
    return this.#program.http ? this.#address : undefined
  }

  async [REQUEST](method: string, args: Value[]): Promise<Value> {
    const { callId = '' } = this.#context
    const headers = { 'content-type': 'application/json', 'upstart-call-id': callId }
    const body = toJson(args, 'arguments')
    const request = { method: 'POST', path: `/${method}`, headers, body }
    return parseResult(
      method,
      await this.#outgoing.during(callId, () => sendRequest(this.#address, request, this.#connections))
    )
  }

  get #makesCalls(): boolean {
    return Object.keys(this.#program.calls).length > 0
  }

  #environment(port: number | null): Record<string, string> {
    const { peer, group, version, directory } = this.#context
    return {
      ...variablesWithNode(this.#program, directory),
      UPSTART_STATE: directory,
      UPSTART_PEER: peer,
      UPSTART_GROUP: group ?? '',
      UPSTART_VERSION: String(version),
      ...(this.#makesCalls ? { UPSTART_CALLS: CALLS_SOCKET } : {}),
      ...(port === null ? { UPSTART_SOCKET: SOCKET } : { PORT: String(port) })
    }
  }

  /** Returns advice for a service that seems to ignore PORT and listen on its usual port instead. */
  #portHint(): string {
    const { listen } = this.#program
    if (typeof listen !== 'number' || !('port' in this.#address) || this.#address.port === listen) return ''
    return `; the program can use port ${listen} only in a sandbox with its own network, so make it listen on the port in PORT, or install bubblewrap`
  }

  /** More time does not help a program that has started on another port. */
  #adviseOnTimeout(program: ProgramProcess): string | undefined {
    const { slowStartFix } = this.#supervision
    const ports = program.listPorts()
    if (!('port' in this.#address) || ports.length === 0) return slowStartFix
    if (ports.includes(this.#address.port)) return slowStartFix
    return `it listens on port ${ports.join(' and ')}; make it listen on $PORT`
  }

  /** @throws Error if the program exits or does not become healthy in time. If it exited, the message includes its last output. */
  async #waitUntilHealthy(program: ProgramProcess): Promise<void> {
    const { startMs } = this.#supervision
    const began = performance.now()
    const end = began + startMs
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
      try {
        return await this.health()
      } catch (cause) {
        if (program.isOver) {
          const { killer, reason } = await program.ended
          if (killer !== null) await endBy(killer, reason)
          const { listen } = this.#program
          const isTaken = typeof listen === 'number' && (await freePort(listen)) !== listen
          throw new Error(isTaken ? `${reason}${this.#portHint()}` : reason)
        }
        if (performance.now() > end) {
          const advice = this.#adviseOnTimeout(program)
          await program.stop(0)
          // The fix comes before the cause, because a peer publishes only the beginning of a long reason.
          const fix = advice === undefined ? '' : ` (${advice})`
          const text = `the program did not become healthy within ${startMs / 1000} s${fix}: ${(cause as Error).message}${this.#portHint()}`
          throw cause instanceof NotStarted ? new NotStarted(text) : new Error(text, { cause })
        }
        const isRefused = hasCode((cause as Error).cause, 'ECONNREFUSED', 'ENOENT')
        const briefMs = Math.max(FIRST_PAUSE_MS, (performance.now() - began) * REFUSED_SHARE)
        await delay(isRefused ? Math.min(pauseMs, briefMs) : pauseMs)
      }
    }
  }
}

/** Terminates the hosted process after its program has exited. Calls in progress fail with `OutcomeUnknown`, and the host restarts both. */
async function exitWithProgram({ killer, reason }: ProgramExit): Promise<void> {
  if (killer !== null) await endBy(killer, reason)
  process.stderr.write(`the program ended: ${reason}\n`)
  process.exit(1)
}

function parseResult(method: string, { status, type, body }: ProgramResponse): Value {
  if (status >= 200 && status < 300) {
    if (body.length === 0) return undefined
    const text = withMethodName(method, () => decodeBody(body, type))
    try {
      return withMethodName(method, () => fromJson(text))
    } catch (cause) {
      if (!(cause instanceof SyntaxError)) throw cause
      throw new Error(`the program responded to POST /${method} with invalid JSON: ${text.slice(0, 100)}`, { cause })
    }
  }
  const text = new TextDecoder().decode(body)
  const { detail, title } = /^application\/(problem\+)?json\b/.test(type) ? parseProblem(text) : {}
  throw new CallError('ApplicationError', String(detail ?? title ?? (text || `HTTP status ${status}`)))
}

/** Parses an error body leniently. Some services declare JSON for every response, but send plain text or HTML for errors. */
function parseProblem(text: string): { title?: unknown; detail?: unknown } {
  try {
    return Object(JSON.parse(text))
  } catch {
    return {}
  }
}

/** Runs `read`, and adds the method's name to the error if the response is rejected. */
function withMethodName<Result>(method: string, read: () => Result): Result {
  try {
    return read()
  } catch (cause) {
    if (!(cause instanceof Refusal)) throw cause
    throw new Error(`the program responded to POST /${method} with JSON that cannot be accepted: ${cause.message}`, {
      cause
    })
  }
}

/** Returns `wanted` if that port is free, and any free port otherwise. @param wanted the preferred port, or 0 for no preference */
async function freePort(wanted: number): Promise<number> {
  const found = await tryPort('127.0.0.1', wanted)
  // Check IPv6 as well, because `localhost` may resolve to either address family.
  if (found !== null && (await tryPort('::1', found)) !== null) return found
  return await freePort(0)
}

/** Returns the port if it can be bound on `host`, or null if it is in use. */
async function tryPort(host: string, wanted: number): Promise<number | null> {
  const found = await probePort(wanted, host)
  if (typeof found === 'number') return found
  if (wanted === 0) throw found
  // Some systems support only one address family.
  return hasCode(found, 'EADDRNOTAVAIL', 'EAFNOSUPPORT') ? wanted : null
}
