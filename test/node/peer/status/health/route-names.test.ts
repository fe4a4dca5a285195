/** What counts as one route, what leaves the host of it, and which refusals halt a release. */
import assert from 'node:assert/strict'
import { isBlamed } from '../../../../../node/cli/deploy/deploy-halt.ts'
import { createMask } from '../../../../../node/peer/processes/secret-mask.ts'
import { readOutcome } from '../../../../../node/peer/status/rollout/outcome.ts'
import { HOSTS } from '../../../../src/overlay/rollout/service-hosts.ts'
import { MINUTE, type Requests, Shop } from './two-host-shop.ts'

const PAGES: Requests = { 'GET /': [100, 200] }
const ask = (lines: readonly string[], count: number, status: number): Requests => ({
  ...PAGES,
  ...Object.fromEntries(lines.map((line) => [line, [count, status]]))
})
const haltsIn = (shop: Shop): string[] => shop.status('peer-b').halts!.map(({ cause, text }) => `${cause}: ${text}`)
const retry = (shop: Shop): void =>
  shop.state({ what: 'retry', target: shop.network.world.entries[1]!.hash, peer: null })

describe('the routes of an application', function () {
  this.timeout(60_000)

  it('S65: a route below a long prefix is judged apart from its healthy siblings', () => {
    const comments = 'POST /api/v1/projects/7/comments'
    const views = 'POST /api/v1/projects/7/views'
    const shop = new Shop(true, ask([comments, views], 2, 200)).serve(
      5,
      { ...ask([views], 3, 200), [comments]: [1, 500] },
      PAGES
    )
    assert.match(haltsIn(shop)[0]!, /^route: 5 of 5 requests for POST \/api\/v1\/projects\/\*\/comments /)
  })

  it('S65: pages with slugs are judged together at any depth, and a retry waives none of their siblings', () => {
    const pages = (action: string, names: string): string[] =>
      [...names].map((name) => `GET /repos/${name}wner/${name}epo/issues/7/${action}`)
    const shop = new Shop(true, ask([...pages('labels', 'abcdefghij'), ...pages('times', 'klmnopqrst')], 1, 200))
    const fail = (action: string, names: string): Shop => {
      for (const page of pages(action, names)) shop.serve(1, ask([page], 1, 500), PAGES)
      return shop.serve(1, PAGES)
    }
    assert.match(haltsIn(fail('labels', 'uvwxy'))[0]!, /for GET \/repos\/\*\*\/\*\*\/issues\/\*\/labels .* upgrade: /)
    retry(shop)
    assert.deepEqual(haltsIn(shop), [])
    assert.match(haltsIn(fail('times', 'UVWXY'))[0]!, /for GET \/repos\/\*\*\/\*\*\/issues\/\*\/times /)
  })

  it('S65: no name of a visitor and no secret leaves the host, and a retry waives only one of two routes that look alike', () => {
    const jane = 'GET /feed/plum-otter/jane.doe'
    const john = 'GET /feed/plum-otter/john.roe'
    const shop = new Shop(false, PAGES)
    shop.privateWords = ['jane.doe', 'john.roe']
    shop.process = { ...shop.process, maskSecrets: createMask([['FEED_SECRET', 'plum-otter']]) }
    shop.serve(4, ask([jane, john], 5, 200)).shipOnTrial()
    const retryThird = () => shop.state({ what: 'retry', target: shop.network.world.entries[2]!.hash, peer: null })
    const assertHidden = (): void => {
      const published = HOSTS.flatMap((host) => [shop.status(host), shop.network.annex('peer-b', host)])
      assert.doesNotMatch(JSON.stringify(published), /jane|john|plum/)
      assert.doesNotMatch(JSON.stringify([...shop.network.driver('peer-a').durable]), /plum/)
    }
    assert.match(haltsIn(shop.serve(5, ask([jane], 1, 500), PAGES))[0]!, /for GET \/feed\/\*\/\* /)
    assertHidden()
    retryThird()
    assert.deepEqual(haltsIn(shop.serve(2, ask([jane], 1, 500), PAGES)), [])
    assert.match(haltsIn(shop.serve(5, ask([john], 1, 500), PAGES))[0]!, /for GET \/feed\/\*\/\* /)
    shop.serve(4, ask([jane, john], 200, 500))
    assertHidden()
  })

  it('S65: a route with a hidden name halts nothing if it fails on the old version too, unlike one that only looks like it', () => {
    const jane = 'GET /patients/jane'
    const john = 'GET /patients/john'
    const judge = (onOld: string): number => {
      const shop = new Shop(true, ask([jane, john], 2, 200))
      shop.privateWords = ['jane', 'john']
      return haltsIn(shop.serve(6, ask([jane], 1, 500), ask([onOld], 1, 500))).length
    }
    assert.deepEqual([judge(jane), judge(john)], [0, 1])
  })
})

describe('a route that writes, and that the canary refuses', function () {
  this.timeout(60_000)
  const orders = (status: number, count = 2): Requests => ask(['POST /orders'], count, status)
  const onTrial = (): Shop => new Shop(true, orders(200))

  it('S65: halts the release while the old version accepts it, rolls nothing back, and a retry goes on', () => {
    const shop = onTrial().serve(4, orders(403), orders(200))
    assert.match(haltsIn(shop)[0]!, /^route: 6 of 6 requests for POST \/orders .* refused with status 403/)
    const { outcome, ...reading } = readOutcome(shop.status(), '2')
    assert.deepEqual([outcome, isBlamed({ ...reading, outcome: outcome!, reason: '' })], ['waits for you', false])
    retry(shop)
    assert.deepEqual(shop.serve(2 * MINUTE, orders(403), orders(200)).versions('Shop'), [2, 2])
  })

  it('S65: the halt names the prevailing status, and counts the others apart', () => {
    const shop = onTrial().serve(1, orders(403, 12)).serve(1, orders(401, 1)).serve(4, PAGES, orders(200))
    assert.match(haltsIn(shop)[0]!, /13 of 13 .*: 12 refused with status 403 and 1 with another 4xx status, although/)
  })

  it('S65: the halt ends when the route accepts writes again', () => {
    const shop = onTrial().serve(4, orders(422), orders(200))
    assert.deepEqual([haltsIn(shop).length, haltsIn(shop.serve(6, orders(200))).length], [1, 0])
  })

  it('S65: a removed route, a moved page, a rate limit and a refused read halt nothing @long', () => {
    for (const status of [404, 405, 410, 301, 308, 429])
      assert.deepEqual(haltsIn(onTrial().serve(6, orders(status), orders(200))), [], String(status))
    const account = (status: number): Requests => ask(['GET /account'], 2, status)
    assert.deepEqual(haltsIn(new Shop(true, account(200)).serve(6, account(403), account(200))), [])
  })

  it('S65: it halts nothing if it has accepted a write, or if the old version refuses it too or gets none @long', () => {
    assert.deepEqual(haltsIn(onTrial().serve(1, orders(200, 1)).serve(6, orders(403), orders(200))), [])
    for (const onOld of [orders(403), PAGES]) assert.deepEqual(haltsIn(onTrial().serve(6, orders(403), onOld)), [])
  })

  it('S65: explicit failure statuses take precedence, and a cleared release is not halted', () => {
    const explicit = onTrial()
    explicit.process = { ...explicit.process, failureStatuses: ['5xx'] }
    assert.deepEqual(haltsIn(explicit.serve(6, orders(403), orders(200))), [])
    const cleared = onTrial()
    cleared.state({ what: 'pause', target: null })
    assert.deepEqual(haltsIn(cleared.serve(2 * MINUTE, {}).serve(6, orders(403), orders(200))), [])
  })
})
