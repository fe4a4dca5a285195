import assert from 'node:assert/strict'
import { chmodSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { listUnreadable } from '../../../../node/platform/export/account-access.ts'
import { removeDirectory } from '../../../harness/removal.ts'

describe('the files that the account of an exported unit needs', () => {
  it('a private file is found, also inside a directory that the account can read', function () {
    // Only root can ask on behalf of another account.
    if (process.geteuid?.() !== 0) this.skip() // lacks: root
    const directory = mkdtempSync('/var/tmp/upstart-access-')
    try {
      mkdirSync(join(directory, 'tls'))
      for (const path of [directory, join(directory, 'tls')]) chmodSync(path, 0o755)
      const paths = { 'public.crt': 0o644, 'private.key': 0o600, 'tls/.ca.key': 0o640, 'tls/ca.crt': 0o644 }
      for (const [name, mode] of Object.entries(paths)) writeFileSync(join(directory, name), '', { mode })
      const needed = ['public.crt', 'private.key', 'tls'].map((name) => join(directory, name))
      assert.deepEqual(listUnreadable(needed, { uid: 65534, gid: 65534 }), [needed[1], join(directory, 'tls/.ca.key')])
    } finally {
      removeDirectory(directory)
    }
  })
})
