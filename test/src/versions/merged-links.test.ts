import assert from 'node:assert/strict'
import { mergeLinks } from '../../../src/versions/link.ts'
import ColorSet from '../../fixtures/sets/color-set.ts'
import IntSet from '../../fixtures/sets/int-set.ts'
import PastIntSet from '../../fixtures/sets/past-int-set.ts'
import { link, subtype, world } from './chain-fixture.ts'

const LINKS = [
  ...[1, 2, 4].map((version) => subtype(IntSet, version)),
  link(PastIntSet, 5, 'past'),
  ...[6, 7, 8].map((version) => subtype(ColorSet, version)),
  link(ColorSet, 9, 'current')
].map((one) => ({ ...one, module: one.construct === null ? null : 'code.js' }))

const merge = (...restored: number[]) =>
  mergeLinks(LINKS, new Set(restored)).map(({ link, earlier }) => ({ ...link, earlier }))

describe('merged subtype links', () => {
  it('a run of equal links becomes one, which ends at an adapter or at a version that a rollback restores', () => {
    const served = (...restored: number[]) => merge(...restored).map(({ earlier, version }) => [...earlier, version])
    assert.deepEqual(served(), [[1, 2, 4], [5], [6, 7, 8], [9]])
    assert.deepEqual(served(6), [[1, 2, 4], [5], [6], [7, 8], [9]])
  })

  it('every version is served, and an error names the called version', async () => {
    const { call } = await world(merge())
    for (const version of [1, 2, 3, 4]) await call(version, 'insert', version)
    assert.deepEqual([await call(1, 'all'), await call(6, 'getColor', 3)], [[1, 2, 3, 4], 'blue'])
    await assert.rejects(call(3, 'getColor', 1), { name: 'NoSuchMethod', message: /IntSet@2 has no/ })
  })

  it('the oldest versions of a run can be retired', async () => {
    const { call, chain } = await world(merge())
    await chain.remove([1], () => undefined)
    await assert.rejects(call(1, 'all'), { name: 'Retired', message: /IntSet@2$/ })
    assert.deepEqual(await call(2, 'all'), [])
  })

  it('G5: a caller that runs an adapter for a merged version is told to call that version', async () => {
    const { chain } = await world(merge())
    const call = { version: 4, method: 'all', args: [], callId: 'c', held: false, simulates: 1 }
    await assert.rejects(chain.call(call), { name: 'Misplaced', serves: [1, 9] })
  })
})
