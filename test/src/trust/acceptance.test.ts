import assert from 'node:assert/strict'
import type { Signer } from '../../../src/trust/keys.ts'
import { signRoot } from '../../../src/trust/root.ts'
import { addSignature, signAcceptance } from '../../../src/trust/signed-metadata.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import type { AcceptanceBody } from '../../../src/upgrade/peer-rehearsal.ts'
import { FAR, testSigner } from '../upgrade/fleet.ts'

describe('trust: the acceptance of single findings', () => {
  const owner = testSigner(1)
  const first = testSigner(2)
  const second = testSigner(3)
  const control = testSigner(4)
  const all = (...signers: Signer[]) => ({ keys: signers.map(({ key }) => key), threshold: signers.length })
  const roles = { root: all(owner), targets: all(owner), operator: all(first, second), control: all(control) }
  const trust = openTrust(signRoot({ roles, expiresMs: FAR }, [owner]))
  const fleet = trust.fleet
  const target = 'ab'.repeat(32)
  const body: AcceptanceBody = { format: 1, what: 'accept', fleet, sequence: 1, target, ids: ['A:lost:x'], note: '' }
  const sign = (signers: Signer[], change = {}) => signAcceptance({ ...body, ...change }, FAR, signers)
  const open = (bytes: Uint8Array) => trust.openAcceptance(Buffer.from(bytes).toString())

  it('L24: needs the signatures that an approval needs', () => {
    for (const bytes of [addSignature(sign([first]), second), sign([control])]) assert.deepEqual(open(bytes).body, body)
    assert.throws(() => open(sign([])), { code: 'Unsigned' })
    assert.throws(() => open(sign([first])), { code: 'UnderThreshold' })
    assert.throws(() => open(sign([testSigner(5)])), { code: 'UnknownKey' })
  })

  it('L24: is refused if it is altered, foreign or too large, and is no statement', () => {
    const altered = Buffer.from(sign([control]))
      .toString()
      .replace('lost:x', 'lost:y')
    assert.throws(() => trust.openAcceptance(altered), { code: 'WrongSignature' })
    assert.throws(() => open(sign([control], { fleet: target })), { code: 'WrongFleet' })
    assert.throws(() => sign([control], { ids: Array(40).fill('x'.repeat(80)) }), { code: 'Oversize' })
    assert.throws(() => trust.openStatement(sign([control])), { code: 'Malformed' })
  })
})
