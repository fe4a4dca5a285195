/** A host with one unit, whose systemd, apt and dpkg are models. The agent under test works on real files in a temporary directory. */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Duplex, duplexPair, PassThrough } from 'node:stream'
import { serve } from '../../../../../node/platform/servers/root-agent/agent.ts'
import { GRANTS_FILE } from '../../../../../node/platform/servers/root-agent/grants.ts'
import { MESSAGE_IDS } from '../../../../../node/platform/servers/root-agent/own-exit.ts'
import {
  type Account,
  NOT_FOUND,
  type Result,
  type System
} from '../../../../../node/platform/servers/root-agent/system.ts'
import { serveHooks } from '../../../../../node/platform/servers/units/hook-runner.ts'

export const UNIT = 'db.service'
const IDS: Readonly<Record<string, [uid: number, ...gids: number[]]>> = {
  root: [0, 0],
  toor: [0, 5],
  wheel: [900, 900, 0],
  db: [101, 102],
  'upstart-peer': [105, 106],
  dynamic: [62_000, 62_000],
  sudo: [107, 27],
  probe: [103, 104]
}

const ok = (stdout = ''): Result => ({ code: 0, stdout, stderr: '' })
const failed = (stderr: string, code = 100): Result => ({ code, stdout: '', stderr })

/** The agent and the hook runner, which may be those of an earlier release. */
export interface AgentCode {
  serve: typeof serve
  serveHooks: typeof serveHooks
}

export class FakeHost {
  readonly root = mkdtempSync(join(tmpdir(), 'agent-'))
  /** Every program that the agent has run, with its arguments. */
  readonly commands: string[] = []
  /** What has happened to the server: `stop`, `install VERSION` and `start VERSION`. */
  readonly events: string[] = []
  readonly hookAccounts: Account[] = []
  readonly journal = new PassThrough()
  readonly unit: Record<string, string> = {
    ...{ LoadState: 'loaded', ActiveState: 'active', SubState: 'running', Result: 'success' },
    ...{ User: 'db', MainPID: String(process.pid), InvocationID: 'run-0', NRestarts: '0' }
  }
  readonly installed = new Map([['db', { version: '1', status: 'installed' }]])
  /** The versions in apt's lists, and in the repository. `apt-get update` copies the latter. */
  listed = ['1', '2']
  published = ['1', '2']
  /** Lines that a simulated installation prints in addition. */
  plan = ''
  hasApt = true
  /** The result with which the next stop ends. */
  stopResult = 'success'
  /** Called before each program runs. If it returns a result, the program does not run. */
  intercept: (command: string) => Promise<Result | undefined> | Result | undefined = () => undefined
  readonly #connections = new Set<Duplex>()
  readonly #agents: Promise<void>[] = []
  /** What systemd has logged about the unit. */
  readonly #logged: string[] = []
  #runs = 0
  #now = 0
  #loadedDropIn = ''

  readonly #code: AgentCode

  constructor(code: AgentCode = { serve, serveHooks }) {
    this.#code = code
    for (const path of ['etc', 'run', 'var/lib/dpkg/updates', 'var/lib/dpkg/info'])
      mkdirSync(this.path(path), { recursive: true })
    writeFileSync(this.path('var/lib/dpkg/status'), 'Package: db\nVersion: 1\n')
    this.grant({ [UNIT]: { packages: ['db'] } })
    this.unpack('db', '1')
    this.#markStart()
  }

  /** Installs a package without restarting the unit. */
  unpack(name: string, version: string): void {
    const list = this.path(`var/lib/dpkg/info/${name}.list`)
    this.installed.set(name, { version, status: 'installed' })
    writeFileSync(list, '')
    utimesSync(list, 0, this.#tick())
  }

  #markStart(): void {
    this.unit['InactiveExitTimestamp'] = `Mon ${this.#tick().toISOString().replace('T', ' ').replace('Z', '000 UTC')}`
  }

  /** Returns a time that is later than all earlier events. */
  #tick(): Date {
    this.#now = Math.max(this.#now, Date.now()) + 2
    return new Date(this.#now)
  }

  path(path: string): string {
    return join(this.root, path)
  }

  grant(grants: object): void {
    writeFileSync(this.path(GRANTS_FILE), JSON.stringify(grants), { mode: 0o644 })
  }

  get dropIn(): string {
    const path = this.path(`etc/systemd/system/${UNIT}.d/upstart-peer.conf`)
    return existsSync(path) ? readFileSync(path, 'utf8') : ''
  }

  /** Starts an agent, and returns the peer's end of its connection. */
  readonly connect = (): Duplex => {
    const [near, far] = duplexPair()
    for (const end of [near, far]) end.once('close', () => [near, far].map((one) => one.destroy()))
    this.#connections.add(far)
    const system: System = {
      root: this.root,
      lockWaitMs: 0,
      owner: process.getuid!(),
      run: async (words, cwd) => {
        this.commands.push(words.join(' '))
        return (await this.intercept(words.join(' '))) ?? this.#run(words, cwd)
      },
      follow: () => this.journal.pipe(new PassThrough()),
      becomeHookRunner: (account, id) => {
        this.hookAccounts.push(account)
        void this.#code.serveHooks(far.removeAllListeners('data'), id)
      }
    }
    this.#agents.push(this.#code.serve(far, system))
    return near
  }

  /** Cuts all connections, as the death of the agents does. */
  disconnect(): void {
    for (const connection of this.#connections) connection.destroy()
    this.#connections.clear()
  }

  async remove(): Promise<void> {
    this.disconnect()
    await Promise.all(this.#agents)
    rmSync(this.root, { recursive: true, force: true })
  }

  /** Starts the unit with whatever is installed, unless it is active. */
  start(restarts = 0): void {
    if (this.unit['ActiveState'] === 'active') return
    this.#runs += 1
    this.#markStart()
    this.#log('started')
    Object.assign(this.unit, { ActiveState: 'active', SubState: 'running', Result: 'success' })
    Object.assign(this.unit, {
      MainPID: String(process.pid),
      InvocationID: `run-${this.#runs}`,
      NRestarts: String(restarts)
    })
    this.events.push(`start ${this.#loadedDropIn === '' ? this.installed.get('db')?.version : 'drop-in'}`)
  }

  #log(...names: (keyof typeof MESSAGE_IDS)[]): void {
    this.unit['StateChangeTimestampMonotonic'] = String(this.#logged.push(...names.map((name) => MESSAGE_IDS[name])))
  }

  /** Ends the unit's process. */
  end(result = 'success', hasStopJob = result === 'success'): void {
    if (hasStopJob) this.#log('stopping', 'succeeded', 'stopped')
    else if (result === 'success') this.#log('succeeded')
    const state =
      result === 'success'
        ? { ActiveState: 'inactive', SubState: 'dead' }
        : { ActiveState: 'failed', SubState: 'failed' }
    Object.assign(this.unit, state, { Result: result, MainPID: '0' })
  }

  reboot(): void {
    this.disconnect()
    this.end()
    this.#loadedDropIn = this.dropIn
    this.start()
  }

  #run([program, ...args]: readonly string[], cwd = ''): Result {
    const last = args.at(-1)!
    if (program === 'systemctl') return this.#systemctl(args)
    if (program === 'journalctl') return ok(`${this.#logged.slice(-2).join('\n')}\n`)
    if (program === 'chown' || program === 'apt-mark') return ok()
    if (program === 'sudo') return failed('', 1)
    if (program === 'getent') return ok(`${last}:x:${last === 'root' ? 0 : 50}:\n`)
    if (program === 'id') {
      const [uid, ...gids] = IDS[last] ?? []
      if (args.includes('--name')) return ok(`${last}\n`)
      return uid === undefined
        ? failed('no such user', 1)
        : ok(args[0] === '--user' ? `${uid}\n` : `${gids.join(' ')}\n`)
    }
    if (!this.hasApt) return failed('not found', NOT_FOUND)
    if (program === 'dpkg-query')
      return ok([...this.installed].map(([name, { version, status }]) => `${name} ${version} ${status} ok\n`).join(''))
    if (program === 'dpkg-deb') return ok(readFileSync(last, 'utf8'))
    if (program === 'apt-get') return this.#apt(args, cwd)
    if (program !== 'dpkg') throw new Error(`the agent has run ${program}`)
    rmSync(this.path('var/lib/dpkg/updates/0000'))
    return ok()
  }

  #systemctl([verb, option = '']: readonly string[]): Result {
    if (verb === 'daemon-reload') this.#loadedDropIn = this.dropIn
    if (verb === 'start') this.start()
    if (verb === 'reset-failed' && this.unit['ActiveState'] === 'failed') this.end()
    if (verb === 'stop' && this.unit['ActiveState'] === 'active') {
      this.events.push('stop')
      this.end(this.stopResult)
    }
    const values: Record<string, string> = {
      ExecStart: `{ path=${/"(.*?)"/.exec(this.#loadedDropIn)?.[1] ?? '/usr/bin/db'} ; }`,
      NeedDaemonReload: this.#loadedDropIn === this.dropIn ? 'no' : 'yes',
      ...this.unit
    }
    const names = verb === 'show' ? option.replace('--property=', '').split(',') : []
    return ok(names.map((name) => `${name}=${values[name] ?? ''}\n`).join(''))
  }

  #apt(args: readonly string[], cwd: string): Result {
    const last = args.at(-1)!
    if (args[0] === 'update') {
      this.listed = this.published
      return ok()
    }
    if (args[0] === 'download') {
      const [name, version] = last.split('=') as [string, string]
      if (!this.listed.includes(version)) return failed(`E: Version '${version}' for '${name}' was not found`)
      writeFileSync(join(cwd, 'package.deb'), `${name} ${version}\n`)
      return ok()
    }
    const [name, version] = readFileSync(last, 'utf8').trim().split(' ') as [string, string]
    if (args.includes('--simulate')) return ok(`Inst ${name} [0] (${version} local-deb [amd64])\n${this.plan}`)
    if (args.includes('--download-only')) return ok()
    if (existsSync(this.path('var/lib/dpkg/updates/0000'))) return failed('E: dpkg was interrupted')
    this.unpack(name, version)
    this.events.push(`install ${version}`)
    utimesSync(this.path('var/lib/dpkg/status'), 0, this.events.length)
    // The scripts of a package start its unit.
    this.start()
    return ok()
  }
}
