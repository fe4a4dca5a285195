/** The simulator's command line, in this process. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { createArchive } from '../../../node/peer/bundles/archive.ts'
import { writeUpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import { commaSeparated, simulate } from '../../../sim/cli/command-line.ts'
import { RANDOM_INPUTS } from '../../../sim/runs/identity.ts'
import type { Outcome } from '../../../sim/runs/outcome.ts'
import { createProgressDisplay, formatProgress } from '../../../sim/runs/progress.ts'
import { assignedShard, parseShard, runsOfShard } from '../../../sim/runs/shards.ts'
import type { Summary } from '../../../sim/runs/statistics.ts'
import { immediately } from '../../../src/schedule/dsl.ts'
import { signEntry } from '../../../src/trust/signed-metadata.ts'
import { FAR, testManifest } from '../../src/upgrade/fleet.ts'

interface Said {
  code: number
  out: string
  error: string
  /** The lines of --json. */
  lines: any[]
}

async function say(args: string[], environment: NodeJS.ProcessEnv = {}): Promise<Said> {
  const said: Said = { code: 0, out: '', error: '', lines: [] }
  said.code = await simulate(args, {
    out: (text) => {
      said.out += text
    },
    error: (text) => {
      said.error += text
    },
    screen: process.stderr,
    environment
  })
  if (args.includes('--json'))
    said.lines = said.out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
  return said
}

/** Removes the fields of an outcome that depend on the speed of this machine, or on how the runs were split. */
const without = ({ wallMs, eventsPerSecond, rssMb, study, ...rest }: Outcome): object => rest

describe('sim/cli/command-line', () => {
  let folder: string
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'upstart-sim-'))
  })
  after(() => rm(folder, { recursive: true }))

  it('a run without an upgrade reports that version 1 was installed before the run', async () => {
    const { out } = await say(['--peers', '3', '--set', 'upgrades=[]'])
    assert.match(out, /3 peers; finished after .*; 3 upgraded before the run\n/)
  })

  it('--json prints the measurements of a run', async () => {
    const { code, lines } = await say(['--peers', '6', '--json', '--seed', '3', '--set', 'start=1s'])
    assert.equal(code, 0)
    const [one] = lines as [Outcome]
    assert.deepEqual([one.peers, one.seed, one.converged, one.violations], [6, 3, true, []])
    assert.match(one.trace, /^[0-9a-f]{16}$/)
    for (const reached of [one.informed, one.fetched, one.upgraded]) {
      assert.ok(reached.p50 > 0 && reached.p50 <= reached.p99 && reached.p99 <= reached.p9999)
      assert.ok(reached.p9999 <= reached.max && reached.rounds.p50 > 0)
    }
    assert.ok(one.informed.p50 <= one.fetched.p50 && one.fetched.p50 <= one.upgraded.p50)
    assert.ok(one.messages.perPeer > 10 && one.messages.bytesPerPeer > 1_000_000 / 2, 'a bundle of 1 MiB came to all')
    assert.ok(one.availability.calls > 100)
    assert.equal(one.availability.groupDownMax, 1)
    assert.ok(one.events > 0 && one.eventsPerSecond > 0 && one.rssMb > 0)
    assert.ok(!('census' in one), 'nobody has a reading so soon: what is not measured is not told')
  })

  it('M1: equal command lines give equal runs, also in a worker thread @long', async () => {
    const args = ['--peers', '4', '--json', '--seeds', '2', '--set', 'upgrades.0.at=5s']
    const here = await say(args)
    const there = await say([...args, '--jobs', '2'])
    const runs = ({ lines }: Said) => lines.slice(0, 2).map(without)
    assert.deepEqual(runs(here), runs(there))
    assert.equal(here.lines.length, 3)
    assert.notEqual(here.lines[0].trace, here.lines[1].trace)
  })

  it('merged shards equal the unsharded sweep', async () => {
    const args = [
      '--peers',
      '3',
      '--seeds',
      '2',
      '--sweep',
      'network.delay=1ms,40ms',
      '--set',
      'upgrades.0.at=5s',
      '--json'
    ]
    const whole = await say(args)
    const parts = [
      await say([...args, '--shard', '1/2']),
      await say(args, { JOB_COMPLETION_INDEX: '1', JOB_COMPLETIONS: '2' })
    ]
    const files = parts.map((_, index) => join(folder, `shard-${index}.jsonl`))
    await Promise.all(parts.map((part, index) => writeFile(files[index]!, part.out)))
    const { lines } = await say(['merge', ...files, '--json'])
    assert.deepEqual(lines.slice(0, 4).map(without), whole.lines.slice(0, 4).map(without))
    assert.deepEqual(lines[4], whole.lines[4])
    const { runs, summaries } = lines[4] as { runs: number; summaries: Summary[] }
    assert.equal(runs, 4)
    assert.deepEqual(
      summaries.map((one) => [one.variant, one.seeds]),
      [
        [{ 'network.delay': '1ms' }, [1, 2]],
        [{ 'network.delay': '40ms' }, [1, 2]]
      ]
    )
    const [near, far] = summaries.map((one) => one.measures['informed.p50']!.p50)
    assert.ok(near! < far!, 'news take longer over longer ways')
    await writeFile(files[0]!, JSON.stringify({ ...whole.lines[0], trace: 'f'.repeat(16) }))
    const clash = await say(['merge', files[0]!, files[1]!, join(folder, 'nonesuch')])
    assert.match(clash.error, /^upstart: Usage: .*nonesuch: /)
  })

  it('merge rejects contradictory runs, files without runs, and the runs of another release', async () => {
    const run = {
      scenario: 'x',
      variant: {},
      run: { number: 1, of: 1 },
      seed: 1,
      trace: 'a',
      inputs: RANDOM_INPUTS,
      study: { id: 's', args: [], shards: 1 }
    }
    const [a, b, c] = ['a', 'b', 'c'].map((name) => join(folder, name)) as [string, string, string]
    await writeFile(a, JSON.stringify(run))
    await writeFile(b, JSON.stringify({ ...run, trace: 'b' }))
    await writeFile(c, '{"runs":0}\n')
    assert.match((await say(['merge', a, b])).error, /Malformed: .*b: seed 1 /)
    assert.match((await say(['merge', c])).error, /Malformed: .*no runs/)
    await writeFile(c, 'null\n5\n')
    assert.match((await say(['merge', c])).error, /Malformed: .*no runs/)
    assert.match((await say(['merge', a])).error, /^upstart: Malformed: .*seed 1 .*"peers"/)
    await writeFile(c, 'no json\n')
    assert.match((await say(['merge', c])).error, /c: line 1: not JSON/)
    const { inputs, ...earlier } = run
    const previous = { ...run, inputs: { ...inputs, release: '0.11.0' } }
    for (const line of [earlier, previous, { outcome: previous, curves: {} }]) {
      await writeFile(c, JSON.stringify(line))
      assert.match((await say(['merge', c])).error, /Malformed: .*c: line 1: .*from upstart-peer 0\.(8|11)\.0/)
    }
  })

  it('merge restores the order of the variants, and reports missing runs', async () => {
    const args = ['--peers', '2', '--sweep', 'network.delay=1ms,2ms,3ms,4ms', '--set', 'upgrades.0.at=5s', '--json']
    const files = await Promise.all(
      [1, 2].map(async (shard) => {
        const file = join(folder, `part-${shard}.jsonl`)
        await writeFile(file, (await say([...args, '--shard', `${shard}/2`])).out)
        return file
      })
    )
    const order = ({ lines }: Said) => lines.slice(0, -1).map((one) => one.variant['network.delay'])
    assert.deepEqual(order(await say(['merge', ...files.toReversed(), '--json'])), ['1ms', '2ms', '3ms', '4ms'])
    assert.match((await say(['merge', files[1]!])).error, /\b2 runs .*missing/)
  })

  it('S47: a schedule with a label that no simulated peer has runs with a warning', async () => {
    const file = join(folder, 'label.yaml')
    const schedule = '{ canary: { where: { ring: erly }, soak: 1m } }'
    await writeFile(
      file,
      `peers: 4\nlabels: { ring: { early: 1, late: 3 } }\nduration: 30s\nupgrades: [{ at: 5s, schedule: ${schedule} }]\n`
    )
    const { error, lines } = await say([file, '--json', '--seed', '1'])
    assert.match(error, /ring=erly.*ring=early, ring=late.*"labels"/)
    assert.equal(lines.length, 1)
  })

  it("warns if a schedule's constraints omit the limit of the groups", async () => {
    const args = ['--peers', '3', '--json', '--set', 'groups.unavailable=1', '--schedule']
    const { error } = await say([...args, '{ when: immediately, constraints: [{ guard: { failedAbove: 0 } }] }'])
    assert.match(error, /all members .*"groups".* 1; add \{ rolling: \{ by: group, unavail/)
    assert.equal((await say([...args, 'immediately'])).error, '')
  })

  it('warns about a live fleet with several versions, and shows how to model it', async () => {
    const file = join(folder, 'fleet.json')
    const peer = (id: string, version: number) => ({ peer: id, group: null, labels: {}, objects: { Set: { version } } })
    await writeFile(file, JSON.stringify({ peers: [peer('a', 3), peer('b', 4), peer('c', 4)] }))
    const args = ['--set', `inventory=${file}`, '--json']
    const model = '{ byLabel: [version, { 4: immediately, 3: { after: { delay: 1h } } }] }'
    const { error } = await say(args)
    assert.ok(error.includes('versions 3, 4') && error.includes(model))
    const behind = await say([...args, '--schedule', model])
    assert.equal(behind.error, '')
    assert.ok(behind.lines[0].upgraded.p50 < 60_000 && behind.lines[0].upgraded.max > 3_600_000)
  })

  it('tables name a swept field by the last part of its path', async () => {
    const { out } = await say(['--peers', '3', '--sweep', 'network.delay=1ms,9ms', '--sweep', 'upgrades.last.at=5s'])
    assert.match(out, /\n +delay=1ms at=5s +delay=9ms at=5s\n/)
  })

  it('warns about a window in UTC if the peers are in another time zone @long', async () => {
    const args = ['--peers', '3', '--schedule', 'window: { cron: "0 12 * * *", duration: 4h }', '--json']
    assert.match(
      (await say([...args, '--set', 'timezone=Europe/Berlin'])).error,
      /the window "0 12 \* \* \*".*UTC.*timezone: Europe\/Berlin/
    )
    assert.equal((await say(args)).error, '')
  })

  it('warns about settings that have less effect than they seem to', async () => {
    const { error } = await say(['--peers', '2', '--set', 'limits.degree=16', '--set', 'topology=scale-free'])
    assert.match(error, /limits\.degreeMax.*\n.*start: 1s/)
  })

  it('says what it has made of a trace', async () => {
    const file = join(folder, 'outages.csv')
    await writeFile(file, 'host,down,up\n0,21s,25s\n1,21s,25s\n2,21s,25s')
    const fields = [`outages.file=${file}`, 'upgrades.last.bundle=256KiB', 'bandwidth.up=1Mbit/s', 'calls.perSecond=0']
    const { out } = await say(['--peers', '3', '--seeds', '2', '--details', ...fields.flatMap((one) => ['--set', one])])
    assert.match(out, /the injecting peer went down.*outages\.csv, which has 3 outages of 3 hosts/s)
    assert.doesNotMatch(out, /Successful calls/)
  })

  it('a fleet that does not divide into groups gets no warning', async () =>
    assert.equal((await say(['--peers', '7', '--json', '--schedule', 'immediately'])).error, ''))

  it('text from a scenario file cannot control the terminal or break the line', async () => {
    const file = join(folder, 'rude.yaml')
    await writeFile(file, 'peers: 2\nduration: "1\\e[31m\\n0s\\u202E"\n')
    const { code, error } = await say([file])
    assert.equal(code, 1)
    assert.equal(error.trimEnd().split('\n').length, 1)
    assert.doesNotMatch(error, /(?!\n)\p{Cc}|\u202e/u)
    assert.match(error, /Malformed: .*duration: "1.*0s.*" /)
  })

  it('a comparison of schedules fits on one screen, with its assumptions', async () => {
    const scenario = join(folder, 'two.yaml')
    await writeFile(
      scenario,
      'peers: 4\ngroups: { size: 2 }\nupgrades: [{ at: 5s }]\nschedules: { slow: { gradual: { over: 10m } } }\n'
    )
    const { out, code } = await say([scenario, '--compare', 'slow,immediately'])
    assert.equal(code, 0)
    const rows = out.split('\n').map((line) => line.trim().split(/\s{2,}/))
    assert.deepEqual(rows[1], ['schedule=slow', 'schedule=immediately'])
    assert.ok(rows.length <= 24, out)
    assert.equal(out.match(/assumed: bandwidth is unlimited/g)!.length, 1)
    const upgraded = rows.find(([name]) => name === 'Time until the last had upgraded')!
    assert.match(upgraded.slice(1).join(' '), /^\dm( \d+s)? \d[\d.]*m?s$/)
    assert.ok(!rows.some(([name]) => name === 'Unfinished'), 'what is 0 everywhere is left out')
  })

  it("the roll-out's traffic leaves out what is sent before and after it", async () => {
    const args = ['--peers', '4', '--json', '--set', 'start=1s', '--schedule', 'immediately']
    const [short, long] = (await say([...args, '--sweep', 'idle=0,3m'])).lines as [Outcome, Outcome]
    assert.deepEqual(short.rollout, long.rollout)
    assert.ok(long.messages.bytesPerPeer > short.messages.bytesPerPeer)
    // Three of the four peers download each of the two bundles.
    const bundles = [short.rollout!, short.messages].map(({ bytesPerPeer }) => bytesPerPeer / (0.75 * 2 ** 20))
    assert.deepEqual(bundles.map(Math.floor), [1, 2])
  })

  it('--details prints each run and every measure', async () => {
    const { out } = await say(['--peers', '2', '--seeds', '2', '--set', 'bandwidth.up=8Mbit/s', '--details'])
    assert.match(out, /^seed 1: .*\nseed 2: .*\nSimulated events .*the slowest link has 8 Mbit\/s/s)
  })

  it('variants that do not fit side by side get a row each', async () => {
    const { out } = await say(['--peers', '1', '--sweep', 'network.delay=1,2,3,4,5,6,7,8,9,10'])
    assert.equal(out.match(/^delay=\d+ +finished /gm)!.length, 10)
    assert.match(out, /bandwidth is unlimited/)
    assert.doesNotMatch(out, /one-way delay/)
  })

  it('tables show the census only where the schedule reads it, and the JSON always has it @long', async () => {
    const args = ['--peers', '30', '--groups', '0', '--set', 'limits.view=16', '--compare', 'immediately,default']
    assert.match((await say([...args, '--details'])).out, /\nError of the census\D+ - +[\d.]+%\n/)
    const { lines } = await say([...args, '--json'])
    assert.equal(typeof lines[0].census.rmsError, 'number')
    assert.ok('census.rmsError' in lines[2].summaries[0].measures)
  })

  it('an upgrade file supplies the classes, schedules and bundle, and a rehearsal supplies the times', async () => {
    const upgrade = join(folder, 'v2.upgrade')
    const bundle = await createArchive(new Map([['int-set.js', new Uint8Array(700_000)]]))
    const pieces = Array.from({ length: 3 }, () => 'a'.repeat(64))
    const table = { length: bundle.length, sha256: hash('sha256', bundle), pieceLength: 262_144, pieces }
    const [first] = testManifest('c'.repeat(64)).classes
    const manifest = testManifest('c'.repeat(64), {
      version: 2,
      bundle: table,
      classes: [
        {
          ...first!,
          from: 'Set',
          to: 'ColorSet',
          transform: 'transform.js',
          schedule: { when: immediately(), constraints: [] }
        }
      ]
    })
    async function* chunks() {
      yield bundle
    }
    await writeUpgradeFile(upgrade, signEntry(manifest, FAR, []), chunks(), bundle.length)
    const rehearsal = join(folder, 'rehearsal.json')
    await writeFile(rehearsal, JSON.stringify({ ok: true, objects: [{ transformMs: 40_000, startMs: 2000 }] }))
    const args = ['--peers', '3', '--upgrade', upgrade, '--json', '--set', 'upgrades.last.at=5s']
    const plain = await say(args)
    const slow = await say([...args, '--rehearsal', rehearsal])
    assert.ok(plain.lines[0].messages.bytesPerPeer > (2 / 3) * bundle.length, 'two of three receive it from another')
    assert.ok(slow.lines[0].upgraded.p50 > plain.lines[0].upgraded.p50 + 30_000, slow.out)
    await writeFile(rehearsal, JSON.stringify({ ok: false, objects: [{ transformMs: 1, startMs: 1 }] }))
    const { error } = (await say([...args, '--rehearsal', rehearsal])).lines[0]
    assert.equal(error.name, 'Malformed')
    assert.match(error.message, /^--rehearsal: upgrades\.0\.transform: .*rehearsal failed/)
    assert.match(
      (await say(['--upgrade', rehearsal])).error,
      /Malformed: --upgrade .*upgrades\.0\.file: .*upstart pack/
    )
  })

  const mistakes: [string[], RegExp][] = [
    [['--peers', '0'], /Usage: .*--peers.*at least 1; see "upstart sim --help"/],
    [['nonesuch'], /Usage: .*"nonesuch"; .*bad-version, /],
    [['shops-at-nigth'], /Usage: .*"shops-at-nigth".* shops-at-night\?/],
    [['sim/scenarios/seldom-online.csv'], /Usage: .*online\.csv .*--set inventory=sim/],
    [['v2.upgrade'], /Usage: v2\.upgrade .*--upgrade v2\.upgrade/],
    [['--set', 'peers=none.csv'], /--set peers=none\.csv: inventory: .*none\.csv: /],
    [['--set', 'grops.size=3'], /Malformed: --set grops\.size=3: grops: .* groups\?/],
    [['./nonesuch.yaml'], /Usage: \.\/nonesuch\.yaml: there is no such file/],
    [['--sweep', 'bundle=1MB,2MB'], /use upgrades\.last\.bundle/],
    [['--shard', '3/2'], /Usage: --shard 3\/2: .*I\/N/],
    [['--faults', '--set', 'peers=3'], /Usage: --faults .*--set/],
    [['--set', 'upgrades.bundle=3MiB'], /Usage: --set upgrades\.bundle=3MiB: .*upgrades\.last/],
    [['--out', '/dev/null/x'], /Usage: --out \/dev\/null\/x: .*is a file/],
    [['--duration', '0s'], /Malformed: --duration 0s: duration: .*\b1s\b/],
    [['--set', 'price=x'], /Malformed: --set price=x: price: .*gigabyte/],
    [['--set', 'calls={overDay: {"25:00": 1}}'], /calls\.overDay\.25:00: .*\{ "08:00": 0\.5/],
    [['--set', 'calls.version=7'], /calls\.version: .*1 to 2/],
    [['merge', 'sim/scenarios'], /Malformed: there are no runs in sim\/scenarios/],
    [['--resume', '/dev/null/x'], /\/dev\/null\/x.*is a file.*--resume/],
    [['--compare', 'nonesuch'], /Malformed: --compare nonesuch: .*gradual/],
    [['--sweep', 'network'], /Usage: .*expected field=value/],
    [['--sweep', 'network.loss=1,2'], /Malformed: --sweep network\.loss=2: network\.loss: .*100%/]
  ]
  for (const [args, expected] of mistakes) {
    it(`${args.join(' ')} is rejected in one line with a fix`, async () => {
      const { code, out, error } = await say(args)
      assert.notEqual(code, 0)
      assert.match(error, expected)
      assert.equal(error.trim().split('\n').length, 1)
      assert.equal(out, '')
    })
  }

  it('an unexpected error is also reported in one line, with its source location', async () => {
    const said: string[] = []
    const out = () => {
      throw new TypeError('broken\nin two lines')
    }
    const error = (text: string) => void said.push(text)
    assert.equal(await simulate(['scenarios'], { out, error, screen: process.stderr, environment: {} }), 1)
    assert.match(
      said.join(''),
      /^upstart: TypeError: broken in two lines \(at command-line\.test\.[jt]s:\d+\); .*\bbug\b.*\n$/
    )
  })

  it('a shard is selected by a flag, by Kubernetes or by Slurm, and each run belongs to exactly one shard', () => {
    assert.deepEqual(parseShard('2/8'), { index: 1, count: 8 })
    assert.deepEqual(
      assignedShard({ SLURM_ARRAY_TASK_ID: '3', SLURM_ARRAY_TASK_MIN: '1', SLURM_ARRAY_TASK_COUNT: '4' }),
      {
        index: 2,
        count: 4
      }
    )
    const all = [...Array(10).keys()]
    assert.deepEqual([0, 1, 2].flatMap((index) => runsOfShard(all, { index, count: 3 })).sort(), all)
  })

  it('a comma within brackets belongs to a value', () => {
    assert.deepEqual(commaSeparated('a, {b: [1,2], c: 3},d'), ['a', '{b: [1,2], c: 3}', 'd'])
  })

  it('the progress bar does not hide the cursor, because that would delay Ctrl-C until the run ends', () => {
    const { stderr } = process
    const before = stderr.isTTY
    const write = stderr.write
    const written: string[] = []
    Object.assign(stderr, { isTTY: true, write: (text: string) => written.push(text) > 0 })
    try {
      const screen = { isTTY: true, columns: 100, rows: 30, write: () => true } as unknown as NodeJS.WriteStream
      const display = createProgressDisplay(screen, 1)
      display.progress(0, { atMs: 1, endMs: 2, tookMs: 1, events: 1, upgraded: 0, peers: 1, versions: {} })
      display.done()
    } finally {
      Object.assign(stderr, { isTTY: before, write })
    }
    assert.deepEqual(written, [])
  })

  it('a closed output pipe is not a failure @long', async () => {
    const main = fileURLToPath(new URL('../../../sim/cli/main.ts', import.meta.url))
    const args = [...process.execArgv, main, '--peers', '3', '--seeds', '3', '--json']
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] })
    let error = ''
    child.stderr.on('data', (text) => {
      error += text
    })
    child.stdout.destroy()
    const [code] = await once(child, 'exit')
    assert.deepEqual([code, error], [0, ''])
  })

  it('the progress bar shows the simulated time, the speed, the remaining time and the peers on each version', () => {
    const standing = { atMs: 12_340, endMs: 24_680, tookMs: 5_000, events: 50_000, upgraded: 50, peers: 100 }
    const versions = { 1: 50, 2: 50 }
    const begin = `${'█'.repeat(12)}${'░'.repeat(12)} 12.3 s simulated · 50,000 events/s`
    assert.equal(formatProgress({ ...standing, versions }, 50_000), `${begin} · v1: 50  v2: 50`)
    const long = formatProgress({ ...standing, versions, tookMs: 1_500_000 }, 50_000)
    assert.equal(long, `${begin} · about 25m left · v1: 50  v2: 50`)
  })
})
