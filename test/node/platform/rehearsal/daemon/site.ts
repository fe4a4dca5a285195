/** A directory with an operator's key and services, and real peers that run their code in the sandbox. Benchmarks use it too. */
import assert from 'node:assert/strict'
import { cp, mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Terminal } from '../../../../../node/cli/command-output.ts'
import type { Client, Status } from '../../../../../node/index.ts'
import type { RehearsalResult } from '../../../../../src/upgrade/peer-rehearsal.ts'
import type { Daemon } from '../../../../harness/daemons.ts'
import { LiveFleet, until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { inProcess } from '../../../cli/in-process.ts'

const JOURNAL = join(import.meta.dirname, '../../../../fixtures/journal')
/** The commands that talk to a peer, or sign for the fleet. */
const CONNECTED =
  /^(deploy|inject|abort|accept|roster|status|history|retry|pause|resume|hold|unhold|undo|remove|restart|wait|call)\b/
const SIGNED = /^(deploy|pack|abort|accept|roster|retry|pause|resume|hold|unhold|undo|remove|restart)\b/
export const BOUND_MS = 300_000

export class Site {
  readonly directory: string
  fleet: LiveFleet
  /** A client of the first peer. */
  client!: Client
  /** Responds to the questions of the commands. Without it, they have no terminal. */
  ask: Terminal['ask']

  private constructor(directory: string) {
    this.directory = directory
    this.fleet = LiveFleet.in(directory)
  }

  static async create(): Promise<Site> {
    const site = new Site(await mkdtemp(join(tmpdir(), 'upstart-site-')))
    await site.upstart('keygen me')
    await site.upstart('root new --open --root me.pub --sign me')
    return site
  }

  at(...path: string[]): string {
    return join(this.directory, ...path)
  }

  /** Runs a command, checks its exit code, and returns all of its output. */
  async upstart(line: string, expected = 0, ...more: string[]): Promise<string> {
    const peer = CONNECTED.test(line) ? ['--peer', this.fleet.bootstrap[0]!] : []
    const root = CONNECTED.test(line) || SIGNED.test(line) ? ['--root', 'root.json'] : []
    const args = [...line.split(' '), ...more, ...root, ...peer, ...(SIGNED.test(line) ? ['--sign', 'me'] : [])]
    const { code, out, error } = await inProcess(this.directory, args, 'upstart', undefined, this.ask)
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    return `${error}${out}`
  }

  async start(name: string, flags: readonly string[] = [], program?: string, environment = {}): Promise<Daemon> {
    const listen = ['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`, '--name', name, '--report-interval', '500ms']
    const init = { name, group: 'g', bootstrap: this.fleet.bootstrap, flags: [...listen, ...flags] }
    const daemon = await this.fleet.processes.spawn({
      ...init,
      environment,
      ...(program === undefined ? {} : { program })
    })
    if (this.fleet.daemons.length === 1) this.client = await this.fleet.client()
    return daemon
  }

  async edit(path: string, from: string, to: string, into = path): Promise<void> {
    const text = await readFile(this.at(path), 'utf8')
    assert.ok(text.includes(from), `${path} has no ${from}`)
    await writeFile(this.at(into), text.replace(from, to))
  }

  /** Writes both versions of the journal service to `journal`. */
  async copyJournal(): Promise<void> {
    await cp(JOURNAL, this.at('journal'), { recursive: true })
    await this.edit('journal/v1/server.mjs', "['euros', 1]", "['cents', 100]", 'journal/v2/server.mjs')
  }

  async until(what: string, holds: (status: Status) => boolean): Promise<void> {
    const explain = async () =>
      (await this.client.status()).peers.map(({ objects, rehearsals }) => [objects, rehearsals])
    await until(what, async () => holds(await this.client.status()), BOUND_MS, explain)
  }

  async untilRuns(object: string, version: number): Promise<void> {
    await this.until(`version ${version} serves`, ({ peers }) =>
      peers.every(({ objects: { [object]: one } }) => one?.version === version && one.serving && one.phase === 'idle')
    )
  }

  /** Waits for the result of the first peer's rehearsal. */
  async rehearsal(object: string, version: number): Promise<RehearsalResult> {
    const resultIn = ({ peers }: Status) => peers.find(({ self }) => self)?.rehearsals?.[object]
    await this.until(`version ${version} is rehearsed`, (status) => resultIn(status)?.version === version)
    return resultIn(await this.client.status())!
  }

  /** Reads the first peer's log, which costs less than asking for its status. Returns the rehearsals that have begun, and their results. */
  readRehearsals(): { begun: number; results: RehearsalResult[] } {
    const entries = this.fleet.daemons[0]!.stderr.filter((line) => line.includes('rehears')).map((line) =>
      JSON.parse(line)
    )
    return {
      begun: entries.filter(({ scope }) => scope !== undefined).length,
      results: entries.flatMap(({ result }) => result ?? [])
    }
  }

  /** Stops all peers and deletes their data. The keys and the packed upgrades remain. */
  async reset(): Promise<void> {
    const names = this.fleet.daemons.map(({ name }) => name)
    await this.fleet.close()
    for (const name of names) removeDirectory(this.at(name))
    this.fleet = LiveFleet.in(this.directory)
  }

  async close(): Promise<void> {
    await this.fleet.close()
    removeDirectory(this.directory)
  }
}

/** Runs the steps of a client one after another. No step may fail. */
export class Traffic implements AsyncDisposable {
  steps = 0
  #isOver = false
  #isReported = false
  readonly #ended: Promise<void>

  constructor(step: (number: number) => Promise<unknown>, pauseMs = 25) {
    this.#ended = (async () => {
      for (; !this.#isOver; await delay(pauseMs)) await step(this.steps++)
    })()
    // `more` and the disposal report a failure.
    this.#ended.catch(() => undefined)
  }

  async more(count: number): Promise<void> {
    const wanted = this.steps + count
    const done = until(`${count} more steps`, () => this.#isReported || this.steps > wanted, BOUND_MS)
    await Promise.race([this.#ended, done]).catch((error: unknown) => {
      this.#isReported = true
      throw error
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true
    if (!this.#isReported) await this.#ended
  }
}

/** Sends a request, and returns the body of its response. @throws unless the response is a success */
export async function ask(port: number, method: string, path: string, body?: unknown, more = {}): Promise<string> {
  const headers = { 'content-type': 'application/json', ...more }
  const response = await fetch(`http://127.0.0.1:${port}${path}`, {
    method,
    headers,
    body: JSON.stringify(body) ?? null
  })
  const text = await response.text()
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`)
  return text
}

/** One step of a client of the journal. */
export async function useJournal(port: number, step: number): Promise<void> {
  const path = `/entries/customer${step % 20}x`
  await ask(port, 'PUT', path, { euros: (1999 + step) / 100 })
  await ask(port, 'GET', step % 2 === 0 ? path : '/entries')
}
