import assert from 'node:assert/strict'
import { noSuchMethod } from '../../../src/versions/link.ts'

describe('the error for an unknown method', () => {
  it('neither lists nor suggests the methods of forms and of replication', () => {
    const names = ['replicaVote', 'replicaLook', 'replicaStore', 'replicaRound', 'put', 'get', 'formRead', 'formChange']
    const methods = Object.fromEntries(names.map((name) => [name, { kind: 'observer' as const }]))
    const { name, message } = noSuchMethod('Cart@2', 'formReed', { methods, calls: {} })
    assert.deepEqual([name, message], ['NoSuchMethod', 'Cart@2 has no method formReed; it has: put, get'])
  })
})
