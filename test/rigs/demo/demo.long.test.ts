import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { until } from '../../harness/fleet.ts'
import { readOptions } from './options.ts'

const PROGRAM = fileURLToPath(new URL('./main.ts', import.meta.url))

describe('demo', () => {
  let directory: string
  let demo: ChildProcess | undefined

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-demo-test-'))
  })

  afterEach(async () => {
    if (demo?.exitCode === null && demo.signalCode === null) {
      demo.kill('SIGTERM')
      await once(demo, 'exit')
    }
    await rm(directory, { recursive: true, force: true })
  })

  const start = (...args: string[]): ChildProcess => {
    // The demo gets its own temporary directory, so that leftover files can be detected.
    demo = spawn(process.execPath, [PROGRAM, ...args], {
      env: { ...process.env, TMPDIR: directory },
      stdio: ['ignore', 'pipe', 'pipe']
    })
    return demo
  }

  /** Every process with the directory in its command line. */
  const processes = (): string[] =>
    execFileSync('ps', ['-eo', 'pid,args'], { encoding: 'utf8' })
      .split('\n')
      .filter((line) => line.includes(directory))

  it('three peers upgrade under load, pass all checks, run until interrupted, and leave nothing behind', async () => {
    const demo = start('--json', '--peers', '3', '--keys', '200')
    const lines: string[] = []
    for await (const line of createInterface(demo.stdout!)) if (lines.push(line) && line.startsWith('{')) break
    // Each peer has a daemon process and an object process.
    assert.ok(processes().length >= 6, lines.join('\n'))
    demo.kill('SIGINT')
    const [code] = await once(demo, 'exit')
    const report = JSON.parse(lines.at(-1)!)
    assert.deepEqual([code, report.held], [0, true], lines.join('\n'))
    const { peers, upgraded, version, failed, lostWrites, groupDownMax, calledByBoth } = report
    assert.deepEqual(
      { peers, upgraded, version, failed, lostWrites, groupDownMax, calledByBoth },
      { peers: 3, upgraded: 3, version: 2, failed: 0, lostWrites: 0, groupDownMax: 1, calledByBoth: 3 }
    )
    assert.ok(report.calls > 600 && report.acknowledgedKeys >= 200 && report.unavailableMsMax > 0)
    assert.ok(!lines.join('\n').includes('\u001b'), 'no control characters in a pipe')
    assert.deepEqual(await readdir(directory), [])
    assert.deepEqual(processes(), [])
  }).timeout(240_000)

  it('an interruption during setup stops every process and removes every file', async () => {
    const demo = start('--once', '--peers', '3')
    for await (const line of createInterface(demo.stdout!)) if (line.endsWith('  peers')) break
    await until('peers start', () => processes().length > 0)
    demo.kill('SIGINT')
    const [code] = await once(demo, 'exit')
    assert.equal(code, 1)
    assert.deepEqual(await readdir(directory), [])
    assert.deepEqual(processes(), [])
  }).timeout(120_000)

  it('an invalid option is rejected in one line', async () => {
    const demo = start('--peers', '4')
    const said: string[] = []
    createInterface(demo.stderr!).on('line', (line) => said.push(line))
    const [code] = await once(demo, 'close')
    assert.equal(code, 2)
    assert.equal(said.length, 1, said.join('\n'))
    assert.match(said[0]!, /^scripts\/demo: .*--/)
  })

  for (const args of [
    ['--peers', 'x'],
    ['--peers', '63'],
    ['--keys', '0'],
    ['--sometimes'],
    ['--seed', '1'],
    ['--chaos', '--kills', '5'],
    ['--schedule', 'sometimes'],
    ['--schedule', 'manual', '--peers', '5'],
    ['--schedule', 'manual', '--chaos']
  ])
    it(`${args.join(' ')} is rejected`, () => assert.throws(() => readOptions(args), { message: /^.*--.*$/ }))
})
