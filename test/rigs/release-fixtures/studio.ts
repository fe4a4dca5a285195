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
import { Repository } from '../../../test/harness/repository.ts'
import { ApplicationHosts } from './application-hosts.ts'
import { createOpenFleet, FAR, type Place, removeCaches, until } from './programs.ts'

const SERVICES = ['Gallery', 'Diary', 'Till'] as const
const HOSTS = ['a', 'b'] as const
export const STUDIO_VERSIONS = 7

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

/** The hosts of the studio, with the database server that they share. */
export class Studio extends ApplicationHosts<StudioHost, Service> {
  readonly database = new Database()
  readonly #secrets: string

  constructor(place: Place, programs: string) {
    super(place, programs, SERVICES)
    this.#secrets = join(place.directory, 'secrets')
  }

  /** Starts the database. Its address is a secret of the hosts, so that no bundle depends on a port. */
  async open(): Promise<void> {
    mkdirSync(this.#secrets)
    writeFileSync(join(this.#secrets, 'till.env'), `DATABASE_URL=${await this.database.listen()}\n`, { mode: 0o600 })
  }

  /** Starts or restarts a host, which joins the other one. @param release the directory of the release that it runs */
  async start(name: StudioHost, release: string = this.place.release): Promise<void> {
    const flags = ['--allow', 'network', '--allow', '/etc/upstart-peer/till.env']
    if (name === 'a') flags.push('--label', 'clock=here')
    await this.launch(name, { release, environment: { [PRACTICE_SECRETS]: this.#secrets } }, flags)
  }

  override commit(service: Service, edition: string): string {
    if (service === 'Gallery') {
      const repository = join(this.place.directory, 'gallery')
      // Only the peer can then serve the asset of an earlier edition.
      rmSync(join(repository, 'public'), { recursive: true, force: true })
      new Repository(join(repository, 'pictures')).write(listPictures(edition))
    }
    return super.commit(service, edition)
  }

  override async close(): Promise<void> {
    await super.close()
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
