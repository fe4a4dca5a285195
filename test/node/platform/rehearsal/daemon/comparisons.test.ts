import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Comparisons } from '../../../../../node/platform/rehearsal/daemon/comparisons.ts'
import type { RehearsingPeer } from '../../../../../node/platform/rehearsal/daemon/hosted-rehearsal.ts'
import type { RehearsalSettings } from '../../../../../src/upgrade/rehearsal-settings.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

describe("the comparisons of an object's real data (SPEC L55)", () => {
  let data: string
  before(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-comparisons-'))
  })
  after(() => removeDirectory(data))

  it('keeps the comparison of an attempt when the preparation of an earlier attempt fails late', async () => {
    const object = { state: { phase: { entry: 'entry' } }, host: { rehearsals: { mayCompare: () => true } } }
    const peer = { options: { data }, snapshot: new Map(), core: { objects: new Map([['Shop', object]]) } }
    const first = Promise.withResolvers<RehearsalSettings>()
    const settings = [first.promise, Promise.resolve({ release: { data: [] } } as unknown as RehearsalSettings)]
    const comparisons = new Comparisons(peer as unknown as RehearsingPeer, () => settings.shift()!)
    const earlier = comparisons.prepare({ object: 'Shop', attempt: 1, version: 2 })
    await comparisons.prepare({ object: 'Shop', attempt: 2, version: 2 })
    const released = comparisons.control('Shop', new AbortController().signal).then(() => 'released')

    first.reject(new Error('the bundle could not be read'))
    await earlier
    assert.equal(await Promise.race([released, nextTurn('kept')]), 'kept')
    await comparisons.close()
    assert.equal(await released, 'released')
  })
})
