/**
 * An object that is a program in any language (SPEC Y2 to Y5). The program serves HTTP on a socket that its environment names.
 * A call of a method is a POST with the arguments as JSON. When the program ends, the object fails.
 */

import { join, relative } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorCode, hasCode } from '../../../src/error-codes.ts'
import { CallError, Refusal } from '../../../src/errors.ts'
import { FAILURE_STATUSES, PROGRAM_ADDRESS, START_EARLY } from '../../../src/http-method.ts'
import { parseDuration } from '../../../src/schedule/duration.ts'
import type { ObjectProgram } from '../../../src/upgrade/program.ts'
import type { HostedObject, ObjectContext, Value } from '../../../src/versions/author-api.ts'
import { PACKAGES } from '../../files/state-files.ts'
import { NotStarted } from '../../host-protocol/host.ts'
import type { ServiceAddress } from '../../http1/service-address.ts'
import { HttpTunnels, type Step } from '../../http1/tunnel.ts'
import { probePort } from '../../os/listening-ports.ts'
import { hostVariables } from './host-variables.ts'
import { type ProgramResponse, passRequest, reusedConnections, sendRequest } from './http-request.ts'
import type { Installer } from './installation.ts'
import { fromJson, textOf, toJson } from './json-values.ts'
import { OutgoingCalls } from './outgoing-calls.ts'
import { type Ending, endBy, hasOwnNetwork, ProgramProcess } from './process.ts'
import type { ReusedConnections } from './reused-connections.ts'

const SOCKET = 'http.sock'
const CALLS_SOCKET = 'calls.sock'
const HEALTH = '/health'
/** Tells a program that was started early that its state is complete (SPEC Y22). */
const START_REQUEST = { method: 'POST', path: '/start', headers: {} }
const HEALTH_REQUEST = { method: 'GET', path: HEALTH, headers: {} }
/** Time for a program to start, a little less than the host allows, and the pauses between two health checks meanwhile. */
const START_MS = 50_000
const [FIRST_PAUSE_MS, MAX_PAUSE_MS] = [5, 100]
/** Time for the health command, a little less than the host allows, so that its output can be reported. */
const HEALTH_MS = 4_500
/** Codes of a health check that this process could not send. EAGAIN is none of them: the program does not accept connections. */
const LIMITS: ReadonlySet<unknown> = new Set(['EMFILE', 'ENFILE', 'ENOMEM'])
/** Time between SIGTERM and SIGKILL, and time of the whole stop, which is less than the host allows. */
const [KILL_MS, STOP_MS] = [4_000, 4_500]
/** Longest wait before SIGTERM for a service that is still busy. */
const IDLE_MS = 1_000

/** A class whose objects run this program. @param bundle directory with the files of the program */
export function objectOf(
  program: ObjectProgram,
  bundle: string,
  installer?: Installer
): new (
  context: ObjectContext
) => HostedObject {
  let early: ProgramObject | undefined
  class ProgramOfClass extends ProgramObject {
    static async [START_EARLY](context: ObjectContext): Promise<void> {
      if (!program.early) return
      early = new ProgramOfClass(context)
      await early.launch()
    }
    static methods = { ...program.methods, ...(program.http ? HTTP_METHODS : {}) }
    static calls = program.calls;
    [FAILURE_STATUSES] = program.failureStatuses
    constructor(context: ObjectContext) {
      super(context, program, bundle, installer, early)
    }
  }
  for (const method of Object.keys(program.methods)) {
    const call = function (this: ProgramObject, ...args: Value[]): Promise<Value> {
      return this.request(method, args)
    }
    Object.defineProperty(ProgramOfClass.prototype, method, { value: call })
  }
  return ProgramOfClass
}

/** Concurrent, since only the program knows which requests change its state (SPEC Y8). */
const HTTP_METHODS = { http: { kind: 'mutator', concurrent: true } } as const

class ProgramObject implements HostedObject {
  readonly #context: ObjectContext
  readonly #program: ObjectProgram
  readonly #bundle: string
  readonly #installer: Installer | undefined
  readonly #tunnels: HttpTunnels
  readonly #outgoing: OutgoingCalls
  /** Has started the program while the old version served. */
  readonly #early: ProgramObject | undefined
  #process: ProgramProcess | null = null
  #connections: ReusedConnections | undefined
  #address: ServiceAddress = { port: 0 }
  #stopping = false

  constructor(
    context: ObjectContext,
    program: ObjectProgram,
    bundle: string,
    installer?: Installer,
    early?: ProgramObject
  ) {
    this.#early = early
    this.#context = context
    this.#program = program
    this.#bundle = bundle
    this.#installer = installer
    this.#outgoing = new OutgoingCalls(context, program.calls)
    this.#tunnels = new HttpTunnels(context.peer, (request) => passRequest(this.#address, request, this.#connections))
  }

  async start(): Promise<void> {
    if (this.#early === undefined) await this.launch()
    else {
      this.#process = this.#early.#process
      this.#address = this.#early.#address
      this.#connections = this.#early.#connections
    }
    const program = this.#process!
    if (this.#program.early) {
      await this.#listenForCalls(program)
      await this.#handOver(program)
    }
    void program.ended.then((ending) => {
      if (!this.#stopping) void endWith(ending)
    })
  }

  /** Resolves when the program is healthy. One that starts early does not know its state yet. */
  async launch(): Promise<void> {
    const { command, files, listen, directory, early } = this.#program
    // On a network that others use, too, the port of the service is mostly that of the listener for its clients.
    const port = listen === 'socket' ? null : await freePort(listen !== 'port' && hasOwnNetwork() ? listen : 0)
    const state = this.#context.directory
    const program = await ProgramProcess.start({
      command,
      files,
      bundle: this.#bundle,
      installer: this.#installer,
      // Beside the state: packages are no part of it, and the next version has its own.
      ...(early ? {} : { unpackedIn: `${state}${PACKAGES}` }),
      service: directory === undefined ? undefined : state,
      environment: this.#environment(port),
      said: (line, stream) => this.#context.log(line, { stream })
    })
    this.#process = program
    // A relative path, since the path of a socket may have only about 100 bytes.
    this.#address = port === null ? { socketPath: relative('', join(program.directory, SOCKET)) } : { port }
    this.#connections = reusedConnections(this.#address)
    if (!early) await this.#listenForCalls(program)
    await this.#waitUntilHealthy(program)
  }

  async #listenForCalls({ directory }: ProgramProcess): Promise<void> {
    if (this.#makesCalls) await this.#outgoing.listen(relative('', join(directory, CALLS_SOCKET)))
  }

  /** @throws Error if the program cannot serve with its state */
  async #handOver(program: ProgramProcess): Promise<void> {
    const { status, body } = await sendRequest(this.#address, START_REQUEST).catch(async (error: Error) => {
      // If the program has ended, its last words say more.
      await this.#waitUntilHealthy(program)
      throw error
    })
    if (status >= 300)
      throw new Error(`the program answered POST /start with status ${status}: ${new TextDecoder().decode(body)}`)
  }

  async stop(): Promise<void> {
    this.#stopping = true
    // Some programs end only when all their connections are closed.
    this.#connections?.destroy()
    const end = performance.now() + STOP_MS
    const { directory, writesWithin } = this.#program
    // Other programs are written for a peer, and store before they answer (SPEC Y5).
    if (directory !== undefined || writesWithin !== undefined) {
      const isIdle = await this.#process?.finishWrites(parseDuration(writesWithin ?? '0s')!, IDLE_MS)
      if (isIdle === false) this.#context.log('it is stopped while it is still busy; what it has not written is lost')
    }
    await this.#process?.stop(Math.min(KILL_MS, end - performance.now()))
    this.#outgoing.close()
  }

  async health(): Promise<void> {
    const { health } = this.#program
    if (health !== undefined) return await this.#process!.run(health, HEALTH_MS)
    // On a connection of its own: a program that accepts no more is not healthy.
    const { status, body } = await sendRequest(this.#address, HEALTH_REQUEST).catch((error: Error) => {
      const code = errorCode(error.cause)
      throw LIMITS.has(code) ? new NotStarted(error.message) : error
    })
    if (status >= 500)
      throw new Error(`the program answered GET ${HEALTH} with status ${status}: ${new TextDecoder().decode(body)}`)
  }

  http(step: Step): Promise<Value> {
    return this.#tunnels.receive(step)
  }

  /** The host connects clients of its version directly to the program (SPEC Y8). */
  get [PROGRAM_ADDRESS](): ServiceAddress | undefined {
    return this.#program.http ? this.#address : undefined
  }

  async request(method: string, args: Value[]): Promise<Value> {
    const { callId = '' } = this.#context
    const headers = { 'content-type': 'application/json', 'upstart-call-id': callId }
    const body = toJson(args, 'arguments')
    const request = { method: 'POST', path: `/${method}`, headers, body }
    return resultOf(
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
      ...hostVariables(this.#program.environment),
      UPSTART_STATE: directory,
      UPSTART_PEER: peer,
      UPSTART_GROUP: group ?? '',
      UPSTART_VERSION: String(version),
      ...(this.#makesCalls ? { UPSTART_CALLS: CALLS_SOCKET } : {}),
      ...(port === null ? { UPSTART_SOCKET: SOCKET } : { PORT: String(port) })
    }
  }

  /** For a service that listens on its own port, though another one was named. */
  #portHint(): string {
    const { listen } = this.#program
    if (typeof listen !== 'number' || !('port' in this.#address) || this.#address.port === listen) return ''
    return `; it has port ${listen} for itself only in a sandbox without network: let it listen on the port that PORT names, or install bubblewrap`
  }

  /** @throws Error with the last output of the program, if it ends or is not healthy in time */
  async #waitUntilHealthy(program: ProgramProcess): Promise<void> {
    const end = performance.now() + START_MS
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
          await program.stop(0)
          const text = `the program was not healthy within ${START_MS / 1000} s: ${(cause as Error).message}${this.#portHint()}`
          throw cause instanceof NotStarted ? new NotStarted(text) : new Error(text, { cause })
        }
        await delay(pauseMs)
      }
    }
  }
}

/** Ends the hosted process with its program. Running calls fail with `OutcomeUnknown`, and the host restarts both. */
async function endWith({ code, killer, reason }: Ending): Promise<void> {
  // A service that exits without an error was asked to by a signal, which it handled.
  const signal = killer ?? (code === 0 ? 'SIGTERM' : null)
  if (signal !== null) await endBy(signal, reason)
  process.stderr.write(`the program ended: ${reason}\n`)
  process.exit(1)
}

function resultOf(method: string, { status, type, body }: ProgramResponse): Value {
  if (status >= 200 && status < 300) {
    if (body.length === 0) return undefined
    const text = inAnswer(method, () => textOf(body, type))
    try {
      return inAnswer(method, () => fromJson(text))
    } catch (cause) {
      if (!(cause instanceof SyntaxError)) throw cause
      throw new Error(`the program answered POST /${method} without valid JSON: ${text.slice(0, 100)}`, { cause })
    }
  }
  const text = new TextDecoder().decode(body)
  const { detail, title } = /^application\/(problem\+)?json\b/.test(type) ? problemIn(text) : {}
  throw new CallError('ApplicationError', String(detail ?? title ?? (text || `HTTP status ${status}`)))
}

/** Some services declare JSON for every answer, and send something else with an error. */
function problemIn(text: string): { title?: unknown; detail?: unknown } {
  try {
    return Object(JSON.parse(text))
  } catch {
    return {}
  }
}

/** Names the method whose answer is refused. */
function inAnswer<Result>(method: string, read: () => Result): Result {
  try {
    return read()
  } catch (cause) {
    if (!(cause instanceof Refusal)) throw cause
    throw new Error(`the program answered POST /${method} with JSON that is refused: ${cause.message}`, { cause })
  }
}

/** @param wanted a port, or 0 for any; if it is taken, any other is returned */
async function freePort(wanted: number): Promise<number> {
  const found = await portAt('127.0.0.1', wanted)
  // A service that listens on `localhost` may get the other family.
  if (found !== null && (await portAt('::1', found)) !== null) return found
  return await freePort(0)
}

/** The port that can be opened there; null if another program has it. */
async function portAt(host: string, wanted: number): Promise<number | null> {
  const found = await probePort(wanted, host)
  if (typeof found === 'number') return found
  if (wanted === 0) throw found
  // Some systems have one family only.
  return hasCode(found, 'EADDRNOTAVAIL', 'EAFNOSUPPORT') ? wanted : null
}
