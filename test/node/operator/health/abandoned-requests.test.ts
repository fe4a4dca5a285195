import assert from 'node:assert/strict'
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

  it('Y56 halt nothing if they are long polls', () => {
    const shop = rollOut({}).serve(2 * MINUTE, { ...BEFORE, 'GET /rooms/7/poll': [50, 'left'] }, BEFORE)
    assert.deepEqual(shop.versions('Shop'), [2, 2])
    assert.deepEqual(shop.counts, [0, 0])
  })
})
