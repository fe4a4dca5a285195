import assert from 'node:assert/strict'
import type { DirectiveBody } from '../../../src/statements/statement.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { signRoot } from '../../../src/trust/root.ts'
import { addSignature, signDirective } from '../../../src/trust/signed-metadata.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { FAR, testSigner } from '../upgrade/fleet.ts'

describe('trust: directives', () => {
  const owner = testSigner(1)
  const first = testSigner(2)
  const second = testSigner(3)
  const control = testSigner(4)
  const all = (...signers: Signer[]) => ({ keys: signers.map(({ key }) => key), threshold: signers.length })
  const roles = { root: all(owner), targets: all(owner), operator: all(first, second), control: all(control) }
  const trust = openTrust(signRoot({ roles, expiresMs: FAR }, [owner]))
  const common = { format: 1, fleet: trust.fleet, sequence: 1, note: '' } as const
  const removal: DirectiveBody = { ...common, what: 'remove', role: 'operator', object: 'Cart' }
  const later: DirectiveBody = { ...common, what: 'later', role: 'control', of: { peers: ['a', 1, null] } }
  const sign = (body: object, ...signers: Signer[]) => signDirective(body as DirectiveBody, FAR, signers)
  const open = (bytes: Uint8Array) => trust.openDirective(Buffer.from(bytes).toString())
  const edit = (bytes: Uint8Array, from: string, to: string) =>
    Buffer.from(Buffer.from(bytes).toString().replace(from, to))

  it('T18: needs the signatures of the role that it names, whether or not its kind is known', () => {
    assert.deepEqual(open(addSignature(sign(removal, first), second)).body, removal)
    assert.deepEqual(open(sign(later, control)).body, later)
    assert.throws(() => open(sign(removal)), { code: 'Unsigned' })
    assert.throws(() => open(sign(removal, first)), { code: 'UnderThreshold' })
    assert.throws(() => open(sign(removal, control)), { code: 'WrongSignature' })
    assert.throws(() => open(sign(later, first, second)), { code: 'WrongSignature' })
    assert.throws(() => open(sign({ ...later, role: 'admission' }, control)), { code: 'WrongSignature' })
  })

  it('T18: a known kind must name its own role, and have its own fields', () => {
    assert.throws(() => sign({ ...removal, role: 'control' }, control), { code: 'WrongSignature' })
    assert.throws(() => sign({ ...removal, force: true }), { code: 'Malformed' })
    assert.throws(() => sign({ ...removal, object: '../Cart' }), { code: 'Malformed' })
  })

  it('T18: is refused if it is altered, foreign, too large or too deep, and is no other document', () => {
    const bytes = sign(later, control)
    assert.throws(() => open(edit(bytes, '"a"', '"b"')), { code: 'WrongSignature' })
    assert.throws(() => open(sign({ ...later, fleet: 'ab'.repeat(32) }, control)), { code: 'WrongFleet' })
    for (const text of ['x'.repeat(3000), '"'.repeat(800)])
      assert.throws(() => sign({ ...later, text }), { code: 'Oversize' })
    for (const value of ['1.5', '[[[[1]]]]'])
      assert.throws(() => open(edit(bytes, '"a"', value)), { code: 'Malformed' })
    assert.throws(() => trust.openStatement(bytes), { code: 'Malformed' })
    assert.throws(() => trust.openAcceptance(Buffer.from(bytes).toString()), { code: 'Malformed' })
  })
})
