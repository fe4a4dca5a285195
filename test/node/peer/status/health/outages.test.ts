/** The alarms about the requests of an application, in the status of both of its hosts. */

import assert from 'node:assert/strict'
import { readOutcome, Settling } from '../../../../../node/peer/status/rollout/outcome.ts'
import { routeOf } from '../../../../../src/overlay/protocol/route-window.ts'
import { HOSTS } from '../../../../src/overlay/rollout/service-hosts.ts'
import { assessed } from '../../../cli/fake-fleet.ts'
import { GOOD, MINUTE, type Requests, Shop } from './two-host-shop.ts'

const BAD: Requests = { 'GET /orders/8': [10, 500] }
const FEW: Requests = { 'GET /orders/9': [1, 200] }

describe('the alarms of an application', function () {
  this.timeout(60_000)
  const inOutage = (isRollingOut = false): Shop => new Shop(isRollingOut).serve(2, GOOD).serve(2 * MINUTE, BAD)

  it('S63: if a version has served well and then fails everywhere, the first suspect is what the hosts share', () => {
    const shop = inOutage()
    shop.error = 'OperationalError: too many clients'
    shop.serve(MINUTE, BAD)
    assert.deepEqual(shop.counts, [2, 2])
    for (const { text, cause, fix } of shop.alarms()) {
      assert.match(text, /worked, but has begun to fail on all 2 peers/)
      assert.match(cause!, /GET \/orders\/\* has not recovered: OperationalError: too many clients/)
      assert.match(fix, /^check what its hosts share/)
    }
  })

  it('S63: a route that has never worked, or one that keeps failing only on the canary, is a fault of the version', () => {
    const unproven = new Shop().serve(2, { 'GET /about': [10, 200] }).serve(4, BAD)
    const alone = new Shop(true).serve(2, GOOD).serve(9, BAD, GOOD)
    for (const shop of [unproven, alone]) assert.match(shop.alarms()[0]!.text, /has a fault/)
    assert.equal(readOutcome(alone.status(), '2').halt?.blamesVersion, true)
  })

  it('S63: on a quiet site, the wait for a failing canary lasts until its guard has a verdict', () => {
    const shop = new Shop(true)
    const settling = new Settling(15_000)
    const read = () => readOutcome(shop.status(), '2')
    for (let window = 0; window < MINUTE && !settling.isFinal(read(), shop.network.now); window++)
      shop.serve(1, { 'GET /orders/8': [1, 500] }, GOOD)
    assert.equal(read().halt?.blamesVersion, true)
  })

  it('S63: workers that crash in the outage do not make it a fault of the canary', () => {
    const shop = new Shop(true).serve(2, GOOD)
    shop.crashWorkers()
    assert.match(shop.serve(4, GOOD).alarms()[0]!.fix, /^check what its hosts share/)
    assert.equal(readOutcome(shop.status(), '2').halt?.blamesVersion, false)
    assert.equal(readOutcome(shop.serve(4, BAD).status(), '2').halt?.blamesVersion, false)
  })

  it('S63: the workers of the old version do not vouch for a canary that has never worked', () => {
    const shop = new Shop(true)
    shop.crashWorkers(['peer-b'])
    for (const { text } of shop.serve(4, BAD, GOOD).alarms()) assert.doesNotMatch(text, /2 worked/)
    assert.equal(readOutcome(shop.status(), '2').halt?.blamesVersion, true)
  })

  it('S63: the advice agrees with `blamesVersion` while workers crash on both versions', () => {
    const judge = (shop: Shop) => {
      const { fix } = shop.alarms().find(({ subject }) => subject.version === 2)!
      return [shop.status().halts![0]!.blamesVersion, fix.split(',')[0]]
    }
    const young = new Shop(true).serve(2, GOOD)
    const broken = new Shop(true)
    young.crashWorkers(['peer-b'])
    broken.crashWorkers()
    assert.deepEqual(judge(young.serve(4, GOOD)), [false, 'check what its hosts share'])
    assert.deepEqual(judge(broken.serve(4, BAD, GOOD)), [true, 'correct it'])
  })

  it('S62: the remedy names the route for which an alarm waits, and keeps the steps that find the cause', () => {
    const other: Requests = { 'GET /about': [10, 200] }
    const shop = new Shop(true).serve(3 * MINUTE, GOOD).serve(9, BAD, GOOD)
    const status = structuredClone(shop.serve(5 * MINUTE, other).status())
    const behind = structuredClone(status.peers.find(({ peer }) => peer === 'peer-b')!)
    behind.objects.Shop!.version = 1
    status.peers.push({ ...behind, peer: 'peer-c' })
    const { fix } = assessed(status).fleetProblems!.find(({ kind }) => kind === 'unhealthy')!
    assert.match(fix, /upstart doctor.*request GET \/orders\/\* again/)
    assert.doesNotMatch(fix, /upstart restart/)
  })

  it('S63: the cause belongs to the running version, and not to a later one that has failed', () => {
    const shop = new Shop().serve(2, GOOD)
    shop.ship('Shop', { failsOn: HOSTS })
    for (const onSecond of [GOOD, BAD]) {
      const [{ cause, fix } = assert.fail()] = shop.serve(4, BAD, onSecond).alarms('peer-b')
      assert.match(cause!, /connection refused/)
      assert.doesNotMatch(cause! + fix, /version 3|restart the peer/)
      assert.match(fix, /upstart restart Shop/)
    }
  })

  it('S62: three good requests end the alarm on every peer within a minute, and a second outage raises it again', () => {
    const shop = inOutage()
    assert.deepEqual(shop.serve(3, FEW).serve(MINUTE - 3, {}).counts, [0, 0])
    assert.match(shop.serve(3, BAD).alarms()[0]!.text, /begun to fail/)
  })

  it('S62: neither silence nor other routes end it, even across a restart of the peer', () => {
    const shop = inOutage()
    const others: Requests = {
      'GET /health': [50, 200],
      'POST /orders/1': [50, 200],
      'GET /orders/1': [5, 401],
      'GET /orders/2': [5, 302],
      'GET /orders/3': [5, 404]
    }
    assert.deepEqual(shop.serve(3 * MINUTE, {}).counts, [2, 2])
    assert.deepEqual(shop.serve(2 * MINUTE, others).counts, [2, 2])
    shop.network.restart('peer-a')
    shop.network.join(...HOSTS)
    assert.deepEqual(shop.serve(2 * MINUTE, others).counts, [2, 2])
    assert.deepEqual(shop.serve(MINUTE, FEW).counts, [0, 0])
  })

  it('S62: a roll-out waits while its canary fails, and goes on after the recovery, which ends the stored halt', () => {
    const shop = inOutage(true)
    const countStored = (): number => shop.status('peer-b').halts!.length
    shop.serve(2 * MINUTE, { ...BAD, 'GET /about': [200, 200] }, GOOD)
    assert.deepEqual([shop.versions('Shop'), countStored()], [[2, 1], 1])
    for (const host of HOSTS) shop.network.restart(host)
    shop.network.join(...HOSTS)
    assert.deepEqual(shop.serve(MINUTE, {}).versions('Shop'), [2, 1])
    assert.deepEqual([shop.serve(3, FEW).serve(MINUTE - 3, {}).counts, countStored()], [[0, 0], 0])
    assert.deepEqual(shop.serve(3 * MINUTE, {}).versions('Shop'), [2, 2])
  })

  it('S62: a host that waits for the release is calm within a minute too', () => {
    const shop = new Shop(true).serve(2, GOOD).serve(3, BAD).serve(MINUTE, FEW)
    assert.deepEqual(
      [shop.counts, shop.versions('Shop')],
      [
        [0, 0],
        [2, 1]
      ]
    )
  })

  it('S62: a few successes are no recovery of a route that fails only at times', () => {
    const shop = new Shop(true).serve(MINUTE, { ...GOOD, 'GET /orders/8': [3, 500] }, GOOD)
    assert.deepEqual(
      shop
        .serve(8, FEW)
        .serve(3 * MINUTE, {})
        .versions('Shop'),
      [2, 1]
    )
  })

  it('S62: a route has recovered when it is back at its usual error rate', () => {
    const failing = (percent: number): Requests => ({ 'GET /a': [100 - percent, 200], 'GET /a?b': [percent, 500] })
    const shop = new Shop().serve(MINUTE, failing(8))
    shop.ship('Shop')
    assert.deepEqual(shop.serve(MINUTE, failing(8)).serve(MINUTE, failing(30)).counts, [2, 2])
    assert.deepEqual(shop.serve(2 * MINUTE, failing(8)).counts, [0, 0])
  })

  it('S62: pages that are each requested once count as one route', () => {
    const pages = (names: string, status: number): Requests =>
      Object.fromEntries([...names].map((name) => [`GET /wiki/${name}`, [1, status]]))
    const shop = new Shop().serve(1, pages('abcdefghijkl', 500))
    assert.deepEqual(shop.serve(MINUTE, GOOD).counts, [2, 2])
    assert.deepEqual(shop.serve(1, pages('xyz', 200)).serve(MINUTE - 1, {}).counts, [0, 0])
  })

  it('S62: a redirect is the recovery of a route that has always redirected', () => {
    const shop = new Shop().serve(2, { 'GET /': [10, 301] }).serve(3, { 'GET /': [10, 500] })
    assert.deepEqual(shop.counts, [2, 2])
    assert.deepEqual(shop.serve(MINUTE, { 'GET /': [1, 301] }).counts, [0, 0])
  })

  it('S62: failures that are scattered over many routes need more than one of them to work', () => {
    const pages = (names: string, status: number): Requests =>
      Object.fromEntries([...names].map((name) => [`GET /index.php?title=A&action=${name}`, [2, status]]))
    const shop = new Shop().serve(1, pages('abcdef', 500))
    assert.deepEqual(shop.serve(MINUTE, pages('a', 200)).counts, [2, 2])
    assert.deepEqual(shop.serve(MINUTE, pages('bc', 200)).counts, [0, 0])
  })

  it('S62: an ordered restart ends the wait for a route, but only if other requests succeed', () => {
    const shop = inOutage()
    const restartAfter = (requests: Requests): number[] => {
      shop.serve(MINUTE, requests)
      for (const host of HOSTS) shop.network.peer(host).queries.objects.get('Shop')!.overlapForRestart()
      return shop.serve(MINUTE, requests).counts
    }
    assert.deepEqual(restartAfter({}), [2, 2])
    assert.deepEqual(restartAfter({ 'GET /about': [50, 200] }), [0, 0])
  })

  it('S62: neither a restart nor a day of silence lets a canary pass whose route has not worked again', () => {
    const others: Requests = { 'GET /about': [50, 200] }
    const shop = new Shop(true).serve(4, BAD, GOOD).serve(MINUTE, others)
    shop.network.peer('peer-a').queries.objects.get('Shop')!.overlapForRestart()
    assert.deepEqual(shop.serve(4 * MINUTE, others).versions('Shop'), [2, 1])
    shop.network.run(86_400_000)
    assert.deepEqual(shop.serve(4 * MINUTE, others).versions('Shop'), [2, 1])
    assert.deepEqual(shop.serve(4 * MINUTE, GOOD).versions('Shop'), [2, 2])
  })

  it('S62: a route has all segments of its path, but no query or id', () => {
    const targets = [
      '/',
      '/api/v2/orders/17?key=a',
      '/reset/x7Kq9PzT/',
      '/users/a@b.org',
      '/a/b/c/d/e',
      '/Cart/AddItem'
    ]
    assert.deepEqual(
      [...targets, '/api/trpc/post.addComment'].map((target) => routeOf('HEAD', target).slice('GET '.length)),
      ['/', '/api/v2/orders/*', '/reset/*', '/users/*', '/a/b/c/d/e', '/Cart/AddItem', '/api/trpc/post.addComment']
    )
  })

  const FEED: Requests = { ...GOOD, 'GET /feed.xml': [20, 500] }

  it('S62: a request that has failed in every release halts the next one only while it raises the error rate', () => {
    const shop = new Shop().serve(MINUTE, GOOD).serve(2, FEED, GOOD)
    shop.shipOnTrial()
    assert.deepEqual(shop.serve(MINUTE, FEED, GOOD).versions('Shop'), [3, 2])
    assert.deepEqual(shop.serve(5 * MINUTE, GOOD).versions('Shop'), [3, 3])
  })

  it('S62: a retry ends a halt that only waits for a route, and the status says so', () => {
    const shop = new Shop(true).serve(4, FEED, GOOD)
    const retry = () => shop.state({ what: 'retry', target: shop.network.world.entries[1]!.hash, peer: null })
    retry()
    assert.deepEqual(shop.serve(5 * MINUTE, GOOD).versions('Shop'), [2, 1])
    const [{ cause, fix } = assert.fail(), ...others] = shop.alarms('peer-b')
    assert.match(cause!, /^GET \/feed.xml has not worked since it failed/)
    assert.match(fix, /upstart retry 2/)
    assert.deepEqual(others, [])
    retry()
    assert.deepEqual(
      [shop.serve(3 * MINUTE, GOOD).versions('Shop'), shop.counts],
      [
        [2, 2],
        [0, 0]
      ]
    )
  })
})
