/**
 * One peer of a practice fleet: a process on this machine that outlives the command that started it. The process is
 * recorded with its start time, because the system reuses process ids.
 */
import { spawn } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { probePort } from '../../base/os/listening-ports.ts'
import { bootId, signal, startTimeOf } from '../../base/os/processes.ts'
import { PACKAGE_DIRECTORY } from '../../base/startup/package.ts'
import { PRACTICE_SECRETS } from '../../library/program/host-variables.ts'
import { readConfiguration } from '../../peer/config/configuration-loader.ts'
import type { Configuration } from '../../peer/config/settings.ts'
import { SPEED_VARIABLE } from '../../peer/config/test-speed.ts'
import { withToken } from '../../peer/dashboard/tokens.ts'

const POLL_MS = 50
const START_MS = 120_000
/** How long to wait for a peer to exit. A peer waits for its servers to stop, and their recipes may allow several minutes for that. */
const STOP_MS = 330_000

const NEW_FILE = '# The settings of a practice peer. Change them with "upstart host set".\nlogLevel: info\n'

interface RecordedProcess {
  pid: number
  started: string | null
  /** The settings with which it started. Releases up to 0.4.0 gave their peers no configuration file. */
  settings?: Configuration
}

async function identify(pid: number): Promise<string | null> {
  const started = await startTimeOf(pid)
  return started === null || process.platform !== 'linux' ? started : `${bootId()} ${started}`
}

/** The first line of a peer's output. */
interface Greeting {
  addresses: string[]
  http: string | null
  httpToken?: string
}

/** Returns a port of the loopback interface if it is still free, and otherwise 0, with which the peer chooses one. */
async function reusePort(port: string | undefined): Promise<number> {
  if (!port) return 0
  const probed = await probePort(Number(port), '127.0.0.1')
  return probed instanceof Error ? 0 : probed
}

export class LocalPeer {
  readonly data: string
  readonly log: string
  readonly ticket: string
  /** The peer's configuration file, which has the settings that the operator has changed. */
  readonly file: string
  /** The directory that stands for /etc/upstart-peer, as far as secrets are concerned. */
  readonly secrets: string
  /** The file that receives the peer's stdout. Its first line contains the peer's addresses. */
  readonly #output: string
  readonly #record: string

  /** @param data The peer's data directory. The log, the ticket and the other files are stored next to it. */
  constructor(data: string) {
    this.data = data
    this.log = `${data}.log`
    this.ticket = `${data}.ticket`
    this.file = `${data}.yaml`
    this.secrets = `${data}.secrets`
    this.#output = `${data}.out`
    this.#record = `${data}.process`
  }

  async isRunning(): Promise<boolean> {
    return (await this.#findProcess()) !== undefined
  }

  get #paths(): Pick<Configuration, 'data' | 'root'> {
    return { data: resolve(this.data), root: resolve(this.data, '../root.json') }
  }

  readFile(): Buffer {
    return existsSync(this.file) ? readFileSync(this.file) : Buffer.from(NEW_FILE)
  }

  /** Returns the settings in the configuration file, with the defaults of the others. @throws Refusal if the file is invalid */
  async readSettings(): Promise<Configuration> {
    const args = [
      `--data=${this.#paths.data}`,
      `--root=${this.#paths.root}`,
      ...(existsSync(this.file) ? ['--config', this.file] : [])
    ]
    return ((await readConfiguration(args)) as { configuration: Configuration }).configuration
  }

  /** Returns the settings with which the peer was last started, or undefined if it does not read its configuration file. */
  readStartSettings(): Configuration | undefined {
    const settings = this.#readRecord()?.settings
    // Earlier releases recorded placeholders for these paths, which must not look like a change.
    return settings && { ...settings, ...this.#paths }
  }

  /** Starts the peer on the loopback interface. */
  async start(root: string, flags: readonly string[]): Promise<void> {
    if (!existsSync(this.file)) await writeWhole(this.file, this.readFile())
    const settings = await this.readSettings()
    const paths = { data: this.data, root, ticket: this.ticket, config: this.file }
    const files = Object.entries(paths).flatMap(([flag, path]) => [`--${flag}`, resolve(path)])
    const program = join(PACKAGE_DIRECTORY, 'node/bin/upstart-peer.js')
    // The user's `UPSTART_` variables are removed, because they may be meant for a different peer.
    const env = Object.fromEntries(
      Object.entries(process.env).filter(([name]) => !name.startsWith('UPSTART_') || name === SPEED_VARIABLE)
    )
    env[PRACTICE_SECRETS] = resolve(this.secrets)
    const ports = await this.#choosePorts(settings)
    // The output has the dashboard's token, and the log quotes the services.
    const outputs = [openSync(this.#output, 'w', 0o600), openSync(this.log, 'a', 0o600)]
    // A practice fleet runs the user's own code, so it works without bubblewrap too.
    const sandbox = settings.sandbox === null ? ['--sandbox', 'auto'] : []
    const args = [program, ...files, ...ports, ...sandbox, ...flags]
    const child = spawn(process.execPath, args, { env, detached: true, stdio: ['ignore', ...outputs] })
    child.unref()
    for (const descriptor of outputs) closeSync(descriptor)
    const record: RecordedProcess = { pid: child.pid!, started: await identify(child.pid!), settings }
    await writeWhole(this.#record, Buffer.from(JSON.stringify(record)))
  }

  /** Returns the flags with which the peer keeps the ports of its last start, which other peers and open dashboards still use. */
  async #choosePorts({ http }: Configuration): Promise<string[]> {
    const last = this.#readGreeting()
    const listen = ['--listen', `/ip4/127.0.0.1/tcp/${await reusePort(last?.addresses[0]?.split('/')[4])}`]
    if (http !== '127.0.0.1:0') return listen
    return [...listen, '--http', `127.0.0.1:${await reusePort(URL.parse(last?.http ?? '')?.port)}`]
  }

  #readGreeting(): Greeting | undefined {
    if (!existsSync(this.#output)) return undefined
    const [line, rest] = readFileSync(this.#output, 'utf8').split('\n')
    return rest === undefined ? undefined : (JSON.parse(line!) as Greeting)
  }

  /** Returns the URL of the dashboard that the peer has printed, or null if it has none. */
  readDashboard(): string | null {
    const greeting = this.#readGreeting()
    return withToken(greeting?.http ?? null, greeting?.httpToken)
  }

  /** Waits until the running peer has printed its address. */
  async readAddress(): Promise<string> {
    for (const end = performance.now() + START_MS; performance.now() < end; await delay(POLL_MS)) {
      const greeting = this.#readGreeting()
      if (greeting !== undefined) return greeting.addresses[0]!
      if (!(await this.isRunning())) break
    }
    const last = readFileSync(this.log, 'utf8').trim().split('\n').at(-1)
    throw new Refusal('HostFailed', `the peer in ${this.data} did not start: ${last}`, { fix: `see ${this.log}` })
  }

  /** Stops the peer and waits until it has exited. @returns Whether the peer was running. */
  async stop(): Promise<boolean> {
    const pid = await this.#findProcess()
    if (pid !== undefined) signal(pid, 'SIGTERM')
    for (const end = performance.now() + STOP_MS; await this.isRunning(); await delay(POLL_MS))
      if (performance.now() > end)
        throw new Refusal('HostFailed', `the peer in ${this.data} (process ${pid}) did not stop`, {
          fix: `see ${this.log}`
        })
    removeFile(this.#record)
    return pid !== undefined
  }

  #readRecord(): RecordedProcess | undefined {
    return existsSync(this.#record) ? (JSON.parse(readFileSync(this.#record, 'utf8')) as RecordedProcess) : undefined
  }

  async #findProcess(): Promise<number | undefined> {
    const record = this.#readRecord()
    return record?.started != null && record.started === (await identify(record.pid)) ? record.pid : undefined
  }
}
