import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join, relative } from 'node:path'
import { isEnding } from '../../../../node/base/os/processes.ts'
import { type Batch, Pool, type PoolInit } from '../../../../scripts/src/test-runner/pool.ts'
import { type FileResult, SLACK } from '../../../../scripts/src/test-runner/reporter.ts'
import { Spare } from '../../../../scripts/src/test-runner/spare.ts'
import { until } from '../../../harness/fleet.ts'

describe('the test runner', () => {
  let directory: string
  /** The results of one batch with a good file and a bad one. */
  let results: Record<string, FileResult>
  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-pool-'))
    const busy = 'while (process.cpuUsage().user < 200_000);'
    const good = `import { execFileSync } from 'node:child_process'
      import { mkdtempSync } from 'node:fs'
      import { tmpdir } from 'node:os'
      it('one', () => console.log('at ' + mkdtempSync(tmpdir() + '/left-')))
      describe('suite', () => it('two', () => void execFileSync(process.execPath, ['-e', '${busy}'])))`
    const bad = `it('one', () => {}); it('two', () => { throw new Error('as it must') }); it('three')`
    results = await run([batch({ good, bad })])
  })
  after(() => rmSync(directory, { recursive: true, force: true }))

  /** @param sources the text of each test file by its name */
  function batch(sources: Record<string, string>, ...options: string[]): Batch {
    const files = Object.entries(sources).map(([name, text]) => {
      const file = relative('', join(directory, `${name}.test.ts`))
      writeFileSync(file, text)
      return file
    })
    return { files, options, computes: false }
  }

  /** @returns the results by the name of the file, each of which is reported once */
  async function run(batches: Batch[], init: Partial<PoolInit> = {}): Promise<Record<string, FileResult>> {
    const reported: FileResult[] = []
    const pool = new Pool({ lanes: 2, onFile: (one) => reported.push(one), ...init })
    try {
      assert.deepEqual(await pool.run(batches), reported)
    } finally {
      pool.close()
    }
    const byName = Object.fromEntries(
      reported.map((one) => [one.file.startsWith('mocha ') ? 'mocha' : basename(one.file, '.test.ts'), one])
    )
    assert.equal(Object.keys(byName).length, reported.length)
    return byName
  }

  const counts = (all: Record<string, FileResult>) =>
    Object.fromEntries(Object.entries(all).map(([name, { passed, failed }]) => [name, [passed, failed]]))
  const PASSES = `describe('suite', () => it('passes', () => {}))`

  it('counts what passed, failed and was skipped in each file, and says why', () => {
    assert.deepEqual(counts(results), { good: [2, 0], bad: [1, 1] })
    assert.deepEqual([results['good']!.failures, results['bad']!.skipped], ['', [{ title: 'three' }]])
    assert.match(results['bad']!.failures, /two:\s+Error: as it must/)
  })

  it('reports a file under one name, even if its tests change the working directory', async () => {
    const one = batch({ moving: `it('moves', () => process.chdir('/')); ${PASSES}` })
    const { moving } = await run([one])
    assert.deepEqual([moving!.file, moving!.passed], [one.files[0], 2])
  })

  it('gives processes that run at the same time different fleets, and reuses the fleet of one that has ended', async () => {
    const harness = JSON.stringify(join(import.meta.dirname, '../../../harness/fleet.ts'))
    const source = `import { LiveFleet } from ${harness}
      it('names its fleet', async () => {
        const fleet = await LiveFleet.create()
        console.log('fleet ' + fleet.keys.trust.fleet)
        await fleet.close()
      })`
    let output = ''
    const batches = ['first', 'second', 'third'].map((name) => batch({ [name]: source }))
    await run(batches, { spare: { share: () => 0 }, print: (text) => (output += text) })
    const fleets = output.match(/^fleet \w{64}$/gm)!
    assert.deepEqual([fleets.length, new Set(fleets).size], [3, 2])
  })

  it('charges the CPU time of child processes to the file that started them', function () {
    if (process.platform !== 'linux') this.skip() // lacks: Linux
    assert.ok(results['good']!.cpuMs >= 150 && results['good']!.wallMs > 0)
  })

  it('temporary files of tests are in a private directory, and do not outlive the run', () => {
    const left = /^at (\/.*)$/m.exec(results['bad']!.failures)![1]!
    assert.ok(dirname(left) !== tmpdir() && !existsSync(dirname(left)), left)
  })

  it('a process that has left its group and its parent does not outlive the run', async function () {
    if (process.platform !== 'linux') this.skip() // lacks: Linux
    const leaving = `import { spawn } from 'node:child_process'
      it('leaves', () => {
        const child = spawn('sleep', ['100'], { detached: true, stdio: 'ignore' })
        child.unref()
        console.log('pid ' + child.pid)
      })`
    let output = ''
    await run([batch({ leaving })], { print: (text) => (output += text) })
    const pid = Number(/^pid (\d+)$/m.exec(output)![1])
    await until('the process has ended', () => isEnding(pid))
  })

  it('a file that kills its process or does not load has failed, and the rest of its batch still runs', async () => {
    const dies = `describe('suite', () => it('dies', () => process.kill(process.pid, 'SIGKILL')))`
    const found = await run([
      batch({ first: PASSES, dies, last: PASSES }),
      batch({ broken: `import 'node:no-such-module'`, other: PASSES })
    ])
    assert.deepEqual(counts(found), { first: [1, 0], dies: [0, 1], last: [1, 0], broken: [0, 1], other: [1, 0] })
    assert.match(found['dies']!.failures, /SIGKILL in "suite dies"/)
    assert.match(found['broken']!.failures, /no-such-module/)
  })

  it('a process that dies after its tests have passed has failed', async () => {
    const late = `${PASSES}; process.on('exit', () => process.kill(process.pid, 'SIGKILL'))`
    const [passed, failed] = Object.values(await run([batch({ late })]))
    assert.deepEqual([passed!.passed, failed!.failed], [1, 1])
    assert.match(failed!.failures, /SIGKILL after its last test/)
  })

  it('limits each test and not the batch, also a test that blocks its process @long', async function () {
    this.timeout(120_000)
    const graceMs = 15_000
    // Each test takes longer than its timeout and less than the slack allows. Together they exceed every limit.
    const slow = `describe('slow', () => { for (let at = 0; at < 12; at++)
      it('waits ' + at, () => new Promise((done) => setTimeout(done, 1_600))) })`
    const blocks = `describe('suite', () => it('blocks', () => { Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100_000) }))`
    const waits = `describe('suite', () => it('waits', () => new Promise(() => {})))`
    const timeout = ['--timeout', '1200']
    assert.ok(1_600 < 1_200 * SLACK && 12 * 1_600 > 1_200 * SLACK + graceMs)
    const found = await run([batch({ slow }, ...timeout), batch({ waits, blocks, last: PASSES }, ...timeout)], {
      graceMs
    })
    assert.deepEqual(counts(found), { slow: [12, 0], waits: [0, 1], blocks: [0, 1], last: [1, 0] })
    assert.match(found['blocks']!.failures, /without progress in "suite blocks"/)
  })

  it('measures the spare CPU time since the last measurement', () => {
    const looks = [
      { all: 100, spare: 50 },
      { all: 300, spare: 100 },
      { all: 300, spare: 100 },
      { all: 400, spare: 200 }
    ]
    const spare = new Spare(() => looks.shift()!)
    assert.deepEqual([spare.share(), spare.share(), spare.share()], [0.25, 0, 1])
    assert.equal(new Spare(() => ({ all: 0, spare: 0 })).share(), 0)
  })

  it('starts another waiting batch when there is spare CPU time', async () => {
    const go = join(directory, 'go')
    const first = `import { existsSync } from 'node:fs'
      it('waits', async () => { while (!existsSync('${go}')) await new Promise((next) => setTimeout(next, 20)) })`
    const last = `import { writeFileSync } from 'node:fs'
      it('lets the other go', () => writeFileSync('${go}', ''))`
    const found = await run([batch({ first }), batch({ last })], { lanes: 1, spare: { share: () => 1 } })
    assert.deepEqual(counts(found), { first: [1, 0], last: [1, 0] })
  })
})
