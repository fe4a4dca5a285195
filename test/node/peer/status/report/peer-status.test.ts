import assert from 'node:assert/strict'
import { nameOf, namer, readableObjects } from '../../../../../node/peer/status/report/peer-status.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'

const ONE = { peer: '12D3KooWE9ZjYQB1PF3a2QBJLTs2fLHTE6x2Tje5aEwyEZ73FwWK', name: 'web-1' }
const TWO = { peer: '12D3KooWQYhTNQdmr3ArTeUHRYzFg94BKyTkoWBDWez9kSCVe2Xo', name: 'web-1' }
const NAMELESS = { peer: '12D3KooWJWoaqZhDaoEFshF7Rh1bpY9ohihFhzcW6d69Lr2NASuq', name: null }

describe('names of peers in messages', () => {
  it('the end of the id distinguishes peers with the same name, and stands alone for a peer without a name', () => {
    assert.deepEqual([ONE, TWO, NAMELESS].map(nameOf), ['web-1 …EZ73FwWK', 'web-1 …kSCVe2Xo', '…Lr2NASuq'])
  })

  it('the name is inserted once before each short id, whatever its length', () => {
    const named = namer([ONE, TWO, NAMELESS])
    assert.equal(named('…73FwWK is down, …kSCVe2Xo waits'), 'web-1 …73FwWK is down, web-1 …kSCVe2Xo waits')
    const text = 'web-1 …73FwWK, …2NASuq and …zzzzzz do not run it yet…'
    assert.equal(named(text), text)
    assert.equal(named(named('…73FwWK')), 'web-1 …73FwWK')
  })

  it('a short id that matches two peers gets neither name', () => {
    const alike = { peer: `12D3KooWother${ONE.peer.slice(-7)}`, name: 'web-9' }
    assert.equal(namer([ONE, alike])('…73FwWK'), '…73FwWK')
    assert.equal(namer([ONE, alike])(`…${ONE.peer.slice(-8)}`), `web-1 …${ONE.peer.slice(-8)}`)
  })
})

describe('reasons as operators read them', () => {
  const shown = (reason: string) => {
    const failed = [{ version: 2, reason: 'Cart: no shelves' }]
    const { Cart } = readableObjects({ Cart: { reason, failed } as unknown as ObjectRecord })
    return [Cart!.reason, Cart!.failed[0]!.reason]
  }

  it('mention the object once, and promise no deadline after a canary has failed', () => {
    const failure = 'waits for canaries: 0 of 1 run version 2; …kQrr1Y rolled back: Cart: no shelves'
    const deadline = 'until 2027-01-01T01:00:00Z at the latest'
    assert.deepEqual(shown(`${failure}; ${deadline}`), [failure.replace('Cart: ', ''), 'no shelves'])
    const soak = `canaries: 1 of 1 run version 2; soaks for 1m; ${deadline}`
    assert.equal(shown(soak)[0], soak)
  })

  it('show the time that remains until each timestamp', () => {
    const at = (reason: string, minute: number) => {
      const { Cart } = readableObjects(
        { Cart: { reason, failed: [] } as unknown as ObjectRecord },
        Date.UTC(2027, 0, 1, 0, minute)
      )
      return Cart!.reason
    }
    const reason = 'waits until 2027-01-01T01:00:00Z, 60m in all'
    assert.equal(at(reason, 20), 'waits until 2027-01-01T01:00:00Z (in 40m), 60m in all')
    assert.equal(at(reason, 61), reason)
  })
})
