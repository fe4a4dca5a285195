/**
 * Creates the fixtures of two hosts that have stored evidence for and against versions. `programs/market` has two numbered versions,
 * and each directory in `programs/market/SERVICE` has the changes of one commit. Everything is stored in the directory `market`:
 *
 * - `a` and `b` are the data directories. Only `b` has the label `role=mail`, by which version 1 places the class Mailer.
 * - Version 2 of the class Counter has failed on the data of `b`, and only the stored fault keeps `a` from installing it.
 * - Clock names its Node.js in version 3. Its commit `second`, which names none, is left to the tests.
 * - The route `/orders` of Stall, version 4, is proven. It has since failed most of its requests on both hosts.
 * - The same route of Scale, version 5, has never worked.
 * - Menu runs version 6. Version 7 has broken that route on its canary `b`, where most requests still succeed.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import assert from 'node:assert/strict'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PRACTICE_SECRETS } from '../../../node/library/program/host-variables.ts'
import { ApplicationHosts } from './application-hosts.ts'
import { createOpenFleet, FAR, type Place, removeCaches } from './programs.ts'

const SERVICES = ['Clock', 'Stall', 'Scale', 'Menu'] as const
const HOSTS = ['a', 'b'] as const
const SIGN = ['--sign', 'me', ...FAR]

export const MARKET_VERSIONS = { failedClass: 2, proven: 4, unproven: 5, brokenRoute: 7 } as const

type Service = (typeof SERVICES)[number]
export type MarketHost = (typeof HOSTS)[number] | 'new'

export class Market extends ApplicationHosts<MarketHost, Service> {
  readonly #secrets: string

  constructor(place: Place, programs: string) {
    super(place, programs, SERVICES)
    this.#secrets = join(place.directory, 'secrets')
    mkdirSync(this.#secrets)
    // The path is a secret of the hosts, so that no bundle depends on the machine that has signed it.
    writeFileSync(join(this.#secrets, 'clock.env'), `REAL_NODE=${process.execPath}\n`, { mode: 0o600 })
  }

  /** Starts or restarts a host, which joins the running ones. Every host except `a` has the label `role=mail`. */
  async start(name: MarketHost): Promise<void> {
    const flags = ['--allow', '/etc/upstart-peer/clock.env', '--label', `role=${name === 'a' ? 'web' : 'mail'}`]
    await this.launch(name, { release: this.place.release, environment: { [PRACTICE_SECRETS]: this.#secrets } }, flags)
  }

  /** Requests `/orders` repeatedly, and checks that every response has the expected status. */
  async order(name: MarketHost, service: Service, count: number, expected: 200 | 500): Promise<void> {
    for (let sent = 0; sent < count; sent++) {
      const response = this.ask(name, service, 'orders')
      if (expected === 200) assert.equal(await response, 'none')
      else await assert.rejects(response, /responds with 500/)
    }
  }

  async untilStanding(name: MarketHost, version: number, standing: string): Promise<any> {
    const holds = ({ log }: any): boolean => log[version - 1]?.standing === standing
    return await this.untilStatus(name, `version ${version} is ${standing} on ${name}`, holds)
  }

  override async close(): Promise<void> {
    await super.close()
    rmSync(this.#secrets, { recursive: true, force: true })
  }
}

async function failClass(market: Market, programs: string): Promise<void> {
  await market.run('pack', join(programs, 'v1'), '--no-check', ...SIGN)
  await market.run('pack', join(programs, 'v2'), '--no-check', '--parent', 'v1.upgrade', ...SIGN)
  await market.run('inject', 'v1.upgrade')
  await market.untilStatus('a', 'a counts', ({ objects }) => objects.Counter?.serving)
  await market.untilStatus(
    'b',
    'b has both classes',
    ({ objects }) => objects.Counter?.serving && objects.Mailer?.serving
  )
  await market.runAt('b', 'call', 'Counter', 'add', '--at', '1')
  await market.run('hold', 'a', ...SIGN)
  await market.run('inject', 'v2.upgrade')
  await market.untilStanding('a', MARKET_VERSIONS.failedClass, 'faulty')
  await market.run('unhold', 'a', ...SIGN)
}

/** A host proves a route only while another host reports that it fails. The outage then leaves that proof as the only evidence. */
async function proveRoute(market: Market): Promise<void> {
  await market.ask('b', 'Stall', 'store/outage', 'begun')
  await market.order('b', 'Stall', 40, 500)
  await market.untilStanding('a', MARKET_VERSIONS.proven, 'faulty')
  await market.order('a', 'Stall', 12, 200)
  for (const name of HOSTS) await market.untilStanding(name, MARKET_VERSIONS.proven, 'good')
  await market.ask('a', 'Stall', 'store/outage', 'begun')
  await market.order('a', 'Stall', 40, 500)
}

async function breakRoute(market: Market): Promise<void> {
  await market.order('b', 'Menu', 30, 200)
  await market.ask('b', 'Menu', 'store/dishes', 'soup')
  await market.ship('Menu', 'second', ['b'])
  for (let sent = 0; sent < 40; sent++) await market.ask('b', 'Menu', 'store/dishes')
  await market.order('b', 'Menu', 8, 500)
  await market.untilStatus('a', 'the route halts version 7', ({ peers }) =>
    peers.some(({ traffic }: any) => traffic?.Menu?.routeFindings?.broken?.isSoleCause)
  )
  await market.untilStanding('a', MARKET_VERSIONS.brokenRoute, 'faulty')
}

export async function storeMarket(parent: Place, programs: string): Promise<void> {
  const place = await createOpenFleet(parent, 'market')
  const market = new Market(place, programs)
  try {
    for (const name of HOSTS) await market.start(name)
    await market.untilStatus('a', 'all know each other', ({ peers }) => peers.length === HOSTS.length)
    await failClass(market, programs)
    for (const service of SERVICES) await market.ship(service, 'first', [...HOSTS])
    await market.order('b', 'Scale', 40, 500)
    await proveRoute(market)
    await breakRoute(market)
    const status = await market.run('status')
    const standings = status.log.map(({ standing }: any) => standing)
    assert.deepEqual(standings, ['good', 'faulty', 'good', 'good', 'faulty', 'good', 'faulty'])
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify({ status }))
  } finally {
    await market.close()
  }
  for (const name of HOSTS) removeCaches(join(place.directory, name))
}
