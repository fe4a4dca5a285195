/** A release that breaks one route, whose requests are too few to move the error rate. */
import assert from 'node:assert/strict'
import { isBlamed } from '../../../../../node/cli/deploy/deploy-halt.ts'
import { readOutcome } from '../../../../../node/peer/status/rollout/outcome.ts'
import { canary, guard } from '../../../../../src/schedule/dsl.ts'
import { HOSTS } from '../../../../src/overlay/rollout/service-hosts.ts'
import { MINUTE, type Requests, Shop } from './two-host-shop.ts'

const PAGES: Requests = { 'GET /': [200, 200] }
const comments = (count: number, status: number): Requests => ({ ...PAGES, 'POST /comments': [count, status] })
const WORKS = comments(1, 200)
const FAILS = comments(1, 500)
const GUARD = guard({ worseThanBaseline: true })

/** The canary has had 60 good comments before its upgrade. */
const onTrial = (before = comments(5, 200)): Shop => new Shop(true, before)
const halted = (): Shop => onTrial().serve(5, FAILS, WORKS)
const causesIn = (shop: Shop): string[] => shop.status('peer-b').halts!.map(({ cause }) => cause)
const standingsIn = ({ network }: Shop): string[] =>
  HOSTS.map((host) => network.peer(host).queries.standings.judge('Shop', { version: 2 }).standing)
const retry = (shop: Shop): void =>
  shop.state({ what: 'retry', target: shop.network.world.entries[1]!.hash, peer: null })

function restart(shop: Shop, ...hosts: string[]): void {
  for (const host of hosts) shop.network.restart(host)
  shop.network.join(...HOSTS)
}

/** The canary halts the release, and is then restored from a backup that was taken before the first failure. */
function restored(shop = onTrial(), failing = FAILS): Shop {
  const { durable } = shop.network.driver('peer-a')
  const backup = [...durable]
  assert.deepEqual(causesIn(shop.serve(8, failing, PAGES)), ['route'])
  durable.clear()
  for (const [key, value] of backup) durable.set(key, value)
  restart(shop, 'peer-a')
  shop.settle()
  return shop
}

describe('a route that fails on the canary', function () {
  this.timeout(60_000)

  it('S65: five failures of five halt the release, and four do not', () => {
    const shop = onTrial().serve(4, FAILS, WORKS)
    assert.deepEqual(causesIn(shop), [])
    shop.serve(1, FAILS, WORKS).serve(3 * MINUTE, PAGES)
    assert.deepEqual([...shop.versions('Shop'), ...standingsIn(shop)], [2, 1, 'faulty', 'faulty'])
    const [{ cause, fix } = assert.fail(), ...others] = shop.alarms()
    assert.match(cause!, /^5 of 5 requests for POST \/comments .* 0 of 60 before the upgrade: OperationalError/)
    assert.match(fix, /upstart retry 2/)
    assert.deepEqual(others, [])
  })

  it('S65: it causes no automatic rollback, and shows in nothing that earlier releases read', () => {
    const shop = halted()
    const { outcome, ...reading } = readOutcome(shop.status(), '2')
    assert.equal(outcome, 'waits for you')
    assert.equal(isBlamed({ ...reading, outcome, reason: '' }), false)
    const { serving, reason, failed, crashes } = shop.record('peer-a', 'Shop')
    assert.deepEqual([serving, reason, failed, crashes], [true, '', [], undefined])
    assert.deepEqual(
      shop.status().health![0]!.versions.flatMap(({ cases }) => cases),
      []
    )
  })

  it('S65: one retry lets the roll-out go on, although the route keeps failing', () => {
    const shop = halted()
    retry(shop)
    shop.serve(3 * MINUTE, FAILS, PAGES)
    assert.deepEqual([...shop.versions('Shop'), ...standingsIn(shop)], [2, 2, 'good', 'good'])
    shop.serve(1, FAILS)
    const { waivedIds, ...others } = shop.network.annex('peer-b', 'peer-a')!.traffic!['Shop']!.routeFindings!
    assert.deepEqual([waivedIds!.length, others], [1, { ended: 1 }])
    assert.deepEqual(shop.network.annex('peer-a', 'peer-b')!.traffic!['Shop']!.routeFindings, { waivedIds })
  })

  it('S65: a route that raises the error rate is treated alike, and shows in that rate after the roll-out', () => {
    const shop = onTrial().serve(4, comments(10, 500), WORKS)
    assert.deepEqual([causesIn(shop), shop.counts], [['route'], [1, 1]])
    retry(shop)
    assert.deepEqual(shop.serve(1, comments(10, 500), WORKS).counts, [0, 0])
    shop.serve(4 * MINUTE, comments(10, 500), PAGES)
    assert.deepEqual([...shop.versions('Shop'), ...shop.counts], [2, 2, 1, 1])
  })

  it('S65: the version is still blamed if most requests fail, or if other routes fail at times', () => {
    const scattered: Requests = { ...FAILS, 'GET /?page=2': [20, 500] }
    for (const requests of [comments(300, 500), scattered]) {
      const shop = onTrial().serve(6, requests, WORKS)
      assert.deepEqual(causesIn(shop), ['errors'])
      retry(shop)
      assert.deepEqual(causesIn(shop.serve(MINUTE, requests, WORKS)), ['errors'])
    }
  })

  it('S65: a route that has worked on the new version gets 30 seconds to recover', () => {
    const shop = onTrial().serve(3, WORKS).serve(5, FAILS, PAGES)
    assert.deepEqual([causesIn(shop), causesIn(shop.serve(2, PAGES))], [[], ['route']])
  })

  it('S65: a retry waives no route that breaks later', () => {
    const shop = onTrial()
    retry(shop)
    assert.deepEqual(causesIn(shop.serve(5, FAILS, WORKS)), ['route'])
  })

  it('S65: the halt outlasts restarts, 404s and an outage of the old version, and ends when the route works', () => {
    const shop = halted()
    restart(shop, ...HOSTS)
    shop.serve(MINUTE, FAILS).serve(2 * MINUTE, comments(1, 404), WORKS)
    assert.deepEqual([shop.versions('Shop'), causesIn(shop)], [[2, 1], ['route']])
    assert.deepEqual(shop.serve(3 * MINUTE, WORKS).versions('Shop'), [2, 2])
  })

  it('S65: a host that has missed the restart and the recovery of the canary goes on', () => {
    const shop = halted()
    shop.network.cut(...HOSTS)
    shop.network.restart('peer-a')
    shop.serve(MINUTE, WORKS).network.join(...HOSTS)
    assert.deepEqual(shop.serve(3 * MINUTE, PAGES).versions('Shop'), [2, 2])
  })

  it('S65: a restored canary ends its halt with 20 successes of that route in a row, and never repeats the report', () => {
    const shop = restored().serve(MINUTE, PAGES).serve(19, WORKS).serve(1, FAILS, WORKS).serve(19, WORKS)
    assert.deepEqual(causesIn(shop), ['route'])
    assert.equal(shop.network.annex('peer-b', 'peer-a')!.traffic!['Shop']!.routeFindings, undefined)
    assert.deepEqual(causesIn(shop.serve(1, WORKS)), [])
    assert.deepEqual(shop.serve(3 * MINUTE, PAGES).versions('Shop'), [2, 2])
  })

  it('S65: redirects end the halt of a restored canary only if the route has always redirected', () => {
    const account = (status: number): Requests => ({ ...PAGES, 'GET /account': [1, status] })
    const judge = (before: number) => causesIn(restored(onTrial(account(before)), account(500)).serve(20, account(302)))
    assert.deepEqual([judge(302), judge(200)], [[], ['route']])
  })

  it('S65: a restored canary that has reported two routes needs a retry', () => {
    const both = (count: number, status: number): Requests => ({
      ...comments(count, status),
      'POST /likes': [count, status]
    })
    const shop = restored(onTrial(both(5, 200)), both(1, 500)).serve(MINUTE, both(5, 200))
    assert.deepEqual(causesIn(shop), ['route'])
    retry(shop)
    assert.deepEqual(causesIn(shop.serve(1, PAGES)), [])
  })

  it('S65: the halt outlasts its reporter, until a retry', () => {
    const shop = halted()
    shop.network.remove('peer-a')
    shop.network.restart('peer-b')
    shop.settle()
    assert.deepEqual(causesIn(shop), ['route'])
    shop.network.driver('peer-b').state({ what: 'retry', target: shop.network.world.entries[1]!.hash, peer: null })
    assert.deepEqual(causesIn(shop), [])
  })

  it('S65: the baseline survives a restart, and a scanner that tries a thousand paths', () => {
    const shop = onTrial()
    restart(shop, 'peer-a')
    const toWord = (count: number): string => [...String(count)].map((digit) => 'abcdefghij'[Number(digit)]).join('')
    for (let first = 0; first < 1000; first += 100)
      shop.serve(
        1,
        Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`GET /${toWord(first + at)}`, [1, 200]]))
      )
    assert.deepEqual(causesIn(shop.serve(5, FAILS, WORKS)), ['route'])
  })

  it('S65: the next release has to repair the route', () => {
    const shop = halted()
    shop.ship('Shop', {
      constraints: [GUARD],
      when: canary({ where: { role: 'peer-a' }, soak: '2m' }),
      replaces: [shop.network.world.entries[1]!]
    })
    assert.deepEqual([shop.versions('Shop'), causesIn(shop)], [[3, 1], []])
    assert.deepEqual(causesIn(shop.serve(5, FAILS, WORKS)), ['route'])
  })

  it('S22: a broken route of a correction halts a host on the replaced release, unless that host is down', () => {
    const correct = (onReplaced: Requests): number[] => {
      const shop = new Shop(false, comments(5, 200))
      const when = canary({ where: { role: 'peer-a' }, soak: '2m' })
      shop.ship('Shop', { constraints: [GUARD], when, replaces: [shop.network.world.entries[1]!] })
      return shop.serve(4 * MINUTE, FAILS, onReplaced).versions('Shop')
    }
    assert.deepEqual(correct(WORKS), [3, 2])
    assert.deepEqual(correct({ ...WORKS, 'GET /feed.xml': [60, 500] }), [3, 2])
    assert.deepEqual(correct({ 'GET /': [200, 500] }), [3, 3])
  })

  it('S65: a route halts nothing if it is new, has failed before, or fails on the old version too', () => {
    for (const before of [PAGES, comments(1, 500)])
      assert.deepEqual(causesIn(onTrial(before).serve(8, FAILS, PAGES)), [])
    assert.deepEqual(causesIn(onTrial().serve(8, FAILS)), [])
  })

  it('S65: a route that has always redirected counts as one that worked', () => {
    const logout = (status: number): Requests => ({ ...PAGES, 'GET /logout': [1, status] })
    const shop = onTrial(logout(302)).serve(5, logout(500), PAGES)
    assert.deepEqual(causesIn(shop), ['route'])
    assert.deepEqual(causesIn(shop.serve(6, logout(302))), [])
  })

  it('S65: five pages with names in their paths count as one route, but one page does not', () => {
    const post = (name: string, status: number): Requests => ({
      ...PAGES,
      [`POST /posts/${name}/comments`]: [1, status]
    })
    const shop = onTrial(post('hello', 200)).serve(6, post('spring', 500), PAGES)
    assert.deepEqual(causesIn(shop), [])
    for (const name of ['summer', 'autumn', 'winter', 'news']) shop.serve(1, post(name, 500), PAGES)
    assert.match(shop.alarms()[0]!.cause!, /POST \/posts\/\*\*\/comments/)
    assert.deepEqual(causesIn(shop.serve(6, { 'POST /posts/news/like': [1, 200] })), ['route'])
    retry(shop)
    assert.deepEqual(causesIn(shop.serve(6, post('hello', 500), PAGES)), [])
  })

  it('S65: posts at the top level count as one route, however often the other pages there succeed', () => {
    const others: Requests = { ...PAGES, 'GET /health': [5, 200], 'GET /favicon.ico': [5, 200], 'GET /feed/': [1, 200] }
    const posts = [...'abcde'].map(
      (name) =>
        (status: number): Requests => ({ ...others, [`GET /on-${name}/`]: [1, status] })
    )
    const shop = onTrial(Object.assign({}, ...posts.map((post) => post(200))))
    for (const post of posts) shop.serve(1, post(500), others)
    assert.match(shop.alarms()[0]!.cause!, /^5 of 5 requests for GET \/\*\* /)
    assert.deepEqual(causesIn(shop.serve(MINUTE, others)), ['route'])
    for (const post of posts) shop.serve(1, post(200), others)
    assert.deepEqual(causesIn(shop), [])
  })

  it('S65: a cleared release stays good, and its guard protects the host that is behind', () => {
    const shop = onTrial()
    shop.state({ what: 'pause', target: null })
    shop.serve(3 * MINUTE, PAGES).serve(8, FAILS, WORKS)
    assert.deepEqual([...standingsIn(shop), ...causesIn(shop)], ['good', 'good', 'route'])
    assert.deepEqual(new Shop(false, comments(5, 200)).serve(8, FAILS, WORKS).counts, [0, 0])
  })
})
