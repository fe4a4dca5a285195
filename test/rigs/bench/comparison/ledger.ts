/** An application with one large SQLite table on two hosts, of which the canary has no data. It writes a row at every start. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { ask, BOUND_MS, Site, Traffic } from '../../../node/platform/rehearsal/daemon/site.ts'

export const ROWS_PER_GB = 4_500_000
const ROWS_PER_REQUEST = 50_000
const WRITE_INTERVAL_MS = 50

const SETTINGS = `name: Ledger
command: node server.js
data: [ledger.db]
migrate: node migrate.js
hosts: each
schedule: { canary: { where: { canary: 'yes' }, soak: 100ms } }
`

const SERVER = `import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { DatabaseSync } from 'node:sqlite'
const db = new DatabaseSync('ledger.db')
db.exec("INSERT INTO starts (at) VALUES (datetime('now'))")
const release = readFileSync('release', 'utf8')
const insert = db.prepare(\`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ?)
  INSERT INTO entries (account, cents, text) SELECT i % 1000, i, hex(randomblob(100)) FROM n\`)
createServer(({ method, url }, response) => {
  if (method === 'POST') insert.run(Number(url.slice(1)))
  // The rows are spread over the table, and the last ones stay.
  const lose = () => db.prepare('DELETE FROM entries WHERE id IN (SELECT value FROM json_each(?))').run(decodeURI(url.slice(1)))
  if (method === 'DELETE') return response.end(String(lose().changes))
  response.end(url === '/last' ? String(db.prepare('SELECT max(id) AS id FROM entries').get().id) : release)
}).listen(process.env.PORT, '127.0.0.1')
`

const MIGRATE = `import { readFileSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
using db = new DatabaseSync('ledger.db')
db.exec('PRAGMA journal_mode = WAL')
db.exec(\`BEGIN; \${readFileSync('migration.sql', 'utf8')}; COMMIT\`)
`

export const ENTRIES = '(id INTEGER PRIMARY KEY, account INTEGER, cents INTEGER, text TEXT)'

export interface Measured {
  /** From the moment at which the canary serves the release until the other host does. */
  releaseMs: number
  longestWaitMs: number
}

export class Ledger implements AsyncDisposable {
  readonly #site: Site
  readonly #app: Repository
  readonly #canary: number
  readonly #port: number
  #release = 1
  #rows = 0

  /** @param program the daemon of another checkout */
  static async start(rows: number, program?: string): Promise<Ledger> {
    const site = await Site.create()
    const ledger = new Ledger(site, await freePort(), await freePort())
    await using stack = new AsyncDisposableStack()
    stack.use(ledger)
    await site.start('a', ['--label', 'canary=yes', '--proxy', `Ledger=127.0.0.1:${ledger.#canary}`], program)
    await site.start('b', ['--proxy', `Ledger=127.0.0.1:${ledger.#port}`], program)
    await site.until('both report', ({ peers }) => peers.length === 2)
    await site.upstart('roster --group g')
    ledger.#app.commit('Release 1', {
      'upstart-service.yaml': SETTINGS,
      'package.json': '{ "type": "module" }',
      'server.js': SERVER,
      'migrate.js': MIGRATE,
      'migration.sql': `CREATE TABLE entries ${ENTRIES}; CREATE TABLE starts (at); CREATE TABLE drafts (text)`,
      release: '1'
    })
    await site.upstart('deploy ledger')
    while (ledger.#rows < rows) await ledger.#write(Math.min(ROWS_PER_REQUEST, rows - ledger.#rows))
    stack.move()
    return ledger
  }

  private constructor(site: Site, canary: number, port: number) {
    this.#site = site
    this.#app = new Repository(site.at('ledger'))
    this.#canary = canary
    this.#port = port
  }

  async #write(rows: number): Promise<string> {
    const release = await ask(this.#port, 'POST', `/${rows}`)
    this.#rows += rows
    return release
  }

  /** Deploys a migration while a client writes to the large table. @throws if a write fails or is lost */
  async measure(migration: (release: number) => string): Promise<Measured> {
    const release = String(++this.#release)
    this.#app.commit(`Release ${release}`, { 'migration.sql': migration(this.#release), release })
    // The disk should be idle when the release begins.
    execFileSync('sync', ['-f', this.#site.directory])
    let longestWaitMs = 0
    let servedAt: number | undefined
    const writeOne = async (): Promise<void> => {
      const begun = performance.now()
      if ((await this.#write(1)) === release) servedAt ??= performance.now()
      longestWaitMs = Math.max(longestWaitMs, performance.now() - begun)
    }
    const waitForCanary = async (): Promise<number> => {
      await until('the canary serves', async () => (await ask(this.#canary, 'GET', '/')) === release, BOUND_MS)
      return performance.now()
    }
    let begunAt: number
    {
      await using traffic = new Traffic(writeOne, WRITE_INTERVAL_MS)
      begunAt = (await Promise.all([waitForCanary(), this.#site.upstart('deploy ledger')]))[0]
      await traffic.more(1)
    }
    assert.equal(Number(await ask(this.#port, 'GET', '/last')), this.#rows)
    return { releaseMs: servedAt! - begunAt, longestWaitMs }
  }

  /** Deletes rows, and recovers them from the state before the last release while a client writes. `releaseMs` is the command's time. */
  async measureRecovery(count: number): Promise<Measured> {
    const ids = Array.from({ length: count }, (_, at) => 1 + Math.floor((at * this.#rows) / (count + 1)))
    assert.equal(Number(await ask(this.#port, 'DELETE', `/[${ids}]`)), count)
    execFileSync('sync', ['-f', this.#site.directory])
    const { states } = await this.#recover()
    const { name } = states.find(({ version }: { version: number }) => version === this.#release - 1)
    let longestWaitMs = 0
    const writeOne = async (): Promise<void> => {
      const begun = performance.now()
      await this.#write(1)
      longestWaitMs = Math.max(longestWaitMs, performance.now() - begun)
    }
    const begunAt = performance.now()
    await using traffic = new Traffic(writeOne, WRITE_INTERVAL_MS)
    const { lacks } = await this.#recover('--from', name, '--only', 'entries', '--yes')
    const releaseMs = performance.now() - begunAt
    await traffic.more(1)
    assert.equal(lacks[0].returned, count)
    return { releaseMs, longestWaitMs }
  }

  async #recover(...flags: string[]): Promise<any> {
    const access = ['--root', 'root.json', '--peer', this.#site.fleet.bootstrap[0]!, '--sign', 'me', '--json']
    const said = await this.#site.upstart('recover Ledger --host b', 0, ...flags, ...access)
    return JSON.parse(said.trimEnd().split('\n').at(-1)!)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#site.close()
  }
}
