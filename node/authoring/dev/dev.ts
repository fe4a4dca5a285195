/**
 * `upstart dev` (SPEC C34): the classes of an upgrade's directory on one peer without a fleet, for their author. The process, the runtime
 * and the way to call them are those of a peer. Whatever it opens is on the loopback.
 */
import { existsSync, type FSWatcher, mkdirSync, watch } from 'node:fs'
import type { Server } from 'node:http'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pino } from 'pino'
import { CallError, Refusal } from '../../../src/errors.ts'
import { HTTP_METHOD } from '../../../src/http-method.ts'
import type { CallRequest, Value } from '../../../src/versions/author-api.ts'
import { asCalled, withoutFormMethods } from '../../../src/versions/form-methods.ts'
import { encodeArguments, MAX_TIMEOUT_MS } from '../../encoding/call.ts'
import { interruption, withProcesses, withTemporaryDirectory } from '../../files/temporary-directories.ts'
import type { Outward } from '../../host-protocol/host.ts'
import { createApplication } from '../../http/base-server.ts'
import { addCalls } from '../../http/gateway/calls.ts'
import type { Gateway } from '../../http/gateway/gateway.ts'
import { MemoryBudget } from '../../http/gateway/memory-budget.ts'
import { openPort, urlOf } from '../../http/listener.ts'
import { Replicated } from '../../library/replicated/replicated.ts'
import { probePort } from '../../os/listening-ports.ts'
import { type BuiltClass, buildClasses } from './built-classes.ts'
import { PEER, RunningClass } from './running-class.ts'

export interface DevInit {
  /** Directory of `upgrade.ts`. */
  source: string
  /** For the state of the objects. @default a temporary one */
  data: string | undefined
  /** A copy of real state to begin with, which the upgrade converts first. @default none */
  state?: { directory: string; parents: readonly string[] } | undefined
  /** Upgrade files of earlier versions, whose callers are then served, too. @default those of `state` */
  parents?: readonly string[] | undefined
  /** Port for calls to the first class; the next ones follow. @default 4400, or free ones */
  port: number | undefined
  /** Port of the debugger of the first class; the next ones follow. Every user of the host reaches them. @default no debugger */
  inspector: number | undefined
  /** What the objects print, and what happens to them. */
  say(line: string): void
  /** Called when a class can be called. */
  ready(listener: DevListener): void
}

export interface DevListener {
  class: string
  version: number
  url: string
  /** Those for callers; none for a service, whose clients send requests to the address. */
  methods: string[]
  /** Port of the debugger, if there is one. */
  inspector: number | null
}

const LOOPBACK = '127.0.0.1'
const FIRST_PORT = 4400
const HEADERS_MS = 10_000
/** Editors write a file in several steps. */
const SETTLE_MS = 100
/** What node says of its inspector, which is told already. */
const OF_INSPECTOR = /^(Debugger (listening|attached|ending)|For help, see: |Waiting for the debugger to disconnect)/

const add = (port: number | undefined, at: number): number | undefined => (port === undefined ? undefined : port + at)

/** The given port, else the preferred one, or a free one where another program has that. */
async function portFor(given: number | undefined, preferred: number): Promise<number> {
  if (given !== undefined) return given
  for (const port of [preferred, 0]) {
    const found = await probePort(port, LOOPBACK)
    if (typeof found === 'number') return found
  }
  throw new Refusal('AddressInUse', `no port is free on ${LOOPBACK}`, { fix: 'end another program' })
}

/** Runs until the user interrupts it. */
export async function dev(init: DevInit): Promise<void> {
  await withTemporaryDirectory(join(tmpdir(), 'upstart-dev-'), async (work) => {
    const interrupted = interruption()
    const session = new Session(init, work)
    await withProcesses(
      () => session.kill(),
      async () => {
        try {
          const isStarted = await Promise.race([session.start().then(() => true), interrupted.then(() => false)])
          // What starts may hang, such as a transform. It ends with this process, and so do its files.
          if (!isStarted) process.exit(0)
          await interrupted
        } finally {
          await session.close()
        }
      }
    )
  })
}

class Session {
  readonly #init: DevInit
  readonly #work: string
  readonly #running = new Map<string, RunningClass>()
  /** CLASS@VERSION of each port. */
  readonly #opened = new Set<string>()
  readonly #servers: Server[] = []
  readonly #services: Gateway[] = []
  readonly #budget = new MemoryBudget()
  #watchers: FSWatcher[] = []
  #hash = ''
  #isClosed = false
  #settling: NodeJS.Timeout | undefined
  #reloading = Promise.resolve()
  #lastCall = 0

  constructor(init: DevInit, work: string) {
    this.#init = init
    this.#work = work
  }

  async start(): Promise<void> {
    const { source, state, data } = this.#init
    if (state !== undefined) {
      if (data !== undefined && existsSync(data))
        throw new Refusal('Usage', `--data ${data} exists, and --state would replace what is there`, {
          fix: 'leave out one of them'
        })
      const { convertState } = await import('./converted-state.ts')
      mkdirSync(this.#data, { recursive: true, mode: 0o700 })
      const say = (line: string): void => this.#init.say(line)
      const init = { source, state: state.directory, parents: state.parents, work: this.#work, say }
      await convertState(init, (className) => join(this.#data, className))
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
    const { source, state, parents = state?.parents } = this.#init
    const { classes, sources, hash } = await buildClasses(source, join(this.#work, 'built'), parents)
    if (this.#isClosed) return
    this.#watch(sources)
    if (hash === this.#hash) return
    const isFirst = this.#hash === ''
    this.#hash = hash
    for (const built of classes) {
      const running = this.#running.get(built.name)
      if (running === undefined) await this.#add(built)
      else if (running.version === built.version) await running.reload(built)
      else
        throw new Refusal('Usage', `${built.name} was started as version ${running.version}`, {
          fix: 'start "upstart dev" again'
        })
    }
    // These ports come last, so that the ports of the classes do not depend on how many older versions there are.
    for (const running of this.#running.values()) await this.#open(running, running.versions)
    if (!isFirst) this.#init.say('reloaded')
  }

  #watch(directories: readonly string[]): void {
    for (const watcher of this.#watchers) watcher.close()
    this.#watchers = directories.map((directory) => watch(directory, () => this.#onChange()))
  }

  #onChange(): void {
    clearTimeout(this.#settling)
    this.#settling = setTimeout(() => {
      this.#reloading = this.#reloading
        .then(() => this.#build())
        .catch((error: Error) => this.#init.say(`not reloaded, the previous code still runs: ${error.message}`))
    }, SETTLE_MS)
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
    await running.started()
    await this.#open(running, running.versions.slice(0, built.required))
  }

  /** Opens a port for each of the versions that has none yet. */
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

  /** Opens the same routes as `--gateway` of a peer. */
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
    addCalls(app, { class: running.name, version, place }, { call, interfaceOf }, this.#budget)
    await app.ready()
    await openPort(app.server, place, 'gateway')
    this.#servers.push(app.server)
    return urlOf(app.server, place).replace(/\/$/, '')
  }

  async #call(request: CallRequest): Promise<Value> {
    const { class: className, version, method, id, timeoutMs = MAX_TIMEOUT_MS, signal } = request
    this.#lastCall += 1
    const callId = id ?? `${PEER}.${this.#lastCall}`
    const call = { version, method, args: encodeArguments(request), callId, held: false, timeoutMs, signal }
    return (await this.#at(className).call(call)).value
  }

  #at(className: string): RunningClass {
    const running = [...this.#running.values()].find(({ name }) => name === className)
    if (running !== undefined) return running
    throw new CallError(
      'Unavailable',
      `${className} does not run here; this upgrade has ${[...this.#running.keys()].join(', ')}`
    )
  }

  #outwardOf(name: string): Outward {
    return {
      call: (call) => this.#at(call.class).call(call),
      members: () => [{ peer: PEER, self: true, reachable: true }],
      log: (message, { stream: _, link: __, stack, ...fields }) => {
        if (OF_INSPECTOR.test(message)) return
        const named = Object.entries(fields).map(([field, value]) => `${field}=${String(value)}`)
        const first = [`${name}: ${message}`, ...named].join('  ')
        this.#init.say(typeof stack === 'string' ? `${first}\n  ${stack.replaceAll('\n', '\n  ')}` : first)
      }
    }
  }
}
