/** SPEC Z11: how root works in the directories of other users. */
import assert from 'node:assert/strict'
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { belongsToRoot, withRightsOf } from '../../../../node/base/files/owner-rights.ts'

describe('Z11: the rights of root', () => {
  const USER = 1234
  let directory: string
  before(function () {
    if (process.getuid?.() !== 0) this.skip() // lacks: root
    directory = mkdtempSync(join(tmpdir(), 'upstart-rights-'))
  })
  after(() => rmSync(directory ?? '/nowhere', { recursive: true, force: true }))

  it("root works in a directory with only the rights of the directory's owner", () => {
    const secret = join(directory, 'secret')
    writeFileSync(secret, 'of root', { mode: 0o600 })
    chmodSync(directory, 0o755)
    const own = join(directory, 'own')
    mkdirSync(own)
    chownSync(own, USER, USER)
    withRightsOf(statSync(own), () => {
      assert.throws(() => readFileSync(secret), { code: 'EACCES' })
      writeFileSync(join(own, 'file'), '')
    })
    assert.equal(statSync(join(own, 'file')).uid, USER)
    assert.equal(readFileSync(secret, 'utf8'), 'of root')
  })

  it('a path belongs to root if no one else can replace a part of it', () => {
    const theirs = join(directory, 'theirs', 'below')
    mkdirSync(theirs, { recursive: true })
    assert.equal(belongsToRoot(theirs), true)
    chmodSync(join(directory, 'theirs'), 0o777)
    assert.equal(belongsToRoot(theirs), false)
    chmodSync(join(directory, 'theirs'), 0o755)
    chownSync(join(directory, 'theirs'), USER, USER)
    assert.equal(belongsToRoot(theirs), false)
  })
})
