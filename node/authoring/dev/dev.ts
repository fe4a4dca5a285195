/**
 * Implements `upstart dev`, which runs the classes of an upgrade locally, without a fleet. It uses the same
 * processes, runtime and HTTP routes as a real peer. All of its ports listen on loopback only.
 */
import { existsSync, type FSWatcher, mkdirSync, watch } from 'node:fs'
import type { Server } from 'node:http'
import { join, resolve } from 'node:path'
import { pino } from 'pino'
import { CallError, Refusal } from '../../../src/errors.ts'
import { HTTP_METHOD } from '../../../src/http-method.ts'
import { describeMissingStandIn, StandIn } from '../../../src/spec/stages/stand-in.ts'
import type { CallRequest, Value } from '../../../src/versions/author-api.ts'
import { PROVIDED } from '../../../src/versions/chain-interface.ts'
import { asCalled, withoutFormMethods } from '../../../src/versions/form-methods.ts'
import { encodeArguments, MAX_TIMEOUT_MS } from '../../base/encoding/call.ts'
import { Encoded } from '../../base/encoding/encoded-value.ts'
import { interruption, withProcesses, withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { probePort } from '../../base/os/listening-ports.ts'
import { Replicated } from '../../library/replicated/replicated.ts'
import { formatListenerUrl, openPort } from '../../peer/dashboard/listener.ts'
import { addCalls } from '../../peer/gateway/calls.ts'
import type { Gateway } from '../../peer/gateway/gateway.ts'
import { MemoryBudget } from '../../peer/gateway/memory-budget.ts'
import { createApplication } from '../../peer/listeners/base-server.ts'
import type { Outward } from '../../peer/process-protocol/host.ts'
import { importStandIn } from '../check/stand-in-module.ts'
import { type BuiltClass, buildClasses } from './built-classes.ts'
import { PEER, RunningClass } from './running-class.ts'

export interface DevInit {
  /** The directory that contains `upgrade.ts`. */
  source: string
  /** The directory for the state of the objects. @default a temporary directory */
  data: string | undefined
  /** The directory with real state to start from. A copy of that state is upgraded first. */
  state: string | undefined
  /** The upgrade files of earlier versions. If they are given, callers of those versions are served too. */
  parents: readonly string[]
  /** The port for calls to the first class. Further classes get consecutive ports. @default 4400, or any free port */
  port: number | undefined
  /**
   * The debugger port of the first class. Further classes get consecutive ports. Every user of the host can connect to these
   * ports.
   * @default no debugger
   */
  inspector: number | undefined
  /** Prints a line of an object's output, or a message about an object. */
  say(line: string): void
  /** Called when a version of a class is ready to accept calls. */
  ready(listener: DevListener): void
}

export interface DevListener {
  class: string
  version: number
  url: string
  /** The methods that callers can use. The list is empty for an HTTP service, whose clients send requests directly to `url`. */
  methods: string[]
  /** The debugger port, or null if there is no debugger. */
  inspector: number | null
}

const LOOPBACK = '127.0.0.1'
const FIRST_PORT = 4400
const HEADERS_MS = 10_000
/** The delay between a file change and the rebuild. It is needed because editors save a file in several steps. */
const SETTLE_MS = 100
/** Matches Node's own messages about the inspector. They are hidden, because `dev` prints the debugger port itself. */
const INSPECTOR_MESSAGE =
  /^(Debugger (listening|attached|ending)|For help, see: |Waiting for the debugger to disconnect)/

const add = (port: number | undefined, at: number): number | undefined => (port === undefined ? undefined : port + at)

/** Returns the given port. If none is given, it returns the preferred port, or any free port if the preferred one is in use. */
async function portFor(given: number | undefined, preferred: number): Promise<number> {
  if (given !== undefined) return given
  for (const port of [preferred, 0]) {
    const found = await probePort(port, LOOPBACK)
    if (typeof found === 'number') return found
  }
  throw new Refusal('AddressInUse', `no port is free on ${LOOPBACK}`, { fix: 'stop another program to free up a port' })
}

/** Runs until the user interrupts it. */
export async function dev(init: DevInit): Promise<void> {
  await withScratchDirectory('dev', async (work) => {
    const interrupted = interruption()
    const session = new Session(init, work)
    await withProcesses(
      () => session.kill(),
      async () => {
        try {
          const isStarted = await Promise.race([session.start().then(() => true), interrupted.then(() => false)])
          // Startup may hang, for example in a migration, so exit without waiting for it. Exiting kills any processes that have
          // been started and removes any files that have been created.
          if (!isStarted) process.exit(0)
          await interrupted
        } finally {
          await session.close()
        }
      }
    )
  })
}

/**
 * One run of `upstart dev`. It owns the running classes and their ports, and rebuilds the classes when a source file changes.
 * Reloads run one at a time, and ports stay open across them.
 */
class Session {
  readonly #init: DevInit
  readonly #work: string
  readonly #running = new Map<string, RunningClass>()
  /** The versions that have an open port, as CLASS@VERSION. */
  readonly #opened = new Set<string>()
  readonly #servers: Server[] = []
  readonly #services: Gateway[] = []
  readonly #budget = new MemoryBudget()
  #watchers: FSWatcher[] = []
  #hash = ''
  #classes: readonly BuiltClass[] = []
  /** It keeps its state until its own code changes. */
  #standIn = new StandIn(undefined)
  #standInPath: string | undefined
  #isClosed = false
  #settling: NodeJS.Timeout | undefined
  #reloading = Promise.resolve()
  #lastCall = 0

  constructor(init: DevInit, work: string) {
    this.#init = init
    this.#work = work
  }

  async start(): Promise<void> {
    const { state, data } = this.#init
    if (state !== undefined) {
      if (data !== undefined && existsSync(data))
        throw new Refusal('Usage', `--data ${data} already exists, and --state would overwrite its contents`, {
          fix: 'omit one of the two options'
        })
      const { convertState } = await import('./converted-state.ts')
      mkdirSync(this.#data, { recursive: true, mode: 0o700 })
      await convertState({ ...this.#init, state, work: this.#work }, (className) => join(this.#data, className))
    }
    await this.#build()
  }

  get #data(): string {
    const { data } = this.#init
    return data === undefined ? join(this.#work, 'state') : resolve(data)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#settling)
    for (const watcher of this.#watchers) watcher.close()
    await this.#reloading
    for (const server of this.#servers) {
      server.close()
      server.closeAllConnections()
    }
    await Promise.all(this.#services.map((one) => one.close(0)))
    await Promise.all([...this.#running.values()].map((one) => one.close()))
  }

  kill(): void {
    for (const one of this.#running.values()) one.kill()
  }

  async #build(): Promise<void> {
    const { source, parents } = this.#init
    const { classes, sources, standIn, hash } = await buildClasses(source, join(this.#work, 'built'), parents)
    if (this.#isClosed) return
    this.#watch(sources)
    this.#classes = classes
    await this.#loadStandIn(standIn)
    if (hash === this.#hash) return
    const isFirst = this.#hash === ''
    this.#hash = hash
    for (const built of classes) {
      const running = this.#running.get(built.name)
      if (running === undefined) await this.#add(built)
      else if (running.version === built.version) await running.reload(built)
      else
        throw new Refusal(
          'Usage',
          `${built.name} was started as version ${running.version}, but its sources now declare version ${built.version}`,
          {
            fix: 'restart "upstart dev"'
          }
        )
    }
    // These ports are assigned last, so that the ports of the classes do not depend on how many older versions there are.
    for (const running of this.#running.values()) await this.#open(running, running.versions)
    if (!isFirst) this.#init.say('reloaded')
  }

  async #loadStandIn(path: string | undefined): Promise<void> {
    if (path !== this.#standInPath) this.#standIn = new StandIn(await importStandIn(path))
    this.#standInPath = path
    const missing = this.#standIn.listMissing(this.#classes.flatMap(({ needs }) => [...needs.values()]))
    if (missing.length > 0)
      this.#init.say(
        `${describeMissingStandIn(missing.join(', '))}, so the methods that need one fail; write standIn: './stand-in.ts' in upgrade.ts`
      )
  }

  #watch(directories: readonly string[]): void {
    for (const watcher of this.#watchers) watcher.close()
    this.#watchers = directories.map((directory) => watch(directory, () => this.#onChange()))
  }

  #onChange(): void {
    clearTimeout(this.#settling)
    this.#settling = setTimeout(() => {
      this.#reloading = this.#reloading.then(() => this.#build()).catch((error: Error) => this.#reportFailure(error))
    }, SETTLE_MS)
  }

  /** Reports a failed reload. The previous code may also have failed to restart, for example because the new code changed the state. */
  async #reportFailure({ message }: Error): Promise<void> {
    const outcomes = await Promise.allSettled([...this.#running.values()].map(({ process }) => process))
    const stopped = [...this.#running.keys()].filter((_, at) => outcomes[at]!.status === 'rejected')
    const state =
      stopped.length === 0 ? 'the previous code is still running' : `and ${stopped.join(', ')} is not running`
    this.#init.say(`not reloaded, ${state}: ${message}`)
  }

  async #add(built: BuiltClass): Promise<void> {
    if (this.#isClosed) return
    const at = this.#running.size
    const inspector = add(this.#init.inspector, at)
    const running = new RunningClass({
      built,
      data: this.#data,
      work: join(this.#work, 'processes'),
      inspector,
      outward: this.#outwardOf(built.name)
    })
    this.#running.set(built.name, running)
    await running.process
    await this.#open(running, running.versions.slice(0, built.required))
  }

  /** Opens a port for each of the given versions that does not have one yet. */
  async #open(running: RunningClass, versions: readonly number[]): Promise<void> {
    for (const version of versions) {
      const link = `${running.name}@${version}`
      if (this.#opened.has(link) || this.#isClosed) continue
      this.#opened.add(link)
      this.#init.ready({
        class: running.name,
        version,
        url: await this.#listen(running, version),
        methods: Object.keys(withoutFormMethods(running.interfaceOf(version)!.methods)).filter(
          (name) => name !== HTTP_METHOD && !(name in Replicated.methods)
        ),
        inspector: running.inspector ?? null
      })
    }
  }

  /** Opens a port with the same routes as a peer's `--gateway`, and returns its URL. */
  async #listen(running: RunningClass, version: number): Promise<string> {
    const at = this.#servers.length + this.#services.length
    const place = { host: LOOPBACK, port: await portFor(add(this.#init.port, at), FIRST_PORT + at) }
    if (Object.keys(running.interfaceOf(version)!.methods).join() === HTTP_METHOD) {
      const { openServicePort } = await import('./service-ports.ts')
      this.#services.push(await openServicePort({ running, version, place: `${LOOPBACK}:${place.port}` }))
      return `http://${LOOPBACK}:${place.port}`
    }
    const log = pino({ level: 'silent' })
    const app = createApplication({ place, flag: 'gateway', log, headersMs: HEADERS_MS, requestMs: 0 })
    const call = (request: CallRequest): Promise<Value> => this.#call(request)
    const interfaceOf = (_: string, of: number) => {
      const found = running.interfaceOf(of)
      return found && asCalled(found)
    }
    const signaturesOf = (_: string, of: number) => running.signaturesOf(of)
    addCalls(app, { class: running.name, version, place }, { call, interfaceOf, signaturesOf }, this.#budget)
    await app.ready()
    await openPort(app.server, place, 'gateway')
    this.#servers.push(app.server)
    return formatListenerUrl(app.server, place).replace(/\/$/, '')
  }

  async #call(request: CallRequest): Promise<Value> {
    const { class: className, version, method, id, timeoutMs = MAX_TIMEOUT_MS, signal } = request
    this.#lastCall += 1
    const callId = id ?? `${PEER}.${this.#lastCall}`
    const call = { version, method, args: encodeArguments(request), callId, held: false, timeoutMs, signal }
    return (await this.#at(className).call(call)).value
  }

  #at(className: string): RunningClass {
    const running = this.#running.get(className)
    if (running !== undefined) return running
    throw new CallError(
      'Unavailable',
      `${className} is not running here; this upgrade contains ${[...this.#running.keys()].join(', ')}`
    )
  }

  async #callOutward(caller: string, call: Parameters<Outward['call']>[0]): Promise<Encoded> {
    if (call.class !== PROVIDED)
      return await this.#at(call.class).call({ ...call, source: { peer: PEER, via: 'class' } })
    const needs = this.#classes.find(({ name }) => name === caller)?.needs
    const decoded = { ...call, args: call.args.value as Value[] }
    return Encoded.of(await this.#standIn.answer(decoded, (version) => needs?.get(version)))
  }

  #outwardOf(name: string): Outward {
    return {
      call: (call) => this.#callOutward(name, call),
      members: () => [{ peer: PEER, self: true, reachable: true }],
      hosts: (className) => (this.#running.has(className) ? [{ peer: PEER, self: true, reachable: true }] : []),
      log: (message, { stream: _, link: __, stack, ...fields }) => {
        if (INSPECTOR_MESSAGE.test(message)) return
        const named = Object.entries(fields).map(([field, value]) => `${field}=${String(value)}`)
        const first = [`${name}: ${message}`, ...named].join('  ')
        this.#init.say(typeof stack === 'string' ? `${first}\n  ${stack.replaceAll('\n', '\n  ')}` : first)
      }
    }
  }
}
