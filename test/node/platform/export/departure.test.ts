import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readStopMs } from '../../../../node/platform/export/departure.ts'
import { DESCRIPTION_FILE, encodeDescriptions } from '../../../../src/upgrade/application/application-description.ts'

describe('the wait for the objects of a peer that has left', () => {
  let bundle: string

  beforeEach(() => {
    bundle = mkdtempSync(join(tmpdir(), 'departure-'))
  })
  afterEach(() => rmSync(bundle, { recursive: true }))

  it('Z12: an application gets its own time to stop', () => {
    const modules = { 'slow.js': { requires: ['time-limits'], stopMs: 120_000 }, 'usual.js': { requires: [] } }
    writeFileSync(join(bundle, DESCRIPTION_FILE), encodeDescriptions(modules))
    const times = ['slow.js', 'usual.js', 'class.js'].map((module) => readStopMs({ bundle, module, isServer: false }))
    assert.deepEqual(times, [120_000, 30_000, 0])
  })
})
