/**
 * `scripts/bench migration [--gb SIZE] [--rounds N] [--writes N] [--within DIRECTORY]` measures the longest wait of a client that
 * writes to a Django application, during a release whose `migrate` adds a column to a SQLite database in WAL mode. One baseline is
 * stopping, migrating and starting the same application by hand. The other is the same release with an empty database. The
 * benchmark fails if a write is lost.
 *
 * It needs Django and gunicorn for /usr/bin/python3. They are shipped with the application, as `pip install --target` would do.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { hasCode } from '../../../src/error-codes.ts'
import { ApplicationPeer, fetchText, writeDuring } from '../../harness/application-peer.ts'
import { freePort } from '../../harness/daemons.ts'
import { spreadOf } from './calls/alternating.ts'
import { atMost, printed, type Row } from './calls/table.ts'

const { values } = parseArgs({
  options: {
    gb: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '3' },
    /** The number of writes per second. */
    writes: { type: 'string', default: '20' },
    /** The directory for the peer's data, which needs three times the size of the database. */
    within: { type: 'string', default: '/var/tmp' }
  }
})
const gb = Number(values.gb)
const rounds = Number(values.rounds)
const writes = Number(values.writes)
if (![gb, rounds, writes].every((one) => one > 0)) {
  console.error('usage: scripts/bench migration [--gb SIZE] [--rounds N] [--writes N] [--within DIRECTORY]')
  process.exit(2)
}

const PYTHON = '/usr/bin/python3'
const PACKAGES = ['django', 'asgiref', 'sqlparse', 'gunicorn']
const SERVE = [
  'sh',
  '-c',
  `exec ${PYTHON} -m gunicorn --bind 127.0.0.1:$PORT 'django.core.wsgi:get_wsgi_application()'`
]
const MIGRATE = [PYTHON, '-m', 'django', 'migrate']
const VARIABLES = { PYTHONPATH: '.:packages', DJANGO_SETTINGS_MODULE: 'settings' }
const FILL_BYTES = 64 * 2 ** 20
/** How soon the client of the baseline tries again after a refused connection. */
const RETRY_MS = 5

const BY_HAND = 'by hand, empty database'
const EMPTY = 'release, empty database'
const LARGE = `release, ${gb} GB`
const waits = new Map<string, number[]>()

async function copyApplication(to: string): Promise<void> {
  const options = { recursive: true, dereference: true, filter: (path: string) => basename(path) !== '__pycache__' }
  await cp(join(import.meta.dirname, 'migration'), to, options)
  for (const name of PACKAGES) {
    const from = execFileSync(PYTHON, ['-c', `import ${name}; print(${name}.__path__[0])`], { encoding: 'utf8' })
    await cp(from.trim(), join(to, 'packages', name), options)
  }
}

/** An installation of the application, whose client counts its acknowledged writes. */
abstract class Shop {
  protected readonly sources: string
  protected readonly port: number
  #migrations = 1
  #written = 0

  constructor(sources: string, port: number) {
    this.sources = sources
    this.port = port
  }

  /** Does what needs no downtime, and returns the step during which the client's wait is measured. */
  protected abstract prepare(): Promise<() => Promise<unknown>>

  protected request(path: string): Promise<string> {
    return fetchText(this.port, path, 'POST')
  }

  async measure(name: string): Promise<void> {
    await this.#addMigration()
    const release = await this.prepare()
    // Flush pending writes, so that the disk is idle when the step begins.
    execFileSync('sync', ['-f', this.sources])
    const write = async (): Promise<void> => {
      await this.request('/write')
      this.#written += 1
    }
    const longestMs = await writeDuring(writes, write, release)
    assert.equal(Number(await this.request('/count')), this.#written, 'an acknowledged write was lost')
    waits.set(name, [...(waits.get(name) ?? []), longestMs])
    console.error(`${name}: longest wait ${longestMs.toFixed(0)} ms`)
  }

  async #addMigration(): Promise<void> {
    const nameOf = (number: number): string => (number === 1 ? '0001_initial' : `column_${number}`)
    const number = ++this.#migrations
    const text = `from django.db import migrations
class Migration(migrations.Migration):
    dependencies = [("shop", "${nameOf(number - 1)}")]
    operations = [migrations.RunSQL(["ALTER TABLE orders ADD COLUMN ${nameOf(number)} TEXT"])]
`
    await writeFile(join(this.sources, `shop/migrations/${nameOf(number)}.py`), text)
  }
}

class ReleasedShop extends Shop {
  readonly #peer: ApplicationPeer

  constructor(peer: ApplicationPeer) {
    super(peer.sources, peer.port)
    this.#peer = peer
  }

  async prepare(): Promise<() => Promise<void>> {
    await this.#peer.pack(SERVE, { data: ['db.sqlite3'], migrate: MIGRATE, variables: VARIABLES })
    return async () => {
      await this.#peer.inject()
      assert.equal(await this.#peer.settle(), undefined)
    }
  }

  async fill(bytes: number): Promise<void> {
    for (let left = bytes; left > 0; left -= FILL_BYTES) await this.request('/fill')
  }
}

class ManualShop extends Shop {
  #server: ChildProcess | undefined

  async prepare(): Promise<() => Promise<void>> {
    const options = { cwd: this.sources, env: { ...VARIABLES, PATH: '/usr/bin:/bin', PORT: String(this.port) } }
    return async () => {
      await this.stop()
      await promisify(execFile)(MIGRATE[0]!, MIGRATE.slice(1), options)
      this.#server = spawn(SERVE[0]!, SERVE.slice(1), { ...options, stdio: 'ignore' })
      await this.request('/health')
    }
  }

  async stop(): Promise<void> {
    if (this.#server?.kill() === true) await once(this.#server, 'exit')
  }

  /** Waits for the server, as a client would if it never gave up. A connection that is reset was still in the backlog. */
  protected override async request(path: string): Promise<string> {
    const end = performance.now() + 60_000
    for (; ; await delay(RETRY_MS)) {
      try {
        return await super.request(path)
      } catch (error) {
        if (!hasCode(error, 'ECONNREFUSED', 'ECONNRESET') || performance.now() > end) throw error
      }
    }
  }
}

const peer = await ApplicationPeer.start(values.within)
const manualSources = join(peer.directory, 'by-hand')
const manual = new ManualShop(manualSources, await freePort())
const released = new ReleasedShop(peer)
try {
  await copyApplication(peer.sources)
  await copyApplication(manualSources)
  for (const shop of [manual, released]) await (await shop.prepare())()
  for (let round = 0; round < rounds; round++) {
    await manual.measure(BY_HAND)
    await released.measure(EMPTY)
  }
  await manual.stop()
  await released.fill(gb * 1e9)
  for (let round = 0; round < rounds; round++) await released.measure(LARGE)
  // This explains a missed target.
  for (const line of peer.log) if (line.includes('increased the downtime')) console.error(line)
} finally {
  await manual.stop()
  await peer.close()
}

function rowOf(name: string, baseline: string, target: number): Row {
  const baselineMs = spreadOf(waits.get(baseline)!).median
  const ratios = waits.get(name)!.map((one) => one / baselineMs)
  return { what: `longest wait: ${name}`, baseline, ...atMost(target, spreadOf(ratios)) }
}
const rows = [rowOf(EMPTY, BY_HAND, 1.3), rowOf(LARGE, EMPTY, 1.5)]
const figures = [...waits].map(([name, all]) => [name, all.map((one) => one.toFixed(0)).join(', ')])
console.log(`${printed(rows, [])}\n\n${aligned([['case', 'longest wait in each round, ms'], ...figures])}`)
