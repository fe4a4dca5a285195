/** A fleet of `upstart-peer` processes, and an HTTP application that is released to it again and again from a service file. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readSigners } from '../../node/cli/options.ts'
import type { Status } from '../../node/index.ts'
import { type Envelope, parseEntry, signEntry } from '../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../src/upgrade/manifest.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { type Daemon, until } from './fleet.ts'
import { freePort } from './free-port.ts'
import { OpenFleet } from './open-fleet.ts'
import { Repository } from './repository.ts'

export const SERVICE = 'Shop'
const SETTINGS = `name: ${SERVICE}
command: node server.cjs
data: [migrations.txt]
hosts: each
rehearse: none
schedule: { when: immediately, constraints: [] }
`

/** The service responds with its release, followed by the releases whose migration has run on its data. */
export const serverText = (release: number): string => `const fs = require('node:fs')
const migrated = fs.existsSync('migrations.txt') ? fs.readFileSync('migrations.txt', 'utf8').trim().split('\\n') : []
require('node:http').createServer((_, response) => response.end('${release}:' + migrated)).listen(process.env.PORT)
`

export interface Host extends Daemon {
  /** The listener for clients of version 1. */
  port: number
}

interface HostOptions {
  keep?: string
  program?: string
  /** Further options of the peer. */
  flags?: readonly string[]
}

export class ReleaseFleet extends OpenFleet {
  readonly app = new Repository(this.path('app'))
  readonly #environment: NodeJS.ProcessEnv
  readonly #flags: readonly string[]
  readonly #ports = new Map<string, { port: number; listen: number }>()
  /** The peer to which the commands connect. */
  first!: Host
  /** The service file of the next commits. */
  settings = SETTINGS

  private constructor(environment: NodeJS.ProcessEnv, flags: readonly string[]) {
    super()
    this.#flags = flags
    this.#environment = environment
  }

  /**
   * @param environment further variables for all peers
   * @param flags further options for the peers of the current release
   */
  static async start(environment: NodeJS.ProcessEnv = {}, flags: readonly string[] = []): Promise<ReleaseFleet> {
    const fleet = new ReleaseFleet(environment, flags)
    await fleet.createRoot()
    fleet.first = await fleet.startHost('first')
    return fleet
  }

  /** Starts a peer, or starts it again, possibly with the program of another release. */
  async startHost(name: string, { keep = '1s', program, flags = [] }: HostOptions = {}): Promise<Host> {
    const { port, listen } = this.#ports.get(name) ?? { port: await freePort(), listen: await freePort() }
    this.#ports.set(name, { port, listen })
    const own = [
      '--keep',
      keep,
      '--listen',
      `/ip4/127.0.0.1/tcp/${listen}`,
      '--proxy',
      `${SERVICE}@1=127.0.0.1:${port}`
    ]
    const bootstrap = name === 'first' ? [] : this.first.addresses
    const daemon = await this.live.spawn(name, name, bootstrap, {
      flags: [...own, ...(program === undefined ? this.#flags : []), ...flags],
      environment: this.#environment,
      ...(program && { program })
    })
    return Object.assign(daemon, { port })
  }

  stop(host: Host): Promise<void> {
    return this.live.processes.stop(host, 'SIGTERM')
  }

  /** The options with which a command reaches the fleet. */
  get access(): string[] {
    return ['--root', this.path('root.json'), '--peer', this.first.addresses[0]!]
  }

  /** Runs a command in this process, and returns its JSON output. */
  async upstart(args: readonly string[], directory = this.directory, codes = [0]): Promise<any> {
    const { code, out, error } = await inProcess(directory, [...args, ...this.access, '--json'], 'upstart')
    assert.ok(codes.includes(code), `upstart ${args.join(' ')}: exit code ${code}: ${error}${out}`)
    return JSON.parse(out)
  }

  status(): Promise<Status> {
    return this.upstart(['status'], this.directory, [0, 1, 3, 4, 5])
  }

  commit(release: number, hasMigration = false): void {
    const migrate = hasMigration ? `migrate: echo ${release} >> migrations.txt\n` : ''
    this.app.commit(`Release ${release}`, {
      'upstart-service.yaml': this.settings + migrate,
      'server.cjs': serverText(release)
    })
  }

  async ask({ port }: Host): Promise<string> {
    const response = await fetch(`http://127.0.0.1:${port}/`, { signal: AbortSignal.timeout(30_000) })
    return await response.text()
  }

  async untilServes(host: Host, release: number): Promise<void> {
    const isServed = async () => (await this.ask(host).catch(() => '')).startsWith(`${release}:`)
    await until(`${host.name} serves release ${release}`, isServed, 180_000, () => host.stderr.slice(-10))
  }

  async listEntries(): Promise<Envelope<Manifest>[]> {
    const client = await this.live.client(this.first.addresses)
    const entries: Envelope<Manifest>[] = []
    for (const { hash } of (await client.status()).log) entries.push((await client.upgrade(hash)).envelope)
    await client.close()
    return entries
  }

  /** Returns the versions whose code a peer has on its disk. */
  async listStored({ name }: Host): Promise<number[]> {
    return (await this.listEntries())
      .filter(({ content }) => existsSync(this.path(`${name}/bundles/${content.bundle.sha256}`)))
      .map(({ content }) => content.version)
  }

  /** Repeats the newest release under the next version numbers, which takes far less time than building releases. */
  async injectCopies(count: number): Promise<void> {
    const client = await this.live.client(this.first.addresses)
    const signers = await readSigners({ sign: [this.path('me')] })
    const { envelope: original, piece } = await client.upgrade((await client.status()).head.hash)
    let envelope = original
    for (let made = 0; made < count; made++) {
      const manifest = { ...original.content, version: envelope.content.version + 1, parent: envelope.hash }
      envelope = parseEntry(signEntry(manifest, original.expires, signers))
      await client.injectUpgrade({ envelope, piece })
    }
    await client.close()
  }
}
