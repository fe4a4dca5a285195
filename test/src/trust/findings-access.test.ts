import assert from 'node:assert/strict'
import { Refusal } from '../../../src/errors.ts'
import { checkFindingsAccess, signFindingsAccess } from '../../../src/trust/findings-access.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { signRoot } from '../../../src/trust/root.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { FAR, testSigner } from '../upgrade/fleet.ts'

describe('trust: access to the examples of a rehearsal', () => {
  const owner = testSigner(1)
  const operator = testSigner(2)
  const control = testSigner(3)
  const holder = ({ key }: Signer) => ({ keys: [key], threshold: 1 })
  const roles = { root: holder(owner), targets: holder(owner), operator: holder(operator), control: holder(control) }
  const trust = openTrust(signRoot({ roles, expiresMs: FAR }, [owner]))
  const access = { peer: 'a', client: 'b' }
  const proofBy = (...signers: Signer[]) => signFindingsAccess(trust.fleet, access, 1, signers)

  it('needs the operator key', () => {
    checkFindingsAccess(trust.root.bytes, access, proofBy(operator))
    for (const signers of [[], [owner], [control], [testSigner(4)]])
      assert.throws(() => checkFindingsAccess(trust.root.bytes, access, proofBy(...signers)), Refusal)
  })

  it('is valid only between the client and the peer that it names', () => {
    for (const other of [{ peer: 'c' }, { client: 'c' }])
      assert.throws(() => checkFindingsAccess(trust.root.bytes, { ...access, ...other }, proofBy(operator)), {
        code: 'WrongSignature'
      })
  })
})
