/** Tests which files each suite runs, in which order, and what `scripts/test` does with its own options. */
import assert from 'node:assert/strict'
import { globSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as fc from 'fast-check'
import { batchesOf } from '../../../../scripts/src/test-runner/batches.ts'
import { RECORDS } from '../../../../scripts/src/test-runner/durations.ts'
import { phasesOf } from '../../../../scripts/src/test-runner/phases.ts'
import { emptyResult } from '../../../../scripts/src/test-runner/reporter.ts'
import { CONFINEMENT_TESTS, findUntestedSandbox } from '../../../../scripts/src/test-runner/required-sandbox.ts'
import {
  COMPUTING,
  COSTLY,
  filesOf,
  secondsOf,
  type TestFile,
  TIMED
} from '../../../../scripts/src/test-runner/suites.ts'
import { ScratchCheckout } from './scratch-checkout.ts'

const pathsOf = (files: readonly TestFile[]): string[] => files.map(({ path }) => path).sort()

describe('the quick suite without --all', () => {
  let usual: string[]
  let all: string[]
  before(() => {
    usual = pathsOf(filesOf('quick'))
    all = pathsOf(filesOf('quick', { all: true }))
  })

  it('leaves out exactly the files in costly-files.txt, which continuous integration runs too', () => {
    assert.deepEqual([...usual, ...COSTLY].sort(), all)
    assert.match(readFileSync('.ci/run', 'utf8'), /^scripts\/test --all /m)
  })

  it('runs a file in every folder that has quick tests', () => {
    assert.deepEqual(new Set(usual.map(dirname)), new Set(all.map(dirname)))
  })

  it('upgrades real peers, and runs the simulator', () => {
    for (const file of ['test/node/peer/daemon/roll-out.test.ts', 'test/sim/fleet/simulator.test.ts'])
      assert.ok(usual.includes(file), file)
  })
})

describe('the suites', () => {
  it('every test belongs to the quick suite, the long suite or the search', () => {
    const suites = (['quick', 'long', 'search'] as const).map((suite) =>
      batchesOf(suite, filesOf(suite, { all: true }))
    )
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
    // The last file is the program behind `scripts/swarm`, which belongs to no suite.
    const searching = ['test/search-seeds.ts', 'test/rigs/swarm/main.ts']
    const others = globSync('test/**/*.ts').filter(
      (file) => !file.endsWith('.search.test.ts') && !searching.includes(file)
    )
    const drawing = others.filter((file) =>
      /^import .*search-seeds\.ts'$|freshSeed\(Date\.now/m.test(readFileSync(file, 'utf8'))
    )
    assert.deepEqual(drawing, [])
    assert.equal(fc.readConfigureGlobal().seed, Number(process.env['UPSTART_SEARCH_SEED'] ?? 1))
  })

  it('the longest files start first', () => {
    const files = batchesOf('long', filesOf('long', {}, {})).map((one) => one.files[0]!)
    const shortest = files.at(-1)!
    const other = files.at(-2)!
    const ordered = batchesOf('long', filesOf('long', {}, { [shortest]: 9_000, [other]: 8_000 })).map(
      (one) => one.files[0]
    )
    assert.deepEqual(ordered, [shortest, other, ...files.slice(0, -2)])
  })

  it('the shards contain each file once, and take about equally long', () => {
    const whole = filesOf('long')
    const shards = [1, 2, 3].map((number) => filesOf('long', { shard: { number, count: 3 } }))
    assert.deepEqual(pathsOf(shards.flat()), pathsOf(whole))
    for (const shard of shards) assert.ok(secondsOf(shard) < 0.35 * secondsOf(whole))
  })

  it('the long suite finishes its real fleets before it starts a simulation', () => {
    const phases = phasesOf('long', batchesOf('long', filesOf('long'))).map(({ batches }) =>
      batches.flatMap(({ files }) => files)
    )
    const phasesWith = (prefix: string) => phases.map((files) => files.some((file) => file.startsWith(prefix)))
    assert.deepEqual(phasesWith('test/sim/default-schedule'), [false, true])
    assert.deepEqual(phasesWith('test/node/peer/daemon/'), [true, false])
    assert.deepEqual(phasesWith('test/rigs/chaos/'), [true, false])
    // This file starts its peers through other modules.
    assert.deepEqual(phasesWith('test/node/peer/status/health/suffering-clients'), [true, false])
  })
})

describe('the paths that the runner lists', () => {
  const files = globSync('test/**/*.test.ts')

  it('each prefix and each named file matches a test file', () => {
    const prefixes = [...TIMED, ...COMPUTING, CONFINEMENT_TESTS]
    assert.deepEqual(
      prefixes.filter((prefix) => !files.some((file) => file.startsWith(prefix))),
      []
    )
  })

  it('each recorded time belongs to a test file', () => {
    for (const record of Object.values(RECORDS)) {
      const recorded = Object.values<object>(JSON.parse(readFileSync(record, 'utf8'))).flatMap(Object.keys)
      assert.deepEqual(
        recorded.filter((path) => !files.includes(path)),
        [],
        `rename or remove these files in ${record}`
      )
    }
  })
})

describe('the options of scripts/test', () => {
  const checkout = new ScratchCheckout()

  it('--failed repeats only the files that failed, with the same seed, until they pass @long', () => {
    assert.equal(checkout.run(['--failed']).status, 2)
    checkout.writeTest('good.search.test.ts')
    checkout.writeTest('bad.search.test.ts', `throw new Error('seed is ' + process.env.UPSTART_SEARCH_SEED)`)
    assert.equal(checkout.run(['--search'], { UPSTART_SEARCH_SEED: '77' }).last, '1 passed, 1 failed, 0 skipped')
    const again = checkout.run(['--failed'])
    assert.deepEqual([again.status, again.last], [1, '0 passed, 1 failed, 0 skipped'])
    assert.match(again.output, /seed is 77/)
    checkout.writeTest('bad.search.test.ts')
    assert.equal(checkout.run(['--failed']).last, '1 passed, 0 failed, 0 skipped')
    assert.equal(checkout.run(['--failed']).status, 2)
  })

  it('a new file runs by default, and a costly file runs with --all and then with --failed @long', () => {
    const costly = COSTLY[0]!.slice('test/'.length)
    checkout.writeTest('new.test.ts')
    checkout.writeTest(costly, `throw new Error('as it must')`)
    assert.deepEqual(checkout.run(['--shard', '1/1', 'test']).files, ['new.test.ts'])
    assert.equal(checkout.run(['--all', '--shard', '1/1', 'test']).last, '1 passed, 1 failed, 0 skipped')
    assert.deepEqual(checkout.run(['--failed']).files, [costly])
  })

  it('--shard divides the files under the given paths, and refuses what it cannot run @long', () => {
    for (const name of ['in/a', 'in/b', 'inner/c']) checkout.writeTest(`${name}.long.test.ts`)
    assert.deepEqual(checkout.run(['--long', '--shard', '1/2', 'test/in']).files, ['in/a.long.test.ts'])
    assert.deepEqual(checkout.run(['--long', '--shard=2/2', 'test/in/']).files, ['in/b.long.test.ts'])
    for (const rest of [[], ['0/2'], ['3/2'], ['1/2', 'test/none'], ['1/2', '--resume'], ['1/2', '--failed']])
      assert.equal(checkout.run(['--shard', ...rest]).status, 2, rest.join(' '))
  })

  it('a suite shows its progress, and one line for each missing program @long', () => {
    const hook = `before(function () {
      this.skip() // lacks: perl, which can fork
    })`
    checkout.write('test/a.test.ts', `describe('a', () => { ${hook}; it('1', () => {}); it('2', () => {}) })`)
    checkout.writeTest('b.test.ts', 'await 0; this.skip() // lacks: fish')
    checkout.writeTest('c.test.ts', 'this.skip() // lacks: perl')
    checkout.writeTest('d.test.ts')
    const { output } = checkout.run(['--shard', '1/1', 'test'])
    assert.match(output, /\[ +1\/4 +25%\].*\[ +4\/4 100%\]/s)
    assert.deepEqual(output.trimEnd().split('\n').slice(-3), [
      'Skipped 3 tests in 2 files because this machine lacks perl.',
      'Skipped 1 test in test/b.test.ts because this machine lacks fish.',
      '1 passed, 0 failed, 4 skipped'
    ])
  })

  it('--require-sandbox fails a run on a machine without bubblewrap @long', () => {
    checkout.writeTest('good.test.ts')
    const withoutBubblewrap = { PATH: checkout.directory }
    assert.equal(checkout.run(['test/good.test.ts'], withoutBubblewrap).status, 0)
    const required = checkout.run(['--require-sandbox', 'test/good.test.ts'], withoutBubblewrap)
    assert.deepEqual([required.status, required.last], [1, '1 passed, 1 failed, 0 skipped'])
    assert.match(required.output, /confinement tests did not run/)
  })

  it('a failed run names a source that changed while it ran @long', () => {
    mkdirSync(join(checkout.directory, 'src'))
    checkout.writeTest('bad.test.ts', `throw new Error('as it must')`)
    assert.doesNotMatch(checkout.run(['test/bad.test.ts']).output, /changed during this run/)
    checkout.writeTest('bad.test.ts', `fs.writeFileSync('src/a.ts', ''); throw new Error('as it must')`)
    assert.match(checkout.run(['test/bad.test.ts']).output, /src\/a\.ts changed during this run/)
  })

  it('a skipped confinement test means that the sandbox was not tested', async () => {
    const result = { ...emptyResult(CONFINEMENT_TESTS), skipped: [{ title: 'a title' }] }
    assert.notEqual(await findUntestedSandbox([result]), undefined)
  })
})
