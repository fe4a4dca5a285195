import assert from 'node:assert/strict'
import { readOutcome, Settling } from '../../../../../node/peer/status/rollout/outcome.ts'
import { GOOD, MINUTE, type Requests, Shop } from './two-host-shop.ts'

const BEFORE: Requests = { ...GOOD, 'GET /report': [5, 200], 'GET /rooms/7/poll': [5, 200] }

const rollOut = (onCanary: Requests): Shop => new Shop(true, BEFORE).serve(4, { ...BEFORE, ...onCanary }, BEFORE)
const isMarked = (shop: Shop): boolean =>
  shop.status('peer-b').peers.some(({ traffic }) => traffic?.['Shop']?.onlyAbandoned === true)

describe('requests that clients abandon on a canary', () => {
  it('Y25 halt the roll-out, and the other host learns that nothing else has failed', () => {
    const shop = rollOut({ 'GET /report': [5, 'left'] })
    assert.equal(shop.status('peer-b').halts?.length, 1)
    assert.ok(isMarked(shop))
  })

  it('Y25 do not explain a halt while other requests fail too', () => {
    const shop = rollOut({ 'GET /report': [5, 'left'], 'GET /orders/7': [3, 500] })
    assert.equal(shop.status('peer-b').halts?.length, 1)
    assert.ok(!isMarked(shop))
  })

  /** Returns the outcome that `deploy` reports, and the seconds after the halt at which it does so. */
  function follow(shop: Shop, onCanary: Requests, lastWindow = 5 * MINUTE): [string | undefined, number] {
    const settling = new Settling(15_000)
    for (let window = 0; window <= lastWindow; window++) {
      const reading = readOutcome(shop.status(), '2')
      if (settling.isFinal(reading, 5_000 * window, window === lastWindow)) return [reading.outcome, 5 * window]
      shop.serve(1, { ...BEFORE, ...onCanary }, BEFORE)
    }
    return [undefined, 5 * lastWindow]
  }

  for (const [halt, count] of [
    ['one route', 2],
    ['the error rate', 50]
  ] as const) {
    const LEFT: Requests = { 'GET /report': [count, 'left'] }

    it(`Y25 let a command wait for the end of a halt for ${halt}`, () => {
      const shop = rollOut(LEFT)
      assert.equal(readOutcome(shop.status(), '2').outcome, 'waits for you')
      assert.equal(follow(shop, {})[0], 'done')
    })

    it(`Y25 end a command after two minutes of a halt for ${halt}, or when its time is over`, () => {
      const shop = rollOut(LEFT)
      assert.deepEqual(follow(shop, LEFT), ['waits for you', 120])
      assert.deepEqual(follow(shop, LEFT, MINUTE), ['waits for you', 60])
      assert.deepEqual(shop.versions('Shop'), [2, 1])
      assert.match(readOutcome(shop.status(), '2').text, /if GET \/report waits for news, list it in "longPolls"/)
    })
  }

  it('Y25 are the only failures for which a command waits so long', () => {
    const FAILS: Requests = { 'GET /report': [50, 500] }
    const shop = rollOut(FAILS)
    assert.deepEqual(follow(shop, FAILS), ['waits for you', 15])
    assert.doesNotMatch(readOutcome(shop.status(), '2').text, /longPolls/)
  })

  it('Y56 halt nothing if they are long polls', () => {
    const shop = rollOut({}).serve(2 * MINUTE, { ...BEFORE, 'GET /rooms/7/poll': [50, 'left'] }, BEFORE)
    assert.deepEqual(shop.versions('Shop'), [2, 2])
    assert.deepEqual(shop.counts, [0, 0])
  })
})
