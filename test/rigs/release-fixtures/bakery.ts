/**
 * Creates the fixtures of two hosts with a placed class, a stored fault, smoke tests and a declared database. Each directory in
 * `programs/bakery/SERVICE` has the changes of one commit. Everything is stored in the directory `bakery`:
 *
 * - `a` and `b` are the data directories. Only `b` has the label `role=oven`, which `hosts` of the class Oven names in version 1.
 * - Menu runs version 2. Version 3 has failed its requests on the canary `b`, which has then moved on to version 4.
 * - Door has passed its smoke test in version 5, and has failed it on `b` in version 6.
 * - Till declares its database. The migration of version 7 has run. That of version 8 has lost values in its rehearsal on `a`.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import assert from 'node:assert/strict'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PRACTICE_SECRETS } from '../../../node/library/program/host-variables.ts'
import { INSTALLATION, LiveServer } from '../../../test/node/platform/rehearsal/postgres/live-server.ts'
import { ApplicationHosts } from './application-hosts.ts'
import { createOpenFleet, FAR, type Place, removeCaches } from './programs.ts'

const SERVICES = ['Menu', 'Door', 'Till'] as const
const HOSTS = ['a', 'b'] as const
const SIGN = ['--sign', 'me', ...FAR]

export const BAKERY_VERSIONS = { leftFault: 3, passedSmoke: 5, failedSmoke: 6, migrated: 7, lossy: 8 } as const

type Service = (typeof SERVICES)[number]
export type BakeryHost = (typeof HOSTS)[number] | 'new'

export class Bakery extends ApplicationHosts<BakeryHost, Service> {
  readonly #secrets: string
  #database: { server: LiveServer; name: string } | undefined

  constructor(place: Place, programs: string) {
    super(place, programs, SERVICES)
    this.#secrets = join(place.directory, 'secrets')
    mkdirSync(this.#secrets)
    this.#writeSecrets('postgres://shop@127.0.0.1:1/absent')
  }

  /** The address and the path are secrets of the hosts, so that no bundle depends on the machine that has signed it. */
  #writeSecrets(url: string): void {
    const text = `DATABASE_URL="${url}"\nPSQL=${join(INSTALLATION ?? '/usr/bin', 'psql')}\n`
    writeFileSync(join(this.#secrets, 'till.env'), text, { mode: 0o600 })
  }

  /** Starts a PostgreSQL server with one customer. */
  async openDatabase(): Promise<void> {
    const server = new LiveServer()
    await server.start()
    this.#database = { server, name: server.create("CREATE TABLE customers AS SELECT 1 AS id, 'Ada' AS name") }
    this.#writeSecrets(server.urlOf(this.#database.name))
  }

  query(sql: string): string {
    return this.#database!.server.sql(this.#database!.name, sql)
  }

  /** Starts or restarts a host, which joins the running ones. Every host except `a` has the label `role=oven`. */
  async start(name: BakeryHost): Promise<void> {
    const allowed = ['--allow', 'network', '--allow', '/etc/upstart-peer/till.env']
    const place = { release: this.place.release, environment: { [PRACTICE_SECRETS]: this.#secrets } }
    await this.launch(name, place, [...allowed, '--label', `role=${name === 'a' ? 'web' : 'oven'}`])
  }

  /** Waits until a host reports a version with a field of this value. @returns that entry of the upgrade log */
  async untilLogged(name: BakeryHost, version: number, field: string, expected: string): Promise<any> {
    const read = (entry: any): unknown => field.split('.').reduce((value, key) => value?.[key], entry)
    const holds = ({ log }: any): boolean => read(log[version - 1]) === expected
    const { log } = await this.untilStatus(name, `${field} of version ${version} is ${expected} on ${name}`, holds)
    return log[version - 1]
  }

  override async close(): Promise<void> {
    await super.close()
    this.#database?.server.stop()
    rmSync(this.#secrets, { recursive: true, force: true })
  }
}

async function placeClass(bakery: Bakery, programs: string): Promise<void> {
  await bakery.run('pack', join(programs, 'v1'), '--no-check', ...SIGN)
  await bakery.run('inject', 'v1.upgrade')
  await bakery.untilStatus('b', 'b bakes', ({ objects }) => objects.Oven?.serving)
  await bakery.runAt('b', 'call', 'Oven', 'bake', '--at', '1')
}

/** The next release is signed before the failure, because it would otherwise be a correction, which withdraws the faulty one. */
async function leaveFault(bakery: Bakery): Promise<void> {
  await bakery.ship('Menu', 'first', [...HOSTS])
  await bakery.ship('Menu', 'second', ['b'])
  await bakery.run('hold', 'b', ...SIGN)
  await bakery.untilStatus('b', 'b is on hold', ({ pauses }) => pauses.length === 1)
  await bakery.ship('Menu', 'third', [])
  for (let sent = 0; sent < 40; sent++) await assert.rejects(bakery.ask('b', 'Menu', 'orders'), /responds with 500/)
  await bakery.untilLogged('a', BAKERY_VERSIONS.leftFault, 'standing', 'faulty')
  await bakery.run('unhold', 'b', ...SIGN)
  await bakery.untilEdition('Menu', 'third', 'b')
}

async function failSmokeTest(bakery: Bakery): Promise<void> {
  await bakery.ship('Door', 'first', [...HOSTS])
  await bakery.ship('Door', 'second', ['b'])
  await bakery.untilLogged('a', BAKERY_VERSIONS.failedSmoke, 'standing', 'faulty')
}

async function haltMigration(bakery: Bakery): Promise<void> {
  const flags = ['--migrate-on', 'a', '--no-host-check']
  await bakery.ship('Till', 'first', [...HOSTS], ...flags)
  await bakery.ship('Till', 'second', [], ...flags)
  await bakery.untilLogged('b', BAKERY_VERSIONS.lossy, 'standing', 'faulty')
  assert.equal(bakery.query('SELECT name FROM customers'), 'Ada')
}

export async function storeBakery(parent: Place, programs: string): Promise<void> {
  const place = await createOpenFleet(parent, 'bakery')
  const bakery = new Bakery(place, programs)
  try {
    await bakery.openDatabase()
    for (const name of HOSTS) await bakery.start(name)
    await bakery.untilStatus('a', 'all know each other', ({ peers }) => peers.length === HOSTS.length)
    await placeClass(bakery, programs)
    await leaveFault(bakery)
    await failSmokeTest(bakery)
    await haltMigration(bakery)
    const status = await bakery.run('status')
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify({ status }))
    const standings = status.log.map(({ standing }: any) => standing)
    assert.deepEqual(standings, ['good', 'good', 'faulty', 'on trial', 'good', 'faulty', 'good', 'faulty'])
  } finally {
    await bakery.close()
  }
  for (const name of HOSTS) removeCaches(join(place.directory, name))
}
