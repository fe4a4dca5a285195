/** The command line of `scripts/swarm`. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'

const MAIN = join(import.meta.dirname, 'main.ts')

describe('scripts/swarm', () => {
  it('--replay reports a missing file in one line, without a stack trace', () => {
    const file = join(import.meta.dirname, 'missing.json')
    const { status, stderr } = spawnSync(process.execPath, [MAIN, '--replay', file], { encoding: 'utf8' })
    assert.ok(stderr.startsWith(`swarm: Usage: ${file}: `), stderr)
    assert.deepEqual([status, stderr.trimEnd().split('\n').length], [2, 1])
  }).timeout(60_000)
})
