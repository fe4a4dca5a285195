/** An application with a practice fleet of its own, for `scripts/bench deploy` and `scripts/bench backups`. */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { until } from '../../../harness/fleet.ts'
import { Repository } from '../../../harness/repository.ts'

export interface Deployed {
  seconds: number
  /** The peak memory of the command, or 0 if it was not measured. */
  memoryBytes: number
}

export const UPSTART = join(import.meta.dirname, '../../../../node/bin/upstart.js')
const IDLE_MS = 120_000
const SERVICE = 'name: Notes\ncommand: node server.js\ndata: [notes.db]\nhosts: one\n'
const WITH_PACKAGES = `${SERVICE}include: [node_modules]\n`
const server = (release: number): string => `const db = new (require('node:sqlite').DatabaseSync)('notes.db')
db.exec('PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS notes (text)')
const fs = require('node:fs')
function write() {
  const cache = 'node_modules/.cache/' + (db.prepare("INSERT INTO notes VALUES ('note')").run().lastInsertRowid % 32)
  fs.mkdirSync(cache, { recursive: true })
  fs.writeFileSync(cache + '/entry', 'cached')
}
require('node:http').createServer((request, response) => {
  if (request.method === 'POST') write()
  response.end('ok')
}).listen(process.env.PORT, '127.0.0.1')
// release ${release}
`

const cacheOf = (checkout: string): string => `${checkout}.cache`

export const run = promisify(execFile)

export async function timed(work: () => Promise<unknown>): Promise<Deployed> {
  const began = performance.now()
  await work()
  return { seconds: (performance.now() - began) / 1000, memoryBytes: 0 }
}

export class BenchApplication implements AsyncDisposable {
  releases = 0
  isRehearsed = true
  readonly #checkout: string
  readonly #top: string
  readonly #app: Repository
  #settings = SERVICE

  private constructor(top: string) {
    this.#top = top
    this.#checkout = join(top, 'checkout')
    this.#app = new Repository(join(top, 'app')).write({ '.gitignore': 'node_modules\nnotes.db*\n' })
  }

  /** @param flags further options of `fleet new` */
  static async start(top: string, ...flags: string[]): Promise<BenchApplication> {
    mkdirSync(top)
    const started = new BenchApplication(top)
    await started.#upstart(top, 'fleet', 'new', 'bench', '--local', '1', ...flags)
    return started
  }

  get directory(): string {
    return this.#app.directory
  }

  /** The data directory of the peer. */
  get data(): string {
    return join(this.#top, '.upstart/bench-1')
  }

  /** As in real packages, most files are small, and a few large ones have most of the bytes. */
  generatePackages(bytes: number, fileCount: number): void {
    const weights = Array.from({ length: fileCount }, (_, at) => 1 / (((at * 7919) % fileCount) + 1))
    const total = weights.reduce((sum, weight) => sum + weight)
    for (const [at, weight] of weights.entries()) {
      const text = randomBytes(Math.ceil((bytes * weight) / total / 2)).toString('hex')
      this.writePackages({ [`package-${Math.floor(at / 20)}/lib/file-${at}.js`]: text })
    }
  }

  /** @param files the contents by their paths below `node_modules` */
  writePackages(files: Record<string, string>): void {
    for (const [path, text] of Object.entries(files)) this.#app.write({ [`node_modules/${path}`]: text })
    this.#settings = WITH_PACKAGES
  }

  async copyPackages(from: string): Promise<void> {
    await run('cp', ['-a', from, this.#app.path('node_modules')])
    this.#settings = WITH_PACKAGES
  }

  /** Changes one line, and deploys it. */
  async release(): Promise<Deployed> {
    this.#commit()
    return await this.#upstart(this.directory, 'deploy')
  }

  /** Makes the second checkout, whose files have other inodes and times. */
  async copyCheckout(): Promise<void> {
    await run('cp', ['-a', '--no-preserve=timestamps', this.directory, this.#checkout])
    // The peer's syncs would otherwise wait for the copy.
    await run('sync', ['--file-system', this.#checkout])
  }

  /** Deploys from the second checkout with an empty cache, as a job in CI does. */
  async releaseFromFreshCheckout(): Promise<Deployed> {
    this.#commit()
    await run('git', ['pull', '--quiet', '--ff-only', this.directory], { cwd: this.#checkout })
    rmSync(cacheOf(this.#checkout), { recursive: true, force: true })
    return await this.#upstart(this.#checkout, 'deploy')
  }

  async undo(): Promise<Deployed> {
    const sent = await this.#upstart(this.directory, 'undo')
    const { seconds } = await this.#upstart(this.directory, 'wait')
    return { ...sent, seconds: sent.seconds + seconds }
  }

  hash(): Promise<Deployed> {
    return timed(() => run('sh', ['-c', 'tar c . | sha256sum'], { cwd: this.directory }))
  }

  /** Returns the allocated bytes. */
  async measureDisk(): Promise<{ peer: number; application: number }> {
    // `du` would miss the spare directory while the peer moves it.
    await this.untilIdle()
    // `du` fails if the peer removes a file meanwhile, but its sum is right all the same.
    const measure = async (path: string): Promise<number> =>
      Number.parseInt((await run('sh', ['-c', 'du -sB1 --exclude .git "$0" | cut -f1', path])).stdout, 10)
    return { peer: await measure(join(this.#top, '.upstart')), application: await measure(this.directory) }
  }

  /** Waits until the peer has taken its spare directory back from the previous version, which is its last work after a release. */
  async untilIdle(): Promise<void> {
    const spare = join(this.data, 'host/spare-code/Notes')
    await until('the peer has a spare directory', () => existsSync(spare), IDLE_MS)
  }

  async readSandbox(): Promise<string> {
    const { stdout } = await run(process.execPath, [UPSTART, 'status', '--json'], { cwd: this.#top })
    return (JSON.parse(stdout) as Status).peers.some(({ isUnconfined }) => isUnconfined) ? 'no' : 'yes'
  }

  #commit(): void {
    this.releases += 1
    this.#app.commit(`Release ${this.releases}`, {
      'upstart-service.yaml': this.#settings + (this.isRehearsed ? '' : 'rehearse: none\n'),
      'server.js': server(this.releases)
    })
  }

  async #upstart(cwd: string, ...args: string[]): Promise<Deployed> {
    const report = join(this.#top, 'memory')
    const env = { ...process.env, XDG_CACHE_HOME: cacheOf(cwd) }
    const words = ['-f', '%M', '-o', report, process.execPath, UPSTART, ...args]
    const { seconds } = await timed(() => run('/usr/bin/time', words, { cwd, env }))
    return { seconds, memoryBytes: 1024 * Number(readFileSync(report, 'utf8')) }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#upstart(this.#top, 'fleet', 'stop')
  }
}
