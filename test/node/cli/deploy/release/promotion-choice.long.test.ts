/** A release keeps the standing "good" once it has worked, so `deploy --from` also has to look at how it does now. */
import assert from 'node:assert/strict'
import type { ReleaseHistory } from '../../../../../node/authoring/application/release-history.ts'
import { chooseGood } from '../../../../../node/cli/deploy/release/promotion.ts'
import { standingOf } from '../../../../../node/peer/status/report/logged-standing.ts'
import { MINUTE, type Requests, Shop } from '../../../peer/status/health/two-host-shop.ts'

const PAGES: Requests = { 'GET /': [200, 200] }
const comments = (count: number, status: number): Requests => ({ ...PAGES, 'POST /comments': [count, status] })

function choose(shop: Shop): number {
  const status = shop.status()
  assert.equal(standingOf(status, 2), 'good')
  const history = { newest: { version: 2 }, fleet: { status }, isBarred: false, isInstalled: () => true }
  return chooseGood(history as unknown as ReleaseHistory, 'Shop', 'staging.yaml').version
}

describe('a good release that fails in the fleet of deploy --from', () => {
  it('U43: is refused if it is the suspect', () => {
    const shop = new Shop(false, PAGES).serve(MINUTE, comments(50, 500))
    assert.throws(() => choose(shop), /version 2 of Shop is the likely cause of failures/)
  })

  it('U43: is refused while its guard keeps it from other hosts', () => {
    const shop = new Shop(true, comments(5, 200))
    shop.state({ what: 'pause', target: null })
    assert.equal(choose(shop.serve(3 * MINUTE, PAGES)), 2)
    shop.serve(8, comments(1, 500), comments(1, 200))
    assert.throws(() => choose(shop), /version 2 of Shop is halted/)
  })

  it('U43: is promoted during an outage of something that its hosts share', () => {
    const shop = new Shop(false, PAGES).serve(MINUTE, PAGES).serve(MINUTE, { 'GET /': [200, 500] })
    assert.notDeepEqual(shop.alarms(), [])
    assert.equal(choose(shop), 2)
  })
})
