import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { quoteWords } from '../../../src/shell-words.ts'
import { unpackRelease } from '../../harness/frozen-release.ts'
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

  it('the shards of release 0.8.0 merge, also with a shard of this release', async () => {
    unpackRelease('0.8.0-4f8e6b3e', folder)
    const study = [at('study.yaml'), '--seeds', '4']
    const old = (...args: string[]) =>
      execFileSync(process.execPath, [at('package/node/bin/upstart.js'), 'sim', ...study, ...args])
    writeFileSync(at('1.jsonl'), old('--shard', '1/2', '--json'))
    old('--shard', '2/2', '--out', at('2'))
    writeFileSync(at('new.jsonl'), (await sim([...study, '--shard', '2/2', '--json'])).out)
    for (const second of ['2/runs.jsonl', 'new.jsonl']) {
      const { code, out, error } = await sim(['merge', at('1.jsonl'), at(second)])
      assert.equal(code, 0, error)
      assert.match(out, /4 finished/)
      assert.match(error, /1\.jsonl is from a release that did not record its inputs/)
    }
    const half = await sim(['merge', at('1.jsonl')])
    assert.equal(half.code, 1)
    assert.match(half.error, /2 runs of 4 are missing/)
  })
})
