/** Upgrades the hash table in memory, as it is and with planted faults, to show what the audit of the long test can find. */
import assert from 'node:assert/strict'
import First from '../../../examples/dhash/v1/dhash.ts'
import Second from '../../../examples/dhash/v2/dhash.ts'
import future from '../../../examples/dhash/v2/future.ts'
import Past from '../../../examples/dhash/v2/past.ts'
import transform from '../../../examples/dhash/v2/transform.ts'
import { createTestGroup, type TestUpgrade } from '../../../node/authoring/testing/index.ts'
import { Audit, type Finding } from './audit.ts'

async function auditUpgrade(fault: Partial<TestUpgrade>): Promise<Finding['kind'][]> {
  const upgrades = [{ object: Second, transform, past: Past, future, ...fault }]
  await using group = await createTestGroup({ peers: 6, classes: { DHash: { object: First, upgrades } } })
  const peers = new Map(group.peers.map((one) => [one.peer, one]))
  const audit = new Audit((peer, version, method, argument) =>
    peers.get(peer)!.object('DHash', version)[method](argument)
  )
  for (const [name, peer] of peers) {
    for (const version of [1, 2] as const) await audit.write(name, version)
    await peer.upgrade('DHash')
    for (const key of audit.blocks.keys()) for (const version of [1, 2] as const) await audit.read(name, version, key)
  }
  await audit.countReplicas([...peers.keys()])
  return [...new Set(audit.findings.map(({ kind }) => kind))].sort()
}

describe('the audit of the hash table', () => {
  it('finds nothing in the example', async () => {
    assert.deepEqual(await auditUpgrade({}), [])
  })

  it('finds a migration that drops the blocks', async () => {
    assert.deepEqual(await auditUpgrade({ transform: () => undefined }), ['lost block', 'lost replica'])
  })

  it('finds a migration that drops them on one peer, although every read succeeds', async () => {
    let hasDropped = false
    const dropOnce: typeof transform = (context) => {
      if (hasDropped) transform(context)
      else hasDropped = [...context.old.state.entries()].length > 0
    }
    assert.deepEqual(await auditUpgrade({ transform: dropOnce }), ['lost replica'])
  })

  it('finds an adapter that returns the new format, and one that fails', async () => {
    class Untranslated extends Past {
      override get(key: string): Promise<never> {
        return this.context.delegate.get(key) as Promise<never>
      }
    }
    class Failing extends Past {
      override get(): Promise<never> {
        throw new Error('planted')
      }
    }
    assert.deepEqual(await auditUpgrade({ past: Untranslated }), ['wrong block'])
    assert.deepEqual(await auditUpgrade({ past: Failing }), ['failed call'])
  })
})
