import assert from 'node:assert/strict'
import {
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { deflateSync } from 'node:zlib'
import { DiskReserve } from '../../../../node/peer/store/disk-reserve.ts'

/** Whether neither compression nor deduplication could shrink the file. */
function isDense(file: string): boolean {
  const bytes = readFileSync(file)
  const first = bytes.subarray(0, 65_536)
  const last = bytes.subarray(-65_536)
  return deflateSync(first).length >= first.length && !first.equals(last)
}

describe('the space reserved for a full disk', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'ballast-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  it('the reserve is allocated once and freed once', () => {
    const ballast = new DiskReserve(directory)
    ballast.restore()
    assert.equal(statSync(join(directory, 'ballast')).size, 4 * 1024 * 1024)
    assert.deepEqual([ballast.release(), ballast.release()], [true, false])
    assert.equal(existsSync(join(directory, 'ballast')), false)
  })

  it('the reserve takes up its space even on a compressing file system', () => {
    new DiskReserve(directory).restore()
    assert.ok(isDense(join(directory, 'ballast')))
  })

  const FULL_BYTES = 4 * 1024 * 1024
  for (const [what, spoil] of [
    ['is unfinished', (file: string) => truncateSync(file, 1024 * 1024)],
    ['has holes', (file: string) => [4096, FULL_BYTES].map((size) => truncateSync(file, size))],
    ['an earlier release filled with one byte', (file: string) => writeFileSync(file, Buffer.alloc(FULL_BYTES, 0x42))]
  ] as const)
    it(`a reserve that ${what} is allocated again`, () => {
      const file = join(directory, 'ballast')
      new DiskReserve(directory).restore()
      const whole = readFileSync(file)
      new DiskReserve(directory).restore()
      assert.ok(readFileSync(file).equals(whole), 'a sound one was written again')
      spoil(file)
      new DiskReserve(directory).restore()
      assert.equal(statSync(file).size, FULL_BYTES)
      assert.ok(isDense(file))
    })

  it('if the disk fills up while the reserve is allocated, the preceding commit still succeeds', function () {
    if (!existsSync('/dev/full')) this.skip() // lacks: a device that is always full
    const ballast = new DiskReserve(directory)
    // Every write to this device fails with ENOSPC.
    symlinkSync('/dev/full', join(directory, 'ballast'))
    ballast.restore()
    assert.equal(existsSync(join(directory, 'ballast')), false)
    assert.equal(ballast.release(), false)
  })
})
