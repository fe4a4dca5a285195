/** A user's scheduling function in `upstart sim`: named directly or packed, and going, waiting or failing. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buildModules } from '../../../node/authoring/pack/modules/build.ts'
import { findProgram } from '../../../node/base/os/processes.ts'
import { createArchive } from '../../../node/peer/bundles/archive.ts'
import { writeUpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import { simulate } from '../../../sim/cli/command-line.ts'
import type { Outcome } from '../../../sim/runs/outcome.ts'
import { createProgressLog, PILOT } from '../../../sim/runs/progress.ts'
import { formatSummary } from '../../../sim/runs/terminal.ts'
import { signEntry } from '../../../src/trust/signed-metadata.ts'
import { FAR, testManifest } from '../../src/upgrade/fleet.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const SMALL = ['--peers', '3', '--groups', '0', '--set', 'writes=0', '--set', 'calls.perSecond=0']

async function say(...args: string[]): Promise<{ code: number; text: string }> {
  let text = ''
  const out = (more: string) => {
    text += more
  }
  return { code: await simulate(args, { out, error: out, screen: process.stderr, environment: {} }), text }
}

describe('custom schedules in upstart sim', function () {
  this.timeout(60_000)
  let folder: string
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'upstart-sim-'))
    await writeFile(join(folder, 'plan.yaml'), 'description: a scenario next to the function\n')
  })
  after(() => rm(folder, { recursive: true }))

  async function play(source: string, schedule = 'custom: ./mine.ts', ...more: string[]) {
    await writeFile(join(folder, 'mine.ts'), source)
    const { code, text } = await say(join(folder, 'plan.yaml'), ...SMALL, '--schedule', schedule, '--json', ...more)
    return { code, ...(JSON.parse(text) as Outcome & { error?: { name: string; message: string } }) }
  }

  /** Packs an upgrade whose schedule is a module in its bundle. */
  async function pack(name: string, source: string): Promise<string> {
    await writeFile(join(folder, 'mine.ts'), source)
    const bundle = await createArchive(await buildModules(folder, ['./mine.ts']))
    await rm(join(folder, 'mine.ts'))
    const sha256 = createHash('sha256').update(bundle).digest('hex')
    const [first] = testManifest('c'.repeat(64)).classes
    const schedule = { when: { kind: 'custom' as const, module: 'mine.js' }, constraints: [] }
    const manifest = testManifest('c'.repeat(64), {
      version: 2,
      bundle: { length: bundle.length, sha256, pieceLength: 262_144, pieces: [sha256] },
      classes: [{ ...first!, from: 'Set', to: 'ColorSet', transform: 'transform.js', schedule }]
    })
    const path = join(folder, `${name}.upgrade`)
    await writeUpgradeFile(path, signEntry(manifest, FAR, []), [bundle], bundle.length)
    return path
  }

  it('--upgrade and --compare run the code in the bundle of each file', async () => {
    const go = await pack(
      'go',
      `import { createHash } from 'node:crypto'
      export default async ({ self }) => ({ go: createHash('sha256').update(await self.peer).digest().length === 32 })`
    )
    const wait = await pack('wait', "export default () => ({ wait: 'for Godot' })")
    const packed = await say(...SMALL, '--upgrade', go)
    assert.match(packed.text, /3 peers; finished after .*; 3 upgraded/)
    const { code, text } = await say(...SMALL, '--compare', `${go},${wait}`)
    assert.match(text, /schedule=wait seed 1: 3 peers; WAITING.*\nResult +finished +waiting\n/s)
    assert.deepEqual([packed.code, code], [0, 1])
  })

  for (const [where, hidesBubblewrap] of [
    ['on this machine', false],
    ['without bubblewrap', true]
  ] as const)
    it(`packed code can neither read nor write the user's files ${where}`, async () => {
      const diary = join(folder, 'diary')
      await writeFile(diary, 'mine')
      const path = await pack(
        'curious',
        `import { readFileSync, writeFileSync } from 'node:fs'
        const attempt = (action) => { try { return action() } catch { return 'denied' } }
        attempt(() => writeFileSync('${diary}', 'overwritten ${where}'))
        export default () => ({ wait: 'diary: ' + attempt(() => readFileSync('${diary}', 'utf8')) })`
      )
      const { PATH } = process.env
      if (hidesBubblewrap) {
        await symlink(findProgram('mkfifo')!, join(folder, 'mkfifo'))
        process.env['PATH'] = folder
      }
      const { text } = await say(...SMALL, '--upgrade', path).finally(() => Object.assign(process.env, { PATH }))
      assert.match(text, /diary: denied/)
      assert.equal(await readFile(diary, 'utf8'), 'mine')
    })

  it('the code of a damaged bundle does not run', async () => {
    const path = await pack('damaged', "export default () => ({ wait: 'for Godot' })")
    const bytes = await readFile(path)
    bytes.write('Gadot', bytes.indexOf('Godot'))
    await writeFile(path, bytes)
    assert.match((await say('--upgrade', path)).text, /Malformed: .*its bundle does not match its entry/)
    await writeFile(path, bytes.subarray(0, bytes.indexOf('Gadot')))
    assert.match((await say('--upgrade', path)).text, /Malformed: .*its bundle cannot be read/)
  })

  it('M18: a function that only waits ends the run as waiting, with its reason, even if it polls', async () => {
    const run = await play("export default () => ({ wait: 'for Godot', inMs: 60_000 })")
    assert.deepEqual([run.code, run.outcome, run.violations, run.stuck.peers], [1, 'waiting', [], 0])
    assert.deepEqual(run.waiting, { './mine.ts says: for Godot': 3 })
    assert.deepEqual([run.waits?.peers, run.waits?.mayEnd], [3, false])
    assert.ok(run.endedAtMs < 15 * MINUTE, `${run.endedAtMs}`)
    assert.match(formatSummary(run), /waiting: 3 of 3 peers wait for their schedule: \.\/mine\.ts says: for Godot\n/)
    assert.doesNotMatch(formatSummary(run), /VIOLATION|STUCK/)
  })

  it('M18: peers that wait for a waiting canary are waiting too', async () => {
    const schedule = 'all: [{ canary: { fraction: 0.1, soak: 1m } }, { custom: ./mine.ts }]'
    const run = await play("export default () => ({ wait: 'for Godot' })", schedule)
    assert.deepEqual([run.code, run.outcome, run.waits?.peers], [1, 'waiting', 3])
    assert.match(run.waits!.why, /for Godot/)
  })

  it('a function that polls the clock keeps the run going, up to the time limit', async () => {
    // The run starts at 08:00.
    const source = `export default ({ now }) =>
      new Date(now).getUTCHours() === 12 ? { go: true } : { wait: 'until noon', inMs: 600_000 }`
    const whole = await play(source)
    assert.deepEqual([whole.outcome, Math.round(whole.upgraded.max / HOUR)], ['finished', 4])
    const cut = await play(source, undefined, '--duration', '30m')
    assert.deepEqual([cut.code, cut.outcome, cut.waits?.mayEnd, cut.violations], [1, 'waiting', true, []])
    assert.match(formatSummary(cut), /the wait may still end; use --duration \w+ /)
  })

  it('a deadline outlasts a function that only waits', async () => {
    const run = await play(
      "export default () => ({ wait: 'for Godot' })",
      'deadline: [{ custom: ./mine.ts }, { after: 1h }]'
    )
    assert.deepEqual([run.outcome, Math.round(run.upgraded.max / MINUTE)], ['finished', 60])
  })

  for (const [source, reason] of [
    ["() => { throw new Error('no idea') }", /failed: no idea/],
    ["async () => { throw new Error('no idea') }", /failed: no idea/],
    ['() => new Promise(() => {})', /failed: it awaits a timer or I\/O/],
    ['() => process.exit()', /failed: it has ended its process/],
    ['() => true', /failed: the function must return/]
  ] as const)
    it(`the function ${source} fails the run with its error`, async () => {
      const run = await play(`export default ${source}`)
      assert.deepEqual([run.code, run.outcome, run.waits?.hasFailed, run.violations], [1, 'waiting', true, []])
      assert.match(run.waits!.why, reason)
    })

  it('a module without a function is refused before the run', async () => {
    const { error } = await play('export default { go: true }')
    assert.equal(error?.name, 'Malformed')
    assert.match(error.message, /mine\.ts: the default export of the module is not a function/)
  })

  it('the help shows how to name a function', async () => {
    assert.match((await say('--help')).text, /"custom:\s+\.\/mine\.ts"/)
  })

  it('progress in a file is a line every ten seconds, and a short run writes none', () => {
    const lines: string[] = []
    let now = 0
    const log = createProgressLog(
      (line) => lines.push(line),
      2,
      () => now
    )
    const forming = { atMs: 0, endMs: 0, tookMs: 0, events: 0, upgraded: 0, peers: 10_000, versions: {} }
    const running = { ...forming, atMs: 90_000, events: 1, upgraded: 2000, reasons: { rare: 1, 'for Godot': 7999 } }
    for (now = 0; now < 10_000; now += 1000) log.progress(PILOT, { ...forming, peers: 500 })
    for (; now < 20_000; now += 1000) log.progress(0, running)
    now = 25_000
    log.ended(0)
    assert.deepEqual(lines, [
      'upstart: after 5s: pilot run for the time estimate: starting 500 peers\n',
      'upstart: after 15s: run 1 of 2: 1m 30s simulated · 2,000 of 10,000 peers upgraded · 7,999 waiting: for Godot\n',
      'upstart: after 25s: 1 of 2 runs have finished\n'
    ])
  })
})
