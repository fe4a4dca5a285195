/** Tests which files each suite runs, in which order, and what `scripts/test` does with its own options. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import fc from 'fast-check'
import { batchesOf } from '../../../../scripts/src/test-runner/batches.ts'
import { phasesOf } from '../../../../scripts/src/test-runner/phases.ts'
import { emptyResult } from '../../../../scripts/src/test-runner/reporter.ts'
import { findUntestedSandbox } from '../../../../scripts/src/test-runner/required-sandbox.ts'

describe('the suites', () => {
  it('every test belongs to the quick suite, the long suite or the search', () => {
    const suites = [batchesOf('quick'), batchesOf('long'), batchesOf('search')]
    for (const file of globSync('test/**/*.test.ts')) {
      const [quick, long, search] = suites.map((batches) =>
        batches
          .filter(({ files }) => files.includes(file))
          .map(({ options }) =>
            options.includes('--invert') ? 'untagged' : options.includes('--fgrep') ? 'tagged' : 'all'
          )
      )
      const tagged = readFileSync(file, 'utf8').includes('@long') ? ['tagged'] : []
      if (file.endsWith('.search.test.ts')) assert.deepEqual([quick, long, search], [[], [], ['all']], file)
      else
        assert.deepEqual([quick, long], file.endsWith('.long.test.ts') ? [[], ['all']] : [['untagged'], tagged], file)
    }
  })

  it('only the search draws new seeds', () => {
    const others = globSync('test/**/*.ts').filter(
      (file) => !file.endsWith('.search.test.ts') && file !== 'test/search-seeds.ts'
    )
    const drawing = others.filter((file) =>
      /^import .*search-seeds\.ts'$|freshSeed\(Date\.now/m.test(readFileSync(file, 'utf8'))
    )
    assert.deepEqual(drawing, [])
    assert.equal(fc.readConfigureGlobal().seed, Number(process.env['UPSTART_SEARCH_SEED'] ?? 1))
  })

  it('the longest files start first', () => {
    const files = batchesOf('long', {}).map((one) => one.files[0]!)
    const shortest = files.at(-1)!
    const other = files.at(-2)!
    const ordered = batchesOf('long', { [shortest]: 9_000, [other]: 8_000 }).map((one) => one.files[0])
    assert.deepEqual(ordered, [shortest, other, ...files.slice(0, -2)])
  })

  it('the long suite finishes its real fleets before it starts a simulation', () => {
    const phases = phasesOf('long', batchesOf('long')).map(({ batches }) => batches.flatMap(({ files }) => files))
    const phasesWith = (prefix: string) => phases.map((files) => files.some((file) => file.startsWith(prefix)))
    assert.deepEqual(phasesWith('test/sim/default-schedule'), [false, true])
    assert.deepEqual(phasesWith('test/node/daemon/'), [true, false])
    // This file starts its peers through other modules.
    assert.deepEqual(phasesWith('test/node/operator/health/suffering-clients'), [true, false])
  })
})

describe('the options of scripts/test', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-suites-'))
    mkdirSync(join(directory, 'test'))
  })
  afterEach(() => rmSync(directory, { recursive: true, force: true }))

  const write = (name: string, body: string) =>
    writeFileSync(join(directory, 'test', name), `describe('${name}', () => it('runs', () => { ${body} }))`)
  function run(args: string[], env = {}) {
    const runner = resolve('scripts/src/test-runner/main.ts')
    const options = { cwd: directory, env: { ...process.env, ...env }, encoding: 'utf8' } as const
    const { status, stdout, stderr } = spawnSync(process.execPath, [runner, directory, ...args], options)
    return { status, output: stdout + stderr, last: stdout.trimEnd().split('\n').at(-1) }
  }

  it('--failed repeats only the files that failed, with the same seed, until they pass @long', () => {
    assert.equal(run(['--failed']).status, 2)
    write('good.search.test.ts', '')
    write('bad.search.test.ts', `throw new Error('seed is ' + process.env.UPSTART_SEARCH_SEED)`)
    assert.equal(run(['--search'], { UPSTART_SEARCH_SEED: '77' }).last, '1 passed, 1 failed, 0 skipped')
    const again = run(['--failed'])
    assert.deepEqual([again.status, again.last], [1, '0 passed, 1 failed, 0 skipped'])
    assert.match(again.output, /seed is 77/)
    write('bad.search.test.ts', '')
    assert.equal(run(['--failed']).last, '1 passed, 0 failed, 0 skipped')
    assert.equal(run(['--failed']).status, 2)
  })

  it('--require-sandbox fails a run on a machine without bubblewrap @long', () => {
    write('good.test.ts', '')
    const withoutBubblewrap = { PATH: directory }
    assert.equal(run(['test/good.test.ts'], withoutBubblewrap).status, 0)
    const required = run(['--require-sandbox', 'test/good.test.ts'], withoutBubblewrap)
    assert.deepEqual([required.status, required.last], [1, '1 passed, 1 failed, 0 skipped'])
    assert.match(required.output, /confinement tests did not run/)
  })

  it('a failed run names a source that changed while it ran @long', () => {
    mkdirSync(join(directory, 'src'))
    write('bad.test.ts', `throw new Error('as it must')`)
    assert.doesNotMatch(run(['test/bad.test.ts']).output, /changed during this run/)
    write('bad.test.ts', `process.getBuiltinModule('fs').writeFileSync('src/a.ts', ''); throw new Error('as it must')`)
    assert.match(run(['test/bad.test.ts']).output, /src\/a\.ts changed during this run/)
  })

  it('a skipped confinement test means that the sandbox was not tested', async () => {
    const result = { ...emptyResult('test/node/host/sandbox.test.ts'), skipped: ['a title'] }
    assert.notEqual(await findUntestedSandbox([result]), undefined)
  })
})
