/** A practice fleet that runs an application with a SQLite database, and real processes of `upstart run` for it. */
import assert from 'node:assert/strict'
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { familyOf, readProcessFile } from '../../../../../node/base/os/processes.ts'
import { EXIT_CODES } from '../../../../../node/cli/command-output.ts'
import { FleetContext } from '../../../../../node/cli/context/context-file.ts'
import type { Status } from '../../../../../node/index.ts'
import type { FleetEvent } from '../../../../../node/peer/status/report/history.ts'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { Repository } from '../../../../harness/repository.ts'
import { inProcess } from '../../in-process.ts'

export const UPSTART = [process.execPath, join(import.meta.dirname, '../../../../../node/bin/upstart.js')]
export const BOUND_MS = 180_000

const OPEN = `const db = new (require('node:sqlite').DatabaseSync)(process.argv[2] ?? 'data/desk.db', { timeout: 60000 })\n`

const FILES = {
  'upstart-service.yaml': `name: Desk
command: node server.cjs
variables: { MODE: live }
data: [data/]
migrate: node migrate.cjs
hosts: each
schedule: immediately
rehearse: none
workers: { jobs: sleep 6000 }
`,
  'server.cjs': `${OPEN}const count = () => db.prepare('SELECT count(*) AS n FROM rows').get().n
require('node:http').createServer((_, response) => response.end(process.env.UPSTART_VERSION + ' ' + count())).listen(process.env.PORT)`,
  // A release that ships the file "slow" migrates until the test lets it go on.
  'migrate.cjs': `${OPEN}const fs = require('node:fs')
db.exec('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS rows (value)')
if (fs.existsSync('slow')) {
  fs.writeFileSync('migrating.tmp', '')
  const timer = setInterval(() => fs.existsSync('migrating.tmp') || clearInterval(timer), 20)
}`,
  // It prints a dot for each commit, and exits when its input ends.
  'write.cjs': `${OPEN}const write = () => { db.exec('INSERT INTO rows VALUES (1)'); require('node:fs').writeSync(1, '.') }
write()
const timer = setInterval(write, 100)
process.stdin.on('end', () => clearInterval(timer)).resume()`
}

/** A process whose output is collected. */
export class Watched {
  readonly child: ChildProcessWithoutNullStreams
  readonly code: Promise<number | null>
  readonly #chunks: Buffer[] = []
  errors = ''

  constructor([program, ...args]: readonly string[], cwd: string, env: NodeJS.ProcessEnv = {}) {
    this.child = spawn(program!, args, { cwd, env: { ...process.env, ...env } })
    this.child.stdout.on('data', (chunk: Buffer) => this.#chunks.push(chunk))
    this.child.stderr.on('data', (chunk: Buffer) => {
      this.errors += chunk
    })
    this.code = once(this.child, 'close').then(([code]) => code)
  }

  get output(): Buffer {
    return Buffer.concat(this.#chunks)
  }

  async untilPrinted(text: string): Promise<this> {
    const explain = (): string => `${this.output}${this.errors}`
    await until(`it prints ${text}`, () => explain().includes(text), BOUND_MS, explain)
    return this
  }

  /** Ends the input, checks the exit code, and returns the output. */
  async finish(expected = 0, input: Uint8Array | string = ''): Promise<string> {
    if (input.length > 0) this.child.stdin.write(input)
    this.child.stdin.end()
    assert.equal(await this.code, expected, this.errors)
    return String(this.output)
  }
}

export class DeskFleet {
  readonly directory = mkdtempSync(join(tmpdir(), 'upstart-tasks-'))
  readonly app = new Repository(join(this.directory, 'desk'))
  readonly #started: Watched[] = []
  readonly #environment = { ...process.env }
  /** The name and the data directory of the first peer. */
  host = ''
  data = ''
  version = 0
  #port = 0

  async create(): Promise<void> {
    const cache = join(this.directory, 'cache')
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', UPSTART_TEST_SPEED: '20', XDG_CACHE_HOME: cache })
    this.#port = await freePort()
    await this.upstart(`fleet new shop --local 1 --set proxy=Desk=127.0.0.1:${this.#port} --set report-interval=500ms`)
    const context = await FleetContext.read(this.app.path('upstart-fleet.yaml'))
    this.host = context.hosts[0]!.name
    this.data = resolve(context.pathOf(this.host))
    await this.release(FILES)
    await this.untilServes()
  }

  async close(): Promise<void> {
    for (const { child } of this.#started) child.kill('SIGKILL')
    await this.upstart('fleet stop')
    for (const name of ['UPSTART_SETTLE', 'UPSTART_TEST_SPEED', 'XDG_CACHE_HOME'])
      if (this.#environment[name] === undefined) delete process.env[name]
      else process.env[name] = this.#environment[name]
    removeDirectory(this.directory)
  }

  /** Runs a command that needs no streams of its own, and returns all of its output. */
  async upstart(line: string, expected = 0): Promise<string> {
    const { code, out, error } = await inProcess(this.app.directory, line.split(' '), 'upstart')
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    return line.includes('--json') ? out : error + out
  }

  start(words: readonly string[], env?: NodeJS.ProcessEnv, cwd = this.app.directory): Watched {
    this.#started.push(new Watched(words, cwd, env))
    return this.#started.at(-1)!
  }

  run(...words: string[]): Watched {
    return this.start([...UPSTART, 'run', '--', ...words])
  }

  /** Returns the path of the live database, as an operator without `upstart run` would look for it. */
  async findDatabase(): Promise<string> {
    const find = (): string[] => globSync(join(this.data, 'objects/Desk/*'))
    await until('only one state is left', () => find().length === 1, BOUND_MS)
    return join(find()[0]!, 'files/object/data/desk.db')
  }

  /** Sends the next version, without waiting for it. */
  async release(files: Record<string, string> = {}): Promise<void> {
    this.version += 1
    this.app.commit(`Release ${this.version}`, { ...files, release: String(this.version) })
    const { code, out, error } = await inProcess(this.app.directory, ['deploy', '--for', '1s'], 'upstart')
    assert.ok(code === 0 || code === EXIT_CODES['time is over'], error + out)
  }

  async status(): Promise<Status> {
    return JSON.parse((await inProcess(this.app.directory, ['status', '--json'], 'upstart')).out)
  }

  async tasksInHistory(): Promise<FleetEvent[]> {
    const { events } = JSON.parse(await this.upstart('history --json')) as { events: FleetEvent[] }
    return events.filter(({ event }) => event === 'task')
  }

  /** Returns the version that responds, and the number of its rows. */
  async ask(): Promise<{ version: number; rows: number }> {
    const response = await fetch(`http://127.0.0.1:${this.#port}/`)
    const [version = 0, rows = 0] = (await response.text()).split(' ').map(Number)
    return { version, rows }
  }

  async untilStatus(what: string, holds: (status: Status) => boolean): Promise<void> {
    const explain = async () => (await this.status()).objects
    await until(what, async () => holds(await this.status()), BOUND_MS, explain)
  }

  async untilServes(): Promise<void> {
    await this.untilStatus(`version ${this.version} serves`, ({ objects: { Desk: desk } }) => {
      return desk?.version === this.version && desk.serving && desk.phase === 'idle'
    })
  }

  /** Waits until the newest version waits, and checks that the old one keeps serving. */
  async untilWaits(kind: 'task' | 'database'): Promise<void> {
    await this.untilStatus(`it waits for a ${kind}`, ({ objects }) => objects['Desk']?.why?.kind === kind)
    assert.ok((await this.ask()).version < this.version)
  }

  /** Waits for a problem, and returns the commands of its remedy. */
  async untilProblem(kind: string): Promise<string[]> {
    const find = ({ fleetProblems = [] }: Status) => fleetProblems.find((one) => one.kind === kind)
    await this.untilStatus(`it has the problem ${kind}`, (status) => find(status) !== undefined)
    const steps = find(await this.status())!.remedy!.flatMap((one) => one.steps)
    return steps.flatMap(({ command }) => command?.argv.slice(1).join(' ') ?? [])
  }

  /** Waits until the migration of a slow release runs. Returns the file whose removal lets it go on. */
  async untilMigrating(): Promise<string> {
    const find = (): string[] => globSync(join(this.data, 'objects/Desk/*/files/object/migrating.tmp'))
    await until('it migrates', () => find().length > 0, BOUND_MS)
    return find()[0]!
  }

  /** Returns the PID of the first peer's worker, once it runs. */
  async findWorker(): Promise<number> {
    const find = () => familyOf(this.#peer).find((pid) => readProcessFile(pid, 'cmdline') === 'sleep\x006000\0')
    await until('the worker runs', () => find() !== undefined, BOUND_MS)
    return find()!
  }

  get #peer(): number {
    return JSON.parse(readFileSync(`${this.data}.process`, 'utf8')).pid
  }

  killPeer(): void {
    process.kill(this.#peer, 'SIGKILL')
  }

  /** Returns the variables with which a command reaches the first peer through a stand-in for ssh, whose login is noisy. */
  overSsh(): NodeJS.ProcessEnv {
    const programs = new Repository(join(this.directory, 'ssh'))
    const scripts = {
      ssh: 'while [ "$1" != -- ]; do shift; done; printf Welcome; sh -c "$3"; code=$?; printf Goodbye; exit $code',
      sudo: 'shift; exec "$@"',
      runuser: `shift 4; exec ${UPSTART.join(' ')} "$@" --data ${this.data}`
    }
    for (const [name, script] of Object.entries(scripts))
      writeFileSync(programs.path(name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
    const host = `{ name: web-1, ssh: admin@web-1, group: shop, address: /ip4/127.0.0.1/tcp/1/p2p/peer }`
    programs.write({ 'upstart-fleet.yaml': `name: shop\nroot: root.json\nhosts: [${host}]\n` })
    const context = programs.path('upstart-fleet.yaml')
    return { PATH: `${dirname(context)}:${process.env['PATH']}`, UPSTART_CONTEXT: context }
  }
}
