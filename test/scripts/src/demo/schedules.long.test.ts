import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { type Finding, showsNamed } from '../../../../scripts/src/demo/schedules/shows.ts'
import { freshSeed } from '../../../../sim/random/scenario.ts'
import { Generator } from '../../../../src/prng.ts'

const PROGRAM = fileURLToPath(new URL('../../../../scripts/src/demo/main.ts', import.meta.url))
/**
 * Each schedule upgrades the whole fleet, so the test runs only a sample: the window, two random schedules, and the failing
 * version. To run all of them, use `scripts/demo --schedule all --peers 4`.
 */
const OTHERS = showsNamed('all').filter((name) => !['window', 'failing'].includes(name))
const SHOWN = ['window', ...new Generator(freshSeed(Date.now())).sample(OTHERS, 2), 'failing']

describe('demo, schedules (SPEC K37; real processes)', () => {
  it('K37: each schedule behaves as described on four real peers, and the failing version stops at its canaries', async () => {
    console.log(`      drawn; again: scripts/demo --schedule ${SHOWN} --peers 4`)
    const directory = await mkdtemp(join(tmpdir(), 'upstart-demo-test-'))
    const args = [PROGRAM, '--schedule', SHOWN.join(), '--peers', '4', '--json']
    const demo = spawn(process.execPath, args, {
      env: { ...process.env, TMPDIR: directory },
      stdio: ['ignore', 'pipe', 'pipe']
    })
    try {
      const lines: string[] = []
      createInterface(demo.stdout).on('line', (line) => lines.push(line))
      const [code] = await once(demo, 'close')
      assert.equal(code, 0, lines.join('\n'))
      const { held, shown } = JSON.parse(lines.at(-1)!)
      assert.equal(held, true)
      assert.deepEqual(
        shown.map(({ name, findings }: { name: string; findings: Finding[] }) => [name, findings.length > 1]),
        SHOWN.map((name) => [name, true])
      )
      assert.deepEqual(await readdir(directory), [])
    } finally {
      if (demo.exitCode === null && demo.signalCode === null) {
        demo.kill('SIGTERM')
        await once(demo, 'exit')
      }
      await rm(directory, { recursive: true, force: true })
    }
  }).timeout(300_000)

  it('K37: an unknown schedule, or a schedule after the failing one, is rejected', () => {
    assert.deepEqual(showsNamed('manual,failing'), ['manual', 'failing'])
    assert.equal(showsNamed('all').at(-1), 'failing')
    assert.throws(() => showsNamed('manual,sometimes'), /--schedule sometimes: expected .* manual, /)
    assert.throws(() => showsNamed('failing,manual'), /--schedule failing,manual: .*"failing"/)
  })
})
