import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const PROGRAM = fileURLToPath(new URL('./main.ts', import.meta.url))
const ARGS = ['--once', '--json', '--peers', '3', '--keys', '100', '--chaos', '--seed', '2', '--kills', '1']

describe('demo --chaos', () => {
  it('three peers are killed while they upgrade; all upgrade, no call fails, no write is lost', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-demo-test-'))
    try {
      // The promise rejects if the exit code is not 0.
      const env = { ...process.env, TMPDIR: directory }
      const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, ...ARGS], { env })
      const lines = stdout.trim().split('\n')
      const { held, upgraded, failed, lostWrites, groupDownMax, chaos } = JSON.parse(lines.pop()!)
      assert.deepEqual(
        { held, upgraded, failed, lostWrites, groupDownMax },
        { held: true, upgraded: 3, failed: 0, lostWrites: 0, groupDownMax: 1 }
      )
      assert.ok(chaos.kills > 0 && chaos.list.length === chaos.kills, stdout)
      assert.equal(lines.filter((line) => line.includes('kill -9 of ')).length, chaos.kills)
      assert.deepEqual(await readdir(directory), [])
    } finally {
      await rm(directory, { recursive: true, force: true })
    }
  }).timeout(240_000)
})
