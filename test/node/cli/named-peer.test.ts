import assert from 'node:assert/strict'
import { findNamed, findPeer } from '../../../node/cli/named-peer.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { FakeFleet, MEMBERS } from './fake-fleet.ts'

describe('selecting a peer on the command line', () => {
  const [FIRST, SECOND] = MEMBERS as [string, string]
  let status: Status
  beforeEach(() => {
    status = new FakeFleet().status
    for (const [at, name] of ['web-1', 'web-2'].entries()) status.peers[at]!.name = name
  })
  const meant = (text: string) => findPeer(text, async () => status)
  const refusal = async (text: string): Promise<string> => {
    const error = await meant(text).then(assert.fail, (one: Error) => one)
    assert.equal(error.name, 'Usage')
    return error.message
  }

  it('accepts a name, the end of an id, both together as status shows them, or the full id', async () => {
    for (const text of ['web-2', SECOND.slice(-4), `…${SECOND.slice(-8)}`, `web-2 …${SECOND.slice(-8)}`, SECOND])
      assert.equal(await meant(text), SECOND, text)
    assert.equal(findNamed(status, undefined)?.peer, FIRST)
    assert.match(await refusal(`web-1 …${SECOND.slice(-8)}`), /no peer web-1 /)
  })

  it('refuses a name that two peers share, and lists both peers', async () => {
    Object.assign(status.peers[1]!, { name: 'web-1', connected: false })
    const message = await refusal('web-1')
    assert.match(message, /web-1 …EZ73FwWK \(connected\), web-1 …kSCVe2Xo \(not connected\)/)
    status.peers[1]!.gone = true
    assert.equal(await meant('web-1'), FIRST, 'its host was installed again, and the old peer is written off')
  })

  it('refuses a name that is also the end of the id of another peer', async () => {
    status.peers[0]!.name = SECOND.slice(-6)
    assert.match(await refusal(SECOND.slice(-6)), /several peers/)
    assert.equal(await meant(`…${SECOND.slice(-6)}`), SECOND)
  })

  it('suggests the new name of a renamed peer, and corrects a typo', async () => {
    status.peers[1]!.formerName = 'shop-7'
    assert.match(await refusal('shop-7'), /shop-7 .* web-2 …kSCVe2Xo; .*web-2$/)
    assert.match(await refusal('wbe-2'), / web-2\?$/)
    assert.match(await refusal('xy'), /4 characters/)
  })
})
