/** Which failed requests of a canary make its version the suspect, so that `--undo-on-failure` rolls it back. */
import assert from 'node:assert/strict'
import { readOutcome, Settling } from '../../../../../node/peer/status/rollout/outcome.ts'
import { MINUTE, type Requests, Shop } from './two-host-shop.ts'

const HEALTH: Requests = { 'GET /health': [5, 200] }
const BEFORE: Requests = { ...HEALTH, 'GET /orders/7': [20, 200], 'POST /likes': [1, 200] }
const QUIET: Requests = { ...HEALTH, 'GET /orders/7': [2, 200] }
const FAILS: Requests = { 'GET /orders/7': [10, 200], 'GET /orders/8': [5, 500] }

const listHalts = (shop: Shop) => shop.status('peer-b').halts!.map(({ cause, blamesVersion }) => [cause, blamesVersion])

/** Returns what `deploy` reports if the canary gets these requests from now on. */
function follow(shop: Shop, onCanary: Requests): [outcome: string | undefined, suspect: string] {
  const settling = new Settling(15_000)
  for (let window = 0; window < 5 * MINUTE; window++) {
    const reading = readOutcome(shop.status(), '2')
    if (settling.isFinal(reading, 5_000 * window)) return [reading.outcome, reading.suspect]
    shop.serve(1, onCanary, BEFORE)
  }
  assert.fail('the command does not end')
}

describe('4xx responses of an application', () => {
  const serve = (onCanary: Requests): Shop => new Shop(true, BEFORE).serve(3, onCanary, QUIET)

  it('S63: halt nothing if the pages have never existed, even without other visitors', () => {
    assert.deepEqual(listHalts(serve({ 'GET /archive/1': [20, 404], 'POST /setup.php': [20, 403] })), [])
  })

  it('S63: halt nothing if one client repeats a refused request, while the usual pages work', () => {
    assert.deepEqual(listHalts(serve({ ...QUIET, 'POST /likes': [20, 403] })), [])
  })

  it('S63: are the fault of the version if the usual pages give them', () => {
    const shop = serve({ ...HEALTH, 'GET /orders/7': [20, 404], 'POST /likes': [1, 200] })
    assert.deepEqual(listHalts(shop), [['errors', true]])
  })
})

describe('a higher error rate of a canary that has served requests', () => {
  const halted = (failing = FAILS): Shop => new Shop(true, BEFORE).serve(5, BEFORE).serve(4, failing, BEFORE)

  it('S63: halts the roll-out at once, and makes the version the suspect if it lasts', () => {
    const shop = halted()
    assert.deepEqual(listHalts(shop), [['errors', false]])
    assert.deepEqual(follow(shop, FAILS), ['waits for you', 'version'])
    shop.network.restart('peer-a')
    shop.network.join('peer-a', 'peer-b')
    assert.deepEqual(listHalts(shop.serve(1, FAILS, BEFORE)), [['errors', true]])
  })

  const deserted = (): Shop => halted({ ...HEALTH, 'GET /orders/7': [200, 500] })

  for (const [what, left] of Object.entries({ nothing: {}, 'health checks': HEALTH }))
    it(`S63: makes the version the suspect if the visitors leave, and ${what} remain`, () => {
      const shop = deserted().serve(1, { ...left, 'GET /favicon.ico': [1, 200] }, BEFORE)
      assert.deepEqual(listHalts(shop), [['errors', false]])
      assert.deepEqual(listHalts(shop.serve(MINUTE, left)), [['errors', true]])
      assert.equal(readOutcome(shop.status(), '2').suspect, 'version')
      assert.deepEqual(listHalts(shop.serve(10 * MINUTE, left)), [['errors', true]])
    })

  it('S63: waits longer for a visitor on a site that gets mostly health checks', () => {
    const visit: Requests = { 'GET /orders/7': [1, 200] }
    const probed: Requests = { 'GET /health': [10, 200] }
    const shop = new Shop(true, { ...probed, ...visit }).serve(5, BEFORE)
    shop.serve(4, { ...probed, 'GET /orders/7': [200, 500] }, BEFORE)
    assert.deepEqual(listHalts(shop.serve(1.5 * MINUTE, probed)), [['errors', false]])
    assert.deepEqual(listHalts(shop.serve(5 * MINUTE, probed)), [['errors', true]])
  })

  it('S63: rolls nothing back if the old version had failed too before the visitors left', () => {
    const shop = new Shop(true, BEFORE).serve(5, BEFORE).serve(4, { 'GET /orders/7': [200, 500] })
    assert.deepEqual(listHalts(shop.serve(6 * MINUTE, {})), [['shared-errors', false]])
  })

  it('S63: rolls nothing back if the failed page has worked again before the visitors leave', () => {
    const shop = deserted()
      .serve(1, QUIET, BEFORE)
      .serve(6 * MINUTE, HEALTH, BEFORE)
    assert.ok(listHalts(shop).every(([, blamesVersion]) => !blamesVersion))
  })

  it('S63: rolls nothing back if a made-up page fails before the visitors leave', () => {
    const shop = halted({ 'GET /old/admin/setup.php': [200, 500] }).serve(6 * MINUTE, HEALTH, BEFORE)
    assert.deepEqual(listHalts(shop), [['route', false]])
  })

  it('S63: rolls nothing back if it passes', () => {
    assert.deepEqual(follow(halted(), BEFORE), ['done', 'none'])
  })

  it('S63: rolls nothing back if only pages fail that have never worked', () => {
    const scanned: Requests = { ...BEFORE, 'GET /old/admin/setup.php': [10, 500] }
    assert.deepEqual(follow(halted(scanned), scanned), ['waits for you', 'none'])
  })
})
