import assert from 'node:assert/strict'
import { Refusal } from '../../../src/errors.ts'
import { openForcedRestart, signForcedRestart } from '../../../src/trust/forced-restart.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { signRoot } from '../../../src/trust/root.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { FAR, testSigner } from '../upgrade/fleet.ts'

describe('trust: the order of a forced restart', () => {
  const owner = testSigner(1)
  const operator = testSigner(2)
  const control = testSigner(3)
  const holder = ({ key }: Signer) => ({ keys: [key], threshold: 1 })
  const roles = { root: holder(owner), targets: holder(owner), operator: holder(operator), control: holder(control) }
  const { fleet, root } = openTrust(signRoot({ roles, expiresMs: FAR }, [owner]))
  const body = { fleet, peer: 'a'.repeat(52), incarnation: 1, object: 'Db', sequence: 1, run: 1, note: '' }
  const open = (signers: Signer[], own = {}, now = 0) =>
    openForcedRestart(signForcedRestart(body, 60_000, signers), root.bytes, { ...body, ...own }, now)

  it('X23: needs the operator key', () => {
    assert.deepEqual(open([operator]), body)
    for (const signers of [[], [owner], [control]]) assert.throws(() => open(signers), Refusal)
  })

  it('X23: is valid only for its peer and its fleet, and until it expires', () => {
    for (const own of [{ peer: 'other' }, { fleet: 'other' }])
      assert.throws(() => open([operator], own), { code: 'WrongSignature' })
    assert.throws(() => open([operator], {}, 60_000), { code: 'Expired' })
  })
})
