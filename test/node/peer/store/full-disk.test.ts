/** What happens to files that are being written when their disk fills up. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Pool } from '../../../../node/peer/bundles/pool.ts'
import { lastLines, OutputLog } from '../../../../node/peer/processes/output-log.ts'
import { readJson, writeJson } from '../../../../node/peer/store/adoption-directory.ts'
import { DiskReserve } from '../../../../node/peer/store/disk-reserve.ts'
import '../../../harness/threads.ts'
import { sample } from '../bundles/sample.ts'
import { PAGE_BYTES, type SmallDisk, smallDisk } from './small-disk.ts'

describe('files on a disk that becomes full', function () {
  this.timeout(30_000)
  let disk: SmallDisk
  beforeEach(function () {
    const made = smallDisk(16)
    if (made === undefined) return this.skip() // lacks: the right to mount
    disk = made
  })
  afterEach(() => disk?.remove())

  it('D8: a piece or bundle that does not fit frees the space that it took', async () => {
    const pool = new Pool(1)
    try {
      const root = disk.directory
      const { table, piece, files } = await sample()
      const pieces = table.pieces.map((_, index) => {
        const file = join(root, `piece-${index}`)
        writeFileSync(file, piece(index))
        return { file }
      })
      const names = readdirSync(root)
      const bytes = new Uint8Array(20 * PAGE_BYTES)
      disk.fill(10)
      const sha256 = createHash('sha256').update(bytes).digest('hex')
      const file = join(root, 'stored', 'piece')
      await assert.rejects(pool.run({ kind: 'store', file, bytes, sha256 }), { name: 'NoSpace' })
      assert.deepEqual(readdirSync(join(root, 'stored')), [])
      disk.free()
      // The bundle's files fit, but the data that is written after them does not.
      const pagesOf = ({ length }: Uint8Array): number => Math.ceil(length / PAGE_BYTES)
      disk.fill([...files.values()].reduce((sum, one) => sum + pagesOf(one), 0))
      const unpacking = pool.run({ kind: 'unpack', root, table, pieces, withLayout: true })
      await assert.rejects(unpacking, { name: 'NoSpace' })
      disk.free()
      assert.deepEqual(readdirSync(root).sort(), [...names, 'stored'].sort())
    } finally {
      await pool.close()
    }
  })

  it('the next log line counts the output of an object that was lost', async () => {
    const log = new OutputLog(disk.directory)
    const print = async (text: string): Promise<void> => {
      log.write('Cart', { at: new Date(0).toISOString(), by: 'Cart@1', text })
      await log.close()
    }
    await print('one')
    disk.fill(1)
    await print('x'.repeat(3 * PAGE_BYTES))
    disk.free()
    await print('three')
    const lines = await lastLines(disk.directory, 'Cart', { last: 10 })
    assert.deepEqual(
      lines.map(({ text }) => text),
      ['one', '1 lines were dropped: the disk is full', 'three']
    )
  })

  it('Z6: an adoption step that runs out of space leaves the journal unchanged', () => {
    const file = join(disk.directory, 'journal.json')
    writeJson(file, { step: 'copying' })
    disk.fill(1)
    assert.throws(() => writeJson(file, { step: 'stopping', sources: 'x'.repeat(2 * PAGE_BYTES) }), { code: 'ENOSPC' })
    assert.deepEqual(readJson(file), { step: 'copying' })
  })

  it('if no further file can be created, the preceding commit still succeeds', () => {
    const few = smallDisk(64, 1)!
    try {
      writeFileSync(join(few.directory, 'store'), '')
      const reserve = new DiskReserve(few.directory)
      reserve.restore()
      assert.equal(reserve.release(), false)
    } finally {
      few.remove()
    }
  })
})
