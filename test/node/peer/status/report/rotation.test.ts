/** Tests that after a key rotation the status asks only for decisions that the operator has not made yet (SPEC T14, A3). */
import assert from 'node:assert/strict'
import type { RootStatus } from '../../../../../node/peer/status/report/status.ts'
import { peerIdOf, publicKeyFromRaw, type Signer } from '../../../../../src/trust/keys.ts'
import { holdersByRole, type ParsedRoot, parseRoot, signRoot } from '../../../../../src/trust/root.ts'
import { LAPSE_ALL, lapseMarkOf } from '../../../../../src/trust/rotation.ts'
import { parseStatement, signStatement } from '../../../../../src/trust/signed-metadata.ts'
import { FAR, testFleet, testSigner } from '../../../../src/upgrade/fleet.ts'
import { CoreConnection } from '../../../cli/core-connection.ts'

const fleet = testFleet(0, FAR, true)
const idOf = ({ key }: Signer): string => peerIdOf(publicKeyFromRaw(Buffer.from(key.keyval.public, 'hex')))

/** Signs the next root, with another operator key. */
function next(root: ParsedRoot, n: number, statements: string[]): Uint8Array {
  const roles = { ...holdersByRole(root), operator: { keys: [testSigner(n).key], threshold: 1 } }
  return signRoot({ roles, expiresMs: FAR, after: { root, entries: [], statements } }, [testSigner(1)])
}

describe('the status after a rotation', () => {
  let core: CoreConnection
  let stolen: string
  const root = (): RootStatus => core.status().root
  const asked = (kind: string): string[] =>
    core.status().concerns!.flatMap((one) => (one.kind === kind ? [`${one.text}; ${one.fix}`] : []))

  beforeEach(() => {
    core = new CoreConnection(fleet)
    core.upgrade()
    const pause = core.statement({ what: 'pause', target: null })
    core.inject('statement', pause)
    stolen = parseStatement(pause).hash
  })

  it('reports documents that a root omitted by accident, but not those dropped on purpose', () => {
    for (const [marks, lapsed] of [
      [[], [stolen]],
      [[lapseMarkOf(stolen)], []],
      [[LAPSE_ALL], []]
    ]) {
      const other = new CoreConnection(fleet)
      other.upgrade()
      other.inject('statement', core.peer.queries.statements.get(stolen)!.bytes)
      other.inject('root', next(fleet.trust.root, 80, marks!))
      assert.deepEqual(other.status().root.lapsed, lapsed)
    }
  })

  it('reports what a later root omitted, even if an earlier root dropped everything', () => {
    const second = next(fleet.trust.root, 80, [LAPSE_ALL])
    core.inject('root', second)
    const body = { ...parseStatement(core.statement({ what: 'pause', target: null })).content, note: 'new' }
    const later = signStatement(body, FAR, [testSigner(80)])
    core.inject('statement', later)
    core.inject('root', next(parseRoot(second), 81, []))
    assert.deepEqual(root().lapsed, [parseStatement(later).hash])
    assert.match(asked('root').join(), /upstart root rotate --lapse [0-9a-f]{16} --sign ROOTKEY$/)
  })

  it('asks to revoke the ticket of a replaced key until that is done', () => {
    assert.deepEqual(root().replaced, [])
    core.inject('root', next(fleet.trust.root, 80, [LAPSE_ALL]))
    const id = idOf(fleet.operator)
    assert.deepEqual(root().replaced, [id])
    assert.match(asked('ticket').join(), new RegExp(`upstart revoke ${id}$`))
    const common = { format: 1 as const, fleet: fleet.trust.fleet, sequence: 1, note: '' }
    core.inject(
      'statement',
      signStatement({ ...common, what: 'revoke', peer: id, upTo: core.now }, FAR, [fleet.admission])
    )
    assert.deepEqual([root().replaced, asked('ticket')], [[], []])
  })

  it('does not ask for a revocation if the admission key was replaced too, which invalidates all earlier tickets', () => {
    const { root: first } = fleet.trust
    const roles = { ...holdersByRole(first), operator: { keys: [testSigner(80).key], threshold: 1 } }
    const admission = { keys: [testSigner(81).key], threshold: 1 }
    const after = { root: first, entries: [], statements: [LAPSE_ALL] }
    core.inject('root', signRoot({ roles: { ...roles, admission }, expiresMs: FAR, after }, [testSigner(1)]))
    assert.deepEqual([root().version, root().replaced], [2, []])
  })
})
