/** Starts, restarts and stops the `upstart-peer` processes of one fleet on this host. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { freePort } from './free-port.ts'

const PROGRAM = fileURLToPath(new URL('../../node/bin/upstart-peer.js', import.meta.url))
/** A peer needs one CPU second to start, so starting more peers at once would only delay all of them. */
const STARTING_AT_ONCE = 4
/** A daemon without running calls exits within 5 seconds of being asked to stop. */
const END_MS = 6_000
/**
 * The daemon sets V8 flags after its start, and V8 rejects cached code that was compiled with other flags. If daemons and tests shared a cache
 * directory, each would keep recompiling what the other had cached.
 */
const SHARED = process.env['NODE_COMPILE_CACHE']
/** Pino's log level for warnings. */
const WARNING = 40

export interface DaemonInit {
  name: string
  group: string
  bootstrap?: readonly string[]
  /** Further options of `upstart-peer`. */
  flags?: readonly string[]
  environment?: NodeJS.ProcessEnv
  /** A prefix for the command, for example to run it in a network namespace. */
  inside?: readonly string[]
  /** The path of the program. @default the program in this checkout */
  program?: string
  /** Options of Node itself. */
  nodeFlags?: readonly string[]
}

export interface Daemon {
  readonly name: string
  readonly group: string
  readonly peer: string
  readonly addresses: string[]
  /** The URL of the peer's dashboard. */
  readonly http: string
  /** The lines of the peer's log, including the lines of its earlier processes. */
  readonly stderr: string[]
  process: ChildProcess
}

const hasEnded = ({ exitCode, signalCode }: ChildProcess): boolean => exitCode !== null || signalCode !== null

/** A cache holds the compiled code of only one daemon program, so two releases would keep replacing each other's. */
const isOtherRelease = (args: readonly string[]): boolean =>
  args.some((one) => one.endsWith('/upstart-peer.js') && one !== PROGRAM)

/** No daemon outlives this process. */
const running = new Set<ChildProcess>()
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
})

export class Daemons {
  readonly all: Daemon[] = []
  readonly #directory: string
  readonly #root: string
  readonly #commands = new Map<Daemon, readonly string[]>()
  /** Every process that was started, including those that are not up yet. */
  readonly #children: ChildProcess[] = []
  /** How often `end` has been called. */
  #ends = 0
  /** The daemons that are expected to exit. */
  readonly #ending = new Set<ChildProcess>()
  readonly #ended = Promise.withResolvers<never>()

  /** @param root path of the fleet's root.json */
  constructor(directory: string, root: string) {
    this.#directory = directory
    this.#root = root
    this.#ended.promise.catch(() => undefined) // reported by `guard`
  }

  /** Starts an `upstart-peer` and waits until it is up. */
  async spawn({ name, group, bootstrap = [], flags = [], inside = [], ...more }: DaemonInit): Promise<Daemon> {
    const args = ['--data', join(this.#directory, name), '--root', this.#root, '--group', group]
    for (const address of bootstrap) args.push('--bootstrap', address)
    const command = [...inside, process.execPath, ...(more.nodeFlags ?? []), more.program ?? PROGRAM, ...args, ...flags]
    return await this.launch(command, more.environment, name, group)
  }

  /** Starts several peers, each on a port that it can reuse after a restart. All peers except the first know only the first. */
  async spawnAll(inits: readonly DaemonInit[], onStart: () => void = () => undefined): Promise<void> {
    const ends = this.#ends
    const start = async (init: DaemonInit): Promise<Daemon> => {
      const listen = ['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`]
      if (this.#ends !== ends) throw new Error(`the fleet was stopped before ${init.name} had started`)
      const bootstrap = this.all.slice(0, 1).flatMap(({ addresses }) => addresses)
      const daemon = await this.spawn({ ...init, bootstrap, flags: [...(init.flags ?? []), ...listen] })
      onStart()
      return daemon
    }
    // The first peer fills the compile cache for all the others.
    await start(inits[0]!)
    const left = inits.slice(1).values()
    const startNext = async (): Promise<void> => {
      for (const init of left) await start(init)
    }
    await Promise.all(Array.from({ length: STARTING_AT_ONCE }, startNext))
    const place = new Map(inits.map(({ name }, index) => [name, index]))
    this.all.sort((a, b) => place.get(a.name)! - place.get(b.name)!)
  }

  /** Runs a command that starts a peer, in the fleet's folder, and waits until the peer is up. */
  async launch(command: readonly string[], environment?: NodeJS.ProcessEnv, name = '', group = ''): Promise<Daemon> {
    const stderr: string[] = []
    const started = await this.#start(command, environment, stderr)
    const daemon = { name, group, stderr, ...started }
    this.#commands.set(daemon, command)
    this.all.push(daemon)
    return daemon
  }

  /** Stops a daemon and waits until it has exited. After SIGKILL, its child processes keep running for a moment. */
  async stop({ process: child }: Daemon, signal: 'SIGTERM' | 'SIGKILL' = 'SIGKILL'): Promise<void> {
    this.#ending.add(child)
    if (hasEnded(child)) return
    const exit = once(child, 'exit')
    child.kill(signal)
    await exit
  }

  /** Restarts a daemon with the same command and data. @param environment variables that apply only to the new process */
  async restart(daemon: Daemon, environment?: NodeJS.ProcessEnv): Promise<void> {
    const started = await this.#start(this.#commands.get(daemon)!, environment, daemon.stderr)
    if (started.addresses[0] !== daemon.addresses[0])
      throw new Error(
        `${daemon.name} listens on ${started.addresses[0]} after its restart, before on ${daemon.addresses[0]}`
      )
    Object.assign(daemon, started)
  }

  /** Rejects if `work` rejects, or if a daemon exits unexpectedly. */
  async guard<Result>(work: Promise<Result>): Promise<Result> {
    return await Promise.race([work, this.#ended.promise])
  }

  /** Returns the warnings in the logs of all daemons, in chronological order for each daemon. */
  warnings(): string[] {
    return this.all.flatMap(({ name, stderr }) =>
      stderr.flatMap((line) => {
        // A line that is not JSON is the crash output of the runtime.
        if (!line.startsWith('{')) return line.trim() === '' ? [] : [`${name}: ${line}`]
        const { level, msg, time: _, ...rest } = JSON.parse(line) as { level: number; time: number; msg: string }
        return level < WARNING ? [] : [`${name}: ${msg} ${JSON.stringify(rest)}`]
      })
    )
  }

  /** @param signal with SIGTERM, each daemon shuts down cleanly, along with its child processes */
  async end(signal: 'SIGTERM' | 'SIGKILL' = 'SIGKILL'): Promise<void> {
    this.#ends += 1
    const children = new Set([...this.#children, ...this.all.map(({ process: child }) => child)])
    for (const child of children) this.#ending.add(child)
    const left = [...children].filter((child) => !hasEnded(child))
    await Promise.all(
      left.map(async (child) => {
        const exit = once(child, 'exit')
        child.kill(signal)
        const timer = setTimeout(() => child.kill('SIGKILL'), END_MS)
        await exit
        clearTimeout(timer)
      })
    )
  }

  /** Writes each log to NAME.log, next to the peer's data directory. */
  async saveLogs(): Promise<void> {
    for (const { name, stderr } of this.all) await writeFile(join(this.#directory, `${name}.log`), stderr.join('\n'))
  }

  async #start([command, ...args]: readonly string[], environment: NodeJS.ProcessEnv = {}, stderr: string[]) {
    const env: NodeJS.ProcessEnv = { ...process.env, ...environment }
    if (SHARED !== undefined && env['NODE_COMPILE_CACHE'] === SHARED)
      env['NODE_COMPILE_CACHE'] = join(SHARED, isOtherRelease(args) ? 'other-daemons' : 'daemons')
    const child = spawn(command!, args, { cwd: this.#directory, stdio: ['ignore', 'pipe', 'pipe'], env })
    running.add(child)
    this.#children.push(child)
    createInterface({ input: child.stderr! }).on('line', (line) => stderr.push(line))
    const exit = once(child, 'exit').then(([code, signal]): never => {
      running.delete(child)
      throw new Error(`upstart-peer ended (${signal ?? `exit code ${code}`}): ${stderr.slice(-20).join('\n')}`)
    })
    exit.catch((reason: Error) => {
      if (!this.#ending.has(child)) this.#ended.reject(reason)
    })
    const [line] = await Promise.race([
      once(createInterface({ input: child.stdout! }), 'line') as Promise<[string]>,
      exit
    ])
    const { peer, addresses, http } = JSON.parse(line) as { peer: string; addresses: string[]; http: string }
    return { process: child, peer, addresses, http }
  }
}

export { freePort }
