/** One real peer that runs an application as a service file describes it, for tests and benchmarks. Nothing is rehearsed. */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import type { Client } from '../../node/index.ts'
import type { ApplicationFields } from '../../src/upgrade/application/application.ts'
import { type Ended, inProcess } from '../node/cli/in-process.ts'
import { type Daemon, freePort } from './daemons.ts'
import { LiveFleet, until } from './fleet.ts'
import { removeDirectory } from './removal.ts'

const LONGEST_MS = 3_600_000

/** Sends a request over a new connection, and returns the body. @throws if the status is not 200 */
export function fetchText(port: number, path: string, method = 'GET'): Promise<string> {
  return new Promise((resolve, reject) => {
    const sent = request({ host: '127.0.0.1', port, path, method, agent: false }, (response) => {
      const check = (body: string) => (response.statusCode === 200 ? resolve(body) : reject(new Error(body)))
      text(response).then(check, reject)
    })
    sent.on('error', reject).end()
  })
}

/** Calls `write` at a fixed rate while `work` runs, and returns the longest wait in milliseconds. */
export async function writeDuring(perSecond: number, write: () => Promise<unknown>, work: () => Promise<unknown>) {
  let longestMs = 0
  let isOver = false
  const keepWriting = async (): Promise<void> => {
    while (!isOver) {
      const begun = performance.now()
      await write()
      const tookMs = performance.now() - begun
      longestMs = Math.max(longestMs, tookMs)
      await delay(Math.max(0, 1000 / perSecond - tookMs))
    }
  }
  const working = work().finally(() => {
    isOver = true
  })
  await Promise.all([working, keepWriting()])
  return longestMs
}

export class ApplicationPeer {
  readonly directory: string
  readonly data: string
  /** The directory whose files the next version ships. */
  readonly sources: string
  readonly port: number
  readonly #fleet: LiveFleet
  #daemon!: Daemon
  #client!: Client
  /** The number of versions that have been packed. */
  #version = 0

  private constructor(directory: string, port: number) {
    this.directory = directory
    this.data = join(directory, 'peer')
    this.sources = join(directory, 'upgrade/application')
    this.port = port
    this.#fleet = LiveFleet.in(directory)
  }

  static async start(within = tmpdir()): Promise<ApplicationPeer> {
    const peer = new ApplicationPeer(await mkdtemp(join(within, 'upstart-application-')), await freePort())
    await mkdir(peer.sources, { recursive: true })
    await peer.#run('keygen me')
    await peer.#run('root new --open --root me.pub --sign me')
    const flags = ['--proxy', `App@1=127.0.0.1:${peer.port}`]
    await peer.#fleet.processes.spawnAll([{ name: 'peer', group: 'g0', flags }])
    peer.#daemon = peer.#fleet.processes.all[0]!
    peer.#client = await peer.#fleet.client(peer.#daemon.addresses)
    return peer
  }

  /** The lines of the peer's log. */
  get log(): readonly string[] {
    return this.#daemon.stderr
  }

  async pack(command: readonly string[], application: ApplicationFields): Promise<void> {
    const version = ++this.#version
    const object = { command, directory: './application', http: true, listen: 'port', application }
    const later =
      version === 1 ? '' : "past: 'subtype', rehearse: 'none', schedule: { when: immediately(), constraints: [] }"
    const definition = `import { defineUpgrade, immediately } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: '', classes: { App: { object: ${JSON.stringify(object)}, ${later} } } })`
    await writeFile(join(this.directory, 'upgrade/upgrade.ts'), definition)
    const parents = Array.from({ length: version - 1 }, (_, at) => ` --parent ${at + 1}.upgrade`).join('')
    await this.#run(`pack upgrade --root root.json --no-check --sign me -o ${version}.upgrade${parents}`)
  }

  /** Sends the version that was packed last. */
  async inject(): Promise<void> {
    await this.#operate(`inject ${this.#version}.upgrade`)
  }

  undo(): Promise<Ended> {
    return this.#operate(`undo --sign me -o ${++this.#version}.upgrade`)
  }

  /** Runs a command that works on the peer's data directory. */
  runOnHost(line: string): Promise<Ended> {
    return this.#run(`${line} --data ${this.data}`)
  }

  leave(exportTo: string): Promise<Ended> {
    return this.#operate(`leave --force --sign me --data ${this.data} --export ${exportTo}`)
  }

  /** Waits until the newest version serves or has failed, and the other state has been removed. Returns the reason of a failure. */
  async settle(limitMs = LONGEST_MS): Promise<string | undefined> {
    let reason: string | undefined
    const isSettled = async (): Promise<boolean> => {
      await delay(200)
      const { version, phase, serving, failed = [] } = (await this.#client.status()).objects['App'] ?? {}
      reason = failed.find((one) => one.version === this.#version)?.reason
      const hasEnded = reason !== undefined || (version === this.#version && phase === 'idle')
      return hasEnded && serving === true && readdirSync(join(this.data, 'objects/App')).length === 1
    }
    await until(`version ${this.#version} has settled`, isSettled, limitMs, () => this.#daemon.stderr)
    return reason
  }

  /** Kills the peer, and starts it again. */
  async crash(whileDown?: () => Promise<unknown>): Promise<void> {
    await this.#fleet.processes.stop(this.#daemon)
    await whileDown?.()
    await this.#fleet.processes.restart(this.#daemon)
    this.#client = await this.#fleet.client(this.#daemon.addresses)
  }

  async close(): Promise<void> {
    await this.#fleet.close()
    removeDirectory(this.directory)
  }

  #operate(line: string): Promise<Ended> {
    return this.#run(`${line} --root root.json --peer ${this.#daemon.addresses[0]}`)
  }

  async #run(line: string): Promise<Ended> {
    const ended = await inProcess(this.directory, line.split(' '), 'upstart')
    assert.equal(ended.code, 0, `upstart ${line}: ${ended.out}${ended.error}`)
    return ended
  }
}
