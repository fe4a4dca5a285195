import assert from 'node:assert/strict'
import { Disk } from '../../../sim/machine/disk.ts'

describe('sim/machine/disk', () => {
  it('a disk and its copy stay independent while a bundle is being stored', () => {
    const disk = new Disk()
    disk.storePiece('bundle', 0, 12)
    disk.storePiece('bundle', 9, 12)
    const copy = disk.copy()
    disk.storePiece('bundle', 1, 12)
    copy.storePiece('bundle', 2, 12)
    const held = (one: Disk) =>
      Array.from({ length: 12 }, (_, index) => index).filter((index) => one.holds('bundle', index))
    assert.deepEqual(
      [held(disk), held(copy)],
      [
        [0, 1, 9],
        [0, 2, 9]
      ]
    )
  })
})
