/** The example opens the state that it stored under an earlier release. */
import assert from 'node:assert/strict'
import { globSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FileCells } from '../../../examples/kv/v1/file-cells.ts'
import KV from '../../../examples/kv/v1/kv.ts'
import { StoreCells } from '../../../examples/kv/v2/store-cells.ts'
import transform from '../../../examples/kv/v2/transform.ts'
import { ObjectState } from '../../../node/base/sqlite/object-state.ts'
import { removeDirectory } from '../../harness/removal.ts'
import { unpackStored } from '../../rigs/release-fixtures/stored-archive.ts'
import { MemoryStore } from '../../src/versions/memory-store.ts'
import { type Code, Fleet } from './fleet.ts'

const RELEASE = join(import.meta.dirname, '../../fixtures/releases/0.1.0-779d497')

describe('examples/kv, state of a released version', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'kv-released-'))
    unpackStored(RELEASE, directory, ['./p1/objects/KV', './p4/objects/KV', './p4/bundles'])
  })
  after(() => removeDirectory(directory))

  it('a log file of version 1 opens, and becomes the store of version 2', async () => {
    const old = join(directory, 'p4/objects/KV/1/files/object')
    const { cells, cutBytes } = await FileCells.open(old)
    assert.deepEqual([cells.get('greeting')?.entry.value, cells.joined, cutBytes], ['hello', true, 0])
    await cells.close()
    const before = new MemoryStore()
    const after = new MemoryStore()
    after.begin()
    await transform({
      ...{ from: 1, to: 2, peer: 'p4', group: 'shop', future: null, skipped: [] },
      old: { directory: old, state: before.space('object') },
      new: { directory, state: after.space('object') },
      past: { directory, state: after.space('past') },
      progress: () => undefined,
      log: () => undefined
    })
    const flat = new StoreCells(after.space('object'), 'flat')
    assert.deepEqual([flat.get('default/greeting')?.entry.value, flat.joined], ['hello', true])
  })

  it('members with the released code and with the current code form one group during an upgrade', async () => {
    const [path] = globSync(join(directory, 'p4/bundles/*/kv.js'))
    const { default: released } = (await import(path!)) as { default: Code }
    assert.notEqual(released, KV)
    const fleet = await Fleet.create(3, released)
    try {
      for (let upgraded = 0; upgraded <= 3; upgraded++) {
        if (upgraded > 0) await fleet.member(upgraded - 1).upgrade()
        for (const writer of fleet.members) {
          const key = `${upgraded}${writer.peer}`
          await writer.call(1, 'put', [key, 'one'])
          const { version } = await fleet.member(upgraded).call(2, 'get', ['default', key])
          assert.equal((await writer.call(2, 'compareAndSet', ['default', key, version, 'two', {}])).ok, true)
          for (const reader of fleet.members) {
            assert.equal(await reader.call(1, 'get', [key]), 'two')
            assert.equal((await reader.call(2, 'get', ['default', key])).value, 'two')
          }
        }
      }
      for (const reader of fleet.members) assert.equal((await reader.call(1, 'keys')).length, 12)
      for (const pair of ['1→1', '1→2', '2→1', '2→2']) assert.ok(fleet.pairs.get(pair)! > 0, pair)
    } finally {
      await fleet.close()
    }
  })

  it('a store of version 2 opens', () => {
    const state = new ObjectState(join(directory, 'p1/objects/KV/2'))
    try {
      const flat = new StoreCells(state.space('object'), 'flat')
      assert.deepEqual([flat.get('default/greeting')?.entry.value, flat.joined], ['hello', true])
      assert.equal(new StoreCells(state.space('object'), 'named').get('shop/open')?.entry.value, 'yes')
    } finally {
      state.close()
    }
  })
})
