/**
 * Creates the fixtures of a fleet whose applications have workers, assets, shared code, kept data and a database server. Each
 * directory in `programs/studio/SERVICE` has the changes of one commit. Everything is stored in the directory `studio`:
 *
 * - `gallery`, `diary` and `till` are the repositories, and `vN.upgrade` are the upgrade files of all versions.
 * - Gallery has workers and assets. Version 1 is its first release, and version 6 refers to the files of that release. The commit
 *   `third` is left to the tests.
 * - Diary has the releases 3 and 4. Version 5 returns to the code and the data of version 3, on both hosts.
 * - Till has `migrateOnce`. The run of version 2 has succeeded. Its host was killed during the run of version 7, which is unknown.
 * - `a` is the data directory of the host that has taken versions 5 and 6, and has had both runs.
 * - `b` is a host that has been on hold since version 4. It has the later bundles and the order to restore its data.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { PRACTICE_SECRETS } from '../../../node/library/program/host-variables.ts'
import { type Daemon, Daemons } from '../../../test/harness/daemons.ts'
import { until as poll } from '../../../test/harness/fleet.ts'
import { freePort } from '../../../test/harness/free-port.ts'
import { Repository } from '../../../test/harness/repository.ts'
import { commitDirectory } from './desk.ts'
import { createOpenFleet, FAR, launchPeer, type Place, removeCaches, until, upstart } from './programs.ts'

const SERVICES = ['Gallery', 'Diary', 'Till'] as const
const HOSTS = ['a', 'b'] as const
export const STUDIO_VERSIONS = 7
const INSTALL_MS = 240_000
const WAITS_FOR_OPERATOR = 5
const TIME_IS_OVER = 6

type Service = (typeof SERVICES)[number]
export type StudioHost = (typeof HOSTS)[number]

/** Returns the pictures of an edition of Gallery. The large one makes releases share their files, and compresses well. */
export const listPictures = (edition: string): Record<string, string> => ({
  'changed.txt': `the picture of the ${edition} edition\n`,
  'large.txt': 'a picture that never changes\n'.repeat(50_000)
})

/** Stands for the database server of Till. It lists the editions whose `migrateOnce` has begun. */
export class Database {
  readonly runs: string[] = []
  /** While this is set, a run that begins never finishes. */
  hangs = false
  readonly #server = createServer((request, response) => {
    this.runs.push(request.url!.slice(1))
    if (!this.hangs) response.end()
  })

  /** @returns its URL */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }
}

/** Runs the fleet, both while it is recorded and in tests. Each host may run any release, and all commands ask the host `a`. */
export class Studio {
  readonly database = new Database()
  readonly #place: Place
  readonly #daemons: Daemons
  readonly #programs: string
  readonly #secrets: string
  readonly #hosts = new Map<StudioHost, { daemon: Daemon; ports: Map<Service, number> }>()

  /**
   * @param place the fleet's directory, and the release whose commands are used
   * @param programs the directory with the commits of the services
   */
  constructor(place: Place, programs: string) {
    this.#place = { ...place, environment: { UPSTART_ROOT: 'root.json', UPSTART_SETTLE: '2s' } }
    this.#daemons = new Daemons(place.directory, 'root.json')
    this.#programs = programs
    this.#secrets = join(place.directory, 'secrets')
  }

  /** Starts the database. Its address is a secret of the hosts, so that no bundle depends on a port. */
  async open(): Promise<void> {
    mkdirSync(this.#secrets)
    writeFileSync(join(this.#secrets, 'till.env'), `DATABASE_URL=${await this.database.listen()}\n`, { mode: 0o600 })
  }

  /** Starts or restarts a host, which joins the other one. @param release the directory of the release that it runs */
  async start(name: StudioHost, release: string = this.#place.release): Promise<void> {
    await this.stop(name, 'SIGTERM')
    const ports = new Map<Service, number>()
    for (const service of SERVICES) ports.set(service, await freePort())
    const flags = [
      ...['--data', name, '--name', name, '--root', 'root.json', '--report-interval', '1s'],
      ...['--allow', 'network', '--allow', '/etc/upstart-peer/till.env'],
      ...(name === 'a' ? ['--label', 'clock=here'] : []),
      ...[...ports].flatMap(([service, port]) => ['--proxy', `${service}=127.0.0.1:${port}`]),
      ...[...this.#hosts.values()].flatMap(({ daemon }) => ['--bootstrap', daemon.addresses[0]!])
    ]
    const place = { release, directory: this.#place.directory, environment: { [PRACTICE_SECRETS]: this.#secrets } }
    const daemon = await launchPeer(this.#daemons, place, name, ...flags)
    this.#hosts.set(name, { daemon, ports })
    if (name === 'a') this.#place.environment['UPSTART_PEER'] = daemon.addresses[0]!
  }

  async stop(name: StudioHost, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const host = this.#hosts.get(name)
    this.#hosts.delete(name)
    if (host !== undefined) await this.#daemons.stop(host.daemon, signal)
  }

  run(...args: string[]): Promise<any> {
    return upstart(this.#place, ...args)
  }

  /** Returns the status as one host sees it. */
  status(name: StudioHost): Promise<any> {
    return this.run('status', '--peer', this.#hosts.get(name)!.daemon.addresses[0]!)
  }

  /** Sends a request to the listener of a service, as a POST if it has a body. @returns undefined for the status 404 */
  async ask(name: StudioHost, service: Service, path: string, body?: string): Promise<string | undefined> {
    const url = `http://127.0.0.1:${this.#hosts.get(name)!.ports.get(service)}/${path}`
    const request = body === undefined ? {} : { method: 'POST', body }
    const response = await fetch(url, { ...request, headers: { connection: 'close' } })
    const text = await response.text()
    if (response.status === 404) return undefined
    if (!response.ok) throw new Error(`${url} responds with ${response.status}: ${text}`)
    return text
  }

  async untilResponds(name: StudioHost, service: Service, path: string, expected: string): Promise<void> {
    const ask = () => this.ask(name, service, path).catch(String)
    const describe = async () => [await ask(), this.#hosts.get(name)!.daemon.stderr.slice(-10)]
    const what = `/${path} of ${service} is "${expected}" on ${name}`
    await poll(what, async () => (await ask()) === expected, INSTALL_MS, describe)
  }

  async untilEdition(service: Service, edition: string, ...names: StudioHost[]): Promise<void> {
    for (const name of names) await this.untilResponds(name, service, 'edition', edition)
  }

  /** Commits an edition of a service. @returns the directory of its repository */
  commit(service: Service, edition: string): string {
    const name = service.toLowerCase()
    const repository = join(this.#place.directory, name)
    if (service === 'Gallery') {
      // Only the peer can then serve the asset of an earlier edition.
      rmSync(join(repository, 'public'), { recursive: true, force: true })
      new Repository(join(repository, 'pictures')).write(listPictures(edition))
    }
    commitDirectory(repository, join(this.#programs, name, edition), edition)
    return name
  }

  /** Deploys an edition, and waits only until these hosts serve it. */
  async ship(service: Service, edition: string, reached: StudioHost[], ...flags: string[]): Promise<void> {
    await this.run('deploy', this.commit(service, edition), '--sign', 'me', '--for', '1s', ...flags).catch((error) => {
      if (error.code !== WAITS_FOR_OPERATOR && error.code !== TIME_IS_OVER) throw error
    })
    await this.untilEdition(service, edition, ...reached)
  }

  async close(): Promise<void> {
    await this.#daemons.end('SIGTERM')
    this.database.close()
    rmSync(this.#secrets, { recursive: true, force: true })
  }
}

async function releaseOnBothHosts(studio: Studio): Promise<void> {
  await studio.ship('Gallery', 'first', [...HOSTS])
  await studio.ship('Till', 'first', [...HOSTS], '--migrate-on', 'a')
  for (const edition of ['first', 'second']) {
    await studio.ship('Diary', edition, [...HOSTS])
    for (const name of HOSTS) await studio.ask(name, 'Diary', 'entries', `${edition} on ${name}`)
  }
}

async function releaseDuringHold(studio: Studio): Promise<void> {
  await studio.run('hold', 'b', '--sign', 'me', ...FAR)
  await until('b is on hold', async () => (await studio.status('b')).pauses.length === 1)
  const { restores } = await studio.run('undo', 'Diary', '--restore-data', '--yes', '--sign', 'me')
  assert.equal(restores.length, HOSTS.length)
  await studio.untilEdition('Diary', 'first', 'a')
  await studio.ship('Gallery', 'second', ['a'])
  await studio.untilResponds('a', 'Gallery', 'store/jobs', 'first\nsecond')
}

async function interruptRun(studio: Studio): Promise<void> {
  studio.database.hangs = true
  await studio.ship('Till', 'second', [])
  await until('the second run has begun', async () => studio.database.runs.length === 2)
  await studio.stop('a', 'SIGKILL')
  await studio.start('a')
  for (const name of HOSTS)
    await until(`${name} has all bundles, and knows that the run is unknown`, async () => {
      const { log } = await studio.status(name)
      return log.every(({ stored }: any) => stored) && log.at(-1).migrateOnce?.state === 'unknown'
    })
}

export async function storeStudio(parent: Place, programs: string): Promise<void> {
  const place = await createOpenFleet(parent, 'studio')
  const studio = new Studio(place, programs)
  try {
    await studio.open()
    for (const name of HOSTS) await studio.start(name)
    await until('all know each other', async () => (await studio.run('status')).peers.length === HOSTS.length)
    await releaseOnBothHosts(studio)
    await releaseDuringHold(studio)
    await interruptRun(studio)
    await studio.untilEdition('Gallery', 'first', 'b')
    await studio.untilEdition('Diary', 'second', 'b')
    for (let version = 1; version <= STUDIO_VERSIONS; version++) await studio.run('fetch', String(version))
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify({ status: await studio.run('status') }))
  } finally {
    await studio.close()
  }
  for (const name of HOSTS) removeCaches(join(place.directory, name))
}
