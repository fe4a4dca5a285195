/** A small unit on a real host, which `scripts/hosts --on systemd` drives through the host's agent, as a peer does. */
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { createConnection } from 'node:net'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { filesOf } from '../../../node/base/sqlite/object-state.ts'
import { GRANTS_FILE, type Grant } from '../../../node/platform/servers/root-agent/grants.ts'
import type { Installation } from '../../../node/platform/servers/root-agent/requests.ts'
import { ManagedUnit, type UnitExit } from '../../../node/platform/servers/units/managed-unit.ts'
import { UnitRunner } from '../../../node/platform/servers/units/unit-runner.ts'
import { unitProgramSchema } from '../../../src/upgrade/unit-recipe.ts'
import type { Machine } from './machine.ts'

/** The host's /run cannot be seen from outside, so its agent also listens here. */
export const OUTER_SOCKET = '/var/agent.socket'
export const UNIT = 'small.service'
export const SLEEPS = 'ExecStart=/bin/sleep infinity'
export const NOTHING: Installation = { packages: {}, directory: null, command: null }
const TIMES = { pollMs: 100, activeMs: 500, inactiveMs: 500, compareMs: 60_000, keepMs: 60_000 }
const BOUND_MS = 120_000
const LOOK_MS = 200

export async function until(isMet: () => boolean | Promise<boolean>): Promise<void> {
  for (const bound = performance.now() + BOUND_MS; !(await isMet()); await delay(LOOK_MS))
    assert.ok(performance.now() < bound, `this never held: ${isMet}`)
}

export function writeLines({ disk }: Machine, path: string, lines: readonly string[], mode = 0o644): void {
  mkdirSync(dirname(join(disk, path)), { recursive: true })
  writeFileSync(join(disk, path), `${lines.join('\n')}\n`, { mode })
}

/** Writes a version for `upstart deploy small`, and returns its directory. @param fields further fields of its recipe */
export async function writeSmallVersion(home: string, version: number, fields: object): Promise<string> {
  const directory = join(home, `small/v${version}`)
  const server = { unit: UNIT, ready: ['true'], ...fields }
  const upgrade = JSON.stringify({ version, description: 'Small', classes: { Small: { server } } })
  await mkdir(directory, { recursive: true })
  await writeFile(
    join(directory, 'upgrade.ts'),
    `import { defineUpgrade } from 'upstart-peer'\n\nexport default defineUpgrade(${upgrade})\n`
  )
  return directory
}

export type UnitCase = (unit: SmallUnit) => Promise<void>

export class SmallUnit {
  readonly host: Machine
  /** The name of the unit without its suffix, which is also the name of its package. */
  readonly name: string
  readonly managed: ManagedUnit
  readonly exits: UnitExit[] = []
  readonly lines: string[] = []
  /** The runner that was launched last. */
  runner: UnitRunner | undefined
  #versions = 0
  #uploads = 0

  constructor(host: Machine, name: string) {
    this.host = host
    this.name = name
    const connect = () => createConnection(join(host.disk, OUTER_SOCKET))
    this.managed = new ManagedUnit({ name: `${name}.service`, log: (line) => this.lines.push(line), connect })
    this.grant({})
  }

  grant(grant: Partial<Grant>): void {
    const present = JSON.parse(readFileSync(join(this.host.disk, GRANTS_FILE), 'utf8'))
    const entry = { packages: [this.name], ...grant }
    writeLines(this.host, GRANTS_FILE, [JSON.stringify({ ...present, [this.managed.name]: entry })])
  }

  async create(...settings: string[]): Promise<void> {
    const lines = ['[Install]', 'WantedBy=multi-user.target', '[Service]', 'User=daemon', ...settings]
    writeLines(this.host, `usr/lib/systemd/system/${this.name}.service`, lines)
    await this.host.run(`systemctl enable --now --no-block ${this.name}`)
  }

  /** Writes a drop-in, and does not tell systemd. */
  addDropIn(file: string, ...settings: string[]): void {
    writeLines(this.host, `etc/systemd/system/${this.name}.service.d/${file}`, ['[Service]', ...settings])
  }

  /** Uploads a program that accepts the argument of `sleep`. */
  async upload(program = readFileSync(join(this.host.disk, 'usr/bin/sleep'))): Promise<Installation> {
    this.#uploads += 1
    const directory = String(this.#uploads).repeat(16)
    await this.managed.request('open-directory', { directory })
    await this.managed.request('add-file', { path: 'server', isExecutable: true })
    await this.managed.request('append', { base64: program.toString('base64') })
    await this.managed.request('close-directory', {})
    return { packages: {}, directory, command: ['./server', 'infinity'] }
  }

  /** Prepares the next version. Its `ready` hook always succeeds, so only the unit's state can make the server unready. */
  async stage(installation = NOTHING, isReplacing = false): Promise<UnitRunner> {
    const attemptDirectory = join(dirname(this.host.disk), this.name)
    mkdirSync(filesOf(attemptDirectory, 'object'), { recursive: true })
    this.#versions += 1
    const recipe = unitProgramSchema.parse({ unit: this.managed.name, ready: ['true'] })
    const common = { peer: 'peer', group: null, archive: undefined, version: this.#versions }
    const version = { ...common, attemptDirectory, recipe, installation, isReplacing }
    const runner = new UnitRunner(
      this.managed,
      version,
      (reason, isCommanded) => this.exits.push({ reason, isCommanded }),
      TIMES
    )
    await runner.stage()
    return runner
  }

  /** Stops the previous version, if there is one, and launches a staged version. */
  async switchTo(next: UnitRunner): Promise<void> {
    if (this.runner !== undefined) {
      await this.runner.stop()
      await this.runner.hosted.halt('it was replaced')
      await next.prepareCommit()
    }
    this.runner = next
    await next.launch()
  }

  async deploy(installation = NOTHING, isReplacing = false): Promise<void> {
    await this.switchTo(await this.stage(installation, isReplacing))
    await until(() => this.isReady())
  }

  async isReady(): Promise<boolean> {
    return (await this.runner!.run('ready')).code === 0
  }

  /** Runs a command on the host, and returns the exit that the runner then reports. */
  async exitAfter(command: string): Promise<UnitExit> {
    assert.equal(this.exits.length, 0, this.exits[0]?.reason ?? '')
    await this.host.run(command)
    await until(() => this.exits.length > 0)
    return this.exits.shift()!
  }

  /** Returns the path of the program that the main process runs, once systemd has executed it. */
  async findProgram(): Promise<string> {
    const read = async () => await this.host.run(`readlink /proc/${(await this.managed.inspect()).MainPID}/exe`)
    await until(async () => !(await read()).includes('systemd'))
    return await read()
  }
}
