import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { quoteWords } from '../../../src/shell-words.ts'
import { sim, TINY } from './studies.ts'

const UPSTART = fileURLToPath(new URL('../../../node/bin/upstart.js', import.meta.url))
const SHARDS = 9

describe('sim/runs: a study in several processes', function () {
  this.timeout(600_000)
  let folder: string
  const at = (name: string) => join(folder, name)
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'upstart-study-'))
    writeFileSync(at('study.yaml'), TINY)
  })
  afterEach(() => rmSync(folder, { recursive: true }))

  /** Runs a shell command for each shard, in a process group of its own. */
  async function runTasks(command: string, shards: number[]): Promise<void> {
    const options = { cwd: folder, stdio: 'ignore', detached: true } as const
    if (spawnSync('parallel', ['--version']).stdout?.includes('GNU parallel')) {
      const env = { ...process.env, PARALLEL_HOME: folder, PARALLEL_SHELL: '/bin/sh' }
      await once(spawn('parallel', ['--jobs', '2', command, ':::', ...shards.map(String)], { ...options, env }), 'exit')
      return
    }
    for (const shard of shards) await once(spawn('sh', ['-c', command.replaceAll('{}', `${shard}`)], options), 'exit')
  }

  it('100 runs give the same table if a third of the tasks are killed and run again', async () => {
    const study = [at('study.yaml'), '--sweep', 'network.delay=5ms,50ms', '--seeds', '50']
    const upstart = quoteWords([process.execPath, UPSTART])
    const command = `echo $$ > {}.new; mv {}.new {}.pid; exec ${upstart} sim ${quoteWords(study)} --resume runs --shard {}/${SHARDS}`
    const saved = () => globSync(at('runs/*/*.jsonl'))
    const savedBy = (shard: number) =>
      saved().filter((file) => Number(basename(file, '.jsonl')) % SHARDS === shard % SHARDS)
    let hasEnded = false
    const killAfter = async (shard: number, runs: number) => {
      const isDue = () => existsSync(at(`${shard}.pid`)) && savedBy(shard).length >= runs
      while (!hasEnded && !isDue()) await setTimeout(10)
      process.kill(-Number(readFileSync(at(`${shard}.pid`), 'utf8')), 'SIGKILL')
    }
    const all = Array.from({ length: SHARDS }, (_, index) => index + 1)
    const tasks = runTasks(command, all).then(() => {
      hasEnded = true
    })
    await Promise.all([tasks, killAfter(2, 0), killAfter(5, 1), killAfter(9, 2)])

    const partial = await sim(['merge', at('runs')])
    assert.equal(partial.code, 1)
    const [advice] = /for i in 2 5 9; .*/.exec(partial.error) ?? assert.fail(partial.error)
    const finished = saved()
    const inodes = () => finished.map((file) => statSync(file).ino)
    const before = inodes()
    await runTasks(command, [5, 9])
    execFileSync('sh', ['-c', `upstart() { ${upstart} "$@"; }; ${advice}`], { cwd: folder, stdio: 'ignore' })
    assert.deepEqual(inodes(), before, 'no finished run is repeated')

    const merged = await sim(['merge', at('runs'), '--out', at('merged')])
    const whole = await sim([...study, '--out', at('whole')])
    assert.deepEqual([merged.code, merged.error], [0, ''])
    assert.match(merged.out, /100 simulated runs/)
    assert.equal(merged.out.replace(at('merged'), ''), whole.out.replace(at('whole'), ''))
    for (const name of ['runs.csv', 'series.csv'])
      assert.equal(readFileSync(at(`merged/${name}`), 'utf8'), readFileSync(at(`whole/${name}`), 'utf8'))
  })

  it('the simulator stops if only its launcher is killed, and --jobs has saved its runs', async () => {
    const args = ['sim', 'study.yaml', '--seeds', '2000', '--jobs', '2', '--resume', 'runs', '--json']
    const launcher = spawn(process.execPath, [UPSTART, ...args], { cwd: folder, stdio: ['ignore', 'pipe', 'ignore'] })
    await once(launcher.stdout, 'data')
    launcher.kill('SIGKILL')
    await once(launcher, 'close')
    assert.match((await sim(['merge', at('runs')])).error, /runs of 2,000 are missing/)
  })

  it('the simulator stops in the middle of a single run if its launcher is killed', async () => {
    const args = ['sim', 'study.yaml', '--idle', '50000000', '--set', 'strict=false']
    const launcher = spawn(process.execPath, [UPSTART, ...args], { cwd: folder, detached: true })
    let error = ''
    while (!error.includes('simulated')) error += await once(launcher.stderr, 'data')
    launcher.kill('SIGKILL')
    const hasStopped = await Promise.race([once(launcher, 'close'), setTimeout(60_000, false, { ref: false })])
    if (!hasStopped) process.kill(-launcher.pid!, 'SIGKILL')
    assert.ok(hasStopped)
  })

  for (const [jobs, idle] of [
    ['1', '0m,50000000m'],
    ['2', '50000000m,0m']
  ])
    it(`with --jobs ${jobs}, Ctrl-C abandons an endless run and reports the finished one`, async () => {
      const study = ['study.yaml', '--sweep', `idle=${idle}`, '--jobs', jobs!, '--resume', 'runs', '--out', 'results']
      const launcher = spawn(process.execPath, [UPSTART, 'sim', ...study], { cwd: folder, detached: true })
      const said = Promise.all([text(launcher.stdout), text(launcher.stderr), once(launcher, 'exit')])
      while (launcher.exitCode === null && globSync(at('runs/*/*.jsonl')).length === 0) await setTimeout(10)
      process.kill(-launcher.pid!, 'SIGINT')
      const [out, error, [code]] = await said
      assert.equal(code, 130)
      assert.match(error, /interrupted after 1 of 2 runs/)
      assert.match(out, /1 simulated run/)
      assert.match(readFileSync(at('results/runs.csv'), 'utf8'), /^variant.*\nidle=0m,.*\n$/)
    })
})
