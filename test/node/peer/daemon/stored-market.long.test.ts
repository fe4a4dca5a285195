/**
 * SPEC J3, D7: the proven routes, broken routes, faults of classes, placements and named Node.js that an earlier release stored keep
 * their meaning. The tests use only commands and requests, and continue each other. Each host first runs alone, so that it can know
 * these facts only from its own disk.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import { MARKET_VERSIONS, Market, type MarketHost } from '../../../rigs/release-fixtures/market.ts'

const { failedClass, proven, unproven, brokenRoute } = MARKET_VERSIONS

const findHost = ({ peers }: any, host: MarketHost): any => peers.find(({ name }: any) => name === host)

for (const name of releasesSince('0.8.0-4f8e6b3e'))
  describe(`the market that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    this.bail(true)
    let release: FrozenRelease
    let market: Market
    let stored: any

    before(async () => {
      release = new FrozenRelease(name, ['market'])
      stored = JSON.parse(readFileSync(release.file('market/answers.json'), 'utf8')).status
      market = new Market({ ...release.present, directory: release.file('market') }, join(PROGRAMS, 'market'))
      await market.start('a')
    })
    after(async () => {
      await market?.close()
      release?.remove()
    })

    async function assertHaltedByB(object: string, version: number, running: number): Promise<void> {
      const isHalted = ({ objects }: any): boolean => objects[object].why?.kind === 'guard'
      const { objects, log } = await market.untilStatus('a', `the guard holds ${object} back`, isHalted)
      const peers = [findHost(stored, 'b').peer]
      assert.partialDeepStrictEqual(objects[object], { version: running, why: { peers } })
      assert.partialDeepStrictEqual(log[version - 1], { standing: 'faulty', fault: { peers } })
    }

    /** The two services fail alike, so only the proven route can tell them apart. */
    async function assertOnlyStallIsGood(host: MarketHost): Promise<void> {
      for (const service of ['Stall', 'Scale'] as const) {
        await market.untilEdition(service, 'first', host)
        await market.order(host, service, 40, 500)
      }
      const isReported = (status: any): boolean =>
        ['Stall', 'Scale'].every((service) => findHost(status, host).traffic?.[service]?.route !== undefined)
      const { log } = await market.untilStatus(host, `${host} reports the failures`, isReported)
      assert.equal(log[proven - 1].standing, 'good')
      assert.partialDeepStrictEqual(log[unproven - 1], { standing: 'faulty', fault: { cause: 'requests' } })
    }

    it('L52: the versions stand as before', async () => {
      const { log } = await market.status('a')
      // No release stores that a class is cleared, and the only host of Mailer, which would show it for version 1, is offline.
      const listStandings = (versions: any[]) => versions.slice(1).map(({ standing }) => standing)
      assert.deepEqual(listStandings(log), listStandings(stored.log))
    })

    it('S58: the fault of a class holds the host back', () => assertHaltedByB('Counter', failedClass, 1))

    it('S65: the broken route holds the host back', () => assertHaltedByB('Menu', brokenRoute, brokenRoute - 1))

    it('L52: a release with a proven route stays good while it fails', () => assertOnlyStallIsGood('a'))

    it('Y37: the application starts with its named Node.js', () =>
      market.untilResponds('a', 'Clock', 'node', 'bin/node'))

    it('L52: the proven route also counts on the host that has only heard of it', async () => {
      await market.stop('a', 'SIGTERM')
      await market.start('b')
      await assertOnlyStallIsGood('b')
    })

    it('S65: the canary still reports its broken route', async () => {
      await market.untilEdition('Menu', 'second', 'b')
      await market.untilStanding('b', brokenRoute, 'faulty')
      // The name is hidden until its words have been found in the code.
      const findRoute = (status: any) => findHost(status, 'b').traffic?.Menu?.routeFindings?.broken?.route
      await market.untilStatus('b', 'b names the route', (status) => findRoute(status) === 'GET /orders')
    })

    it('a class that "where" places runs on the old and the new host with its label, and on no other', async () => {
      await market.untilStatus('b', 'b serves Mailer', ({ objects }) => objects.Mailer?.serving)
      await market.stop('b', 'SIGTERM')
      for (const host of ['a', 'new'] as const) await market.start(host)
      await market.untilStatus('new', 'the new host serves Mailer', ({ objects }) => objects.Mailer?.serving)
      await market.untilEdition('Stall', 'first', 'a', 'new')
      assert.equal((await market.status('a')).objects.Mailer?.version ?? 0, 0)
      await market.stop('new', 'SIGTERM')
    })

    it('Y37: a rollback returns to the named Node.js', async () => {
      await market.ship('Clock', 'second', ['a'])
      assert.equal(await market.ask('a', 'Clock', 'node'), 'the peer')
      await market.run('undo', 'Clock', '--sign', 'me')
      await market.untilResponds('a', 'Clock', 'node', 'bin/node')
    })

    it('S58: retry ends both halts while their reporter is offline', async () => {
      for (const version of [failedClass, brokenRoute]) await market.run('retry', String(version), '--sign', 'me')
      await market.untilStatus('a', 'a upgrades Counter', ({ objects }) => objects.Counter.version === failedClass)
      await market.untilStanding('a', brokenRoute, 'on trial')
    })
  })
