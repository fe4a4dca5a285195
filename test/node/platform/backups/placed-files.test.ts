/** SPEC D35: how a part of a restored backup reaches its place. */
import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { moveInto } from '../../../../node/platform/backups/placed-files.ts'

describe('D35: a restored directory', () => {
  it('gets its name on another disk only once it is complete', async function () {
    if (!existsSync('/dev/shm') || statSync('/dev/shm').dev === statSync(tmpdir()).dev) this.skip() // lacks: a second file system
    const from = mkdtempSync(join(tmpdir(), 'restored-'))
    const parent = mkdtempSync('/dev/shm/previous-')
    const to = join(parent, 'state')
    try {
      for (let file = 0; file < 200; file++) writeFileSync(join(from, String(file)), 'rows')
      const counts = new Set<number>()
      const watch = setInterval(() => existsSync(to) && counts.add(readdirSync(to).length), 0)
      await moveInto(from, to).finally(() => clearInterval(watch))
      assert.deepEqual([[...counts.add(readdirSync(to).length)], readdirSync(parent)], [[200], ['state']])
    } finally {
      for (const path of [from, parent]) rmSync(path, { recursive: true })
    }
  })
})
