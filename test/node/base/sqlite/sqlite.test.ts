import assert from 'node:assert/strict'
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { openStore } from '../../../../node/peer/store/store.ts'

describe('databases (SPEC D1, H3)', () => {
  it('D1: on macOS, commits of the store and of an object are flushed from the drive’s cache before they return', () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-sqlite-'))
    chmodSync(directory, 0o700)
    const { exec } = DatabaseSync.prototype
    const opened = new Set<DatabaseSync>()
    DatabaseSync.prototype.exec = function (sql) {
      opened.add(this)
      return exec.call(this, sql)
    }
    try {
      const store = openStore(directory)
      const state = new ObjectState(join(directory, 'state'))
      const inUse = [...opened].filter((database) => database.isOpen)
      for (const database of inUse)
        for (const setting of ['fullfsync', 'checkpoint_fullfsync'])
          assert.deepEqual({ ...database.prepare(`PRAGMA ${setting}`).get() }, { [setting]: 1 })
      assert.equal(inUse.length, 2)
      state.close()
      store.close()
    } finally {
      DatabaseSync.prototype.exec = exec
      rmSync(directory, { recursive: true })
    }
  })
})
