/** SPEC Z17: `--at-most` needs the time of a trial, and says so before anything is copied. */
import assert from 'node:assert/strict'
import { checkTrial } from '../../../../node/platform/adoption/adoption.ts'
import type { View } from '../../../../node/platform/adoption/peer-requests.ts'

describe('Z17: an adoption by a peer without a sandbox', () => {
  const view = { trial: null, isConfined: false } as View

  it('gets a note, unless --at-most depends on the trial', () => {
    assert.match(checkTrial('Desk', 'offline', false, view).join(), /^Desk cannot be started as a trial/)
    assert.throws(() => checkTrial('Desk', 'offline', true, view), { message: /has no sandbox.*add --trial none$/ })
  })

  it('accepts --at-most with either of the advised flags', () => {
    assert.deepEqual(checkTrial('Desk', 'none', true, view), [])
    assert.match(checkTrial('Desk', 'network', true, view).join(), /^without a sandbox/)
  })
})
