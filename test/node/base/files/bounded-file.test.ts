import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readBounded } from '../../../../node/base/files/bounded-file.ts'

describe('reading a file that a user names', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-bounded-'))
    execFileSync('mkfifo', [join(directory, 'pipe')])
  })
  after(() => rmSync(directory, { recursive: true }))

  for (const kind of ['file', 'pipe'])
    it(`a ${kind} is read up to the limit, and refused beyond it`, async () => {
      const path = join(directory, kind)
      const read = async (length: number) => {
        const writing = writeFile(path, Buffer.alloc(length))
        if (kind === 'file') await writing
        return (await Promise.all([readBounded(path, 128 * 1024, 'fix it'), writing]))[0].length
      }
      assert.equal(await read(0), 0)
      assert.equal(await read(128 * 1024), 128 * 1024)
      await assert.rejects(read(128 * 1024 + 1), { name: 'Oversize', message: /128 KiB/ })
    })

  it('a missing file and a directory are mistakes of usage', async () => {
    for (const path of [join(directory, 'missing'), directory])
      await assert.rejects(readBounded(path, 1024, 'fix it'), { name: 'Usage' })
  })
})
