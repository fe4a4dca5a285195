/** SPEC D35: a restored copy replaces a peer's data. */
import assert from 'node:assert/strict'
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { withRightsOf } from '../../../../node/base/files/owner-rights.ts'
import { enterRestored, restoreDraft } from '../../../../node/peer/store/data-directory.ts'

describe('D35: a restored copy', () => {
  let data: string
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-restored-'))
  })
  afterEach(() => rmSync(data, { recursive: true, force: true }))

  it('replaces directories that an object has made read-only', () => {
    // Use another user, because root may write to read-only directories.
    const user =
      process.getuid?.() === 0 ? { uid: 1234, gid: 1234 } : { uid: process.getuid!(), gid: process.getgid!() }
    chownSync(data, user.uid, user.gid)
    withRightsOf(user, () => {
      const closed = join(data, 'objects/KV/1/files/object/closed')
      mkdirSync(closed, { recursive: true })
      writeFileSync(join(closed, 'entry'), '')
      chmodSync(closed, 0o500)
      mkdirSync(restoreDraft(data))
      writeFileSync(join(restoreDraft(data), 'peer.key'), 'restored')
      enterRestored(data)
    })
    assert.deepEqual(readdirSync(data), ['peer.key'])
  })
})
