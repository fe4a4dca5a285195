import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runObjectOnce } from '../../../../node/peer/runtime/warm-up.ts'

describe('the warm-up run of an object process', () => {
  // A peer only logs a failure, so no other test would notice one.
  it('makes calls that the runtime accepts', async () => {
    const before = process.cwd()
    const directory = mkdtempSync(join(tmpdir(), 'upstart-warm-up-'))
    process.chdir(directory)
    try {
      await assert.doesNotReject(runObjectOnce(true))
    } finally {
      process.chdir(before)
      rmSync(directory, { recursive: true })
    }
  })
})
