import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stuckIn } from '../../../../node/authoring/check/watchdog.ts'
import { removeDirectory } from '../../../harness/removal.ts'

/** This script runs in its own process, because the watchdog kills a process that hangs. */
const THINKS_AFTER_A_KILL = `
  const { Watchdog } = await import(process.argv[1])
  const subject = await new Watchdog(process.argv[2], 200)
    .wrap({ name: 'here', open: async () => ({ call: () => new Promise(() => {}), restart: async () => {} }) })
    .open()
  subject.call(1, 'killed', [])
  await subject.restart()
  // As long as it takes the watching thread to start, and to lose its patience.
  for (const until = performance.now() + 2000; performance.now() < until; );
  process.exit(0)`

describe('the watchdog', () => {
  it('a slow specification is not reported as a hang, even after a killed call', () => {
    const directory = mkdtempSync(join(tmpdir(), 'watch-'))
    try {
      const watch = new URL('../../../../node/authoring/check/watchdog.ts', import.meta.url).href
      const { status } = spawnSync(process.execPath, [
        '--input-type=module',
        '-e',
        THINKS_AFTER_A_KILL,
        watch,
        directory
      ])
      assert.deepEqual([status, stuckIn(directory)], [0, null])
    } finally {
      removeDirectory(directory)
    }
  })
})
