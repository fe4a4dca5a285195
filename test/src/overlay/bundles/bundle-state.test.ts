import assert from 'node:assert/strict'
import {
  countHoldersOf,
  noteMissing,
  noteSent,
  type PiecesByHolder
} from '../../../../src/overlay/bundles/bundle-state.ts'
import { PieceSet } from '../../../../src/overlay/bundles/piece-set.ts'
import { SmallMap } from '../../../../src/small-map.ts'

const COUNT = 40
const holding = (): PiecesByHolder =>
  new SmallMap([
    ['seeder', PieceSet.all(COUNT)],
    ['other', PieceSet.none(COUNT).with(3)]
  ])

describe('the pieces that neighbours have (SPEC O7)', () => {
  it('a neighbour that sends an unannounced piece is assumed to have all pieces', () => {
    const holders = holding()
    noteSent(holders, 'other', 3, COUNT)
    assert.equal(holders.get('other')!.size, 1)
    noteSent(holders, 'other', 4, COUNT)
    assert.ok(holders.get('other')!.isWhole)
  })

  it('a lack message removes one piece from one neighbour', () => {
    const holders = holding()
    noteMissing(holders, 'seeder', 3)
    assert.deepEqual([countHoldersOf(holders, 3), holders.get('seeder')!.size], [1, COUNT - 1])
    assert.ok(PieceSet.all(COUNT).has(3))
  })

  it('a lack message for an unknown piece or from an unknown peer changes nothing', () => {
    const holders = holding()
    noteMissing(holders, 'seeder', 1000)
    noteMissing(holders, 'stranger', 3)
    assert.deepEqual([holders.size, holders.get('seeder')!.size], [2, COUNT])
  })
})
