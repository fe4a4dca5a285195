/** Temporary directories of a command. */
import assert from 'node:assert/strict'
import { chmodSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { takeRightsOf } from '../../../../node/base/files/owner-rights.ts'
import { withTemporaryDirectory } from '../../../../node/base/files/temporary-directories.ts'

describe('a temporary directory', () => {
  it('is removed even if it contains read-only directories', async () => {
    // Use another user, because root may write to read-only directories.
    using _rights = takeRightsOf({ uid: 1234, gid: 1234 })
    const path = await withTemporaryDirectory(join(tmpdir(), 'upstart-closed-'), async (directory) => {
      const closed = join(directory, 'closed')
      mkdirSync(closed)
      writeFileSync(join(closed, 'entry'), '')
      chmodSync(closed, 0o500)
      return directory
    })
    assert.equal(existsSync(path), false)
  })
})
