/** Tests the estimates and warnings that precede long runs. */
import assert from 'node:assert/strict'
import { checkResources, type Estimate, estimateRun } from '../../../sim/runs/estimate.ts'
import type { Task } from '../../../sim/runs/outcome.ts'
import { correctedByPilot } from '../../../sim/runs/pilot.ts'
import type { Scenario } from '../../../sim/scenario.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { expectedEndMs, presenceUntil } from '../../../sim/scenario-file/expected-duration.ts'
import { loadScenario } from '../../../sim/scenario-file/files.ts'
import { parseOverride, ScenarioText } from '../../../sim/scenario-file/yaml-parser.ts'

const GB = 1e9
const HOUR_MS = 3_600_000
const compiled = (yaml: string): Scenario =>
  compile(new ScenarioText('x.yaml', yaml).document(), { upgrades: {}, rehearsals: {} }, 1)
const estimated = (yaml: string): Estimate => estimateRun(compiled(yaml))

describe('sim/runs/estimate', () => {
  const hour =
    'lean: true\ngroups: { size: 0 }\nstart: formed\ncalls: { perSecond: 0 }\nlimits: { view: 20 }\nupgrades: [{ schedule: { gradual: { over: 1h } } }]'

  it('is within a factor of two of what the benchmark measured', () => {
    // These figures of `scripts/bench sim` are the peers, the CPU time without what the benchmark omits, and the resident memory.
    for (const [peers, seconds, bytes] of [
      [10_000, 6.5, 0.43 * GB],
      [100_000, 63, 2.9 * GB]
    ] as const) {
      const one = estimated(`peers: ${peers}\n${hour}`)
      assert.ok(one.seconds > seconds / 2 && one.seconds < seconds * 2, `${peers} peers: ${one.seconds} s`)
      assert.ok(one.bytes > bytes / 2 && one.bytes < bytes * 2, `${peers} peers: ${one.bytes} bytes`)
    }
  })

  it('the memory estimate for built-in scenarios with churn, groups and cohorts is within 50%', async () => {
    // These are the measured peaks of the process's memory, with lean peers.
    for (const [name, peers, bytes] of [
      ['global-1000000', 1000, 0.26 * GB],
      ['global-1000000', 10_000, 0.73 * GB],
      ['bad-version', 3000, 0.57 * GB],
      ['schedules', 3000, 0.44 * GB],
      ['late-joiners', 3000, 0.55 * GB],
      ['partition', 1000, 0.31 * GB],
      ['waves', 10_000, 3 * GB]
    ] as const) {
      const { document, enclosed } = await loadScenario(name, [parseOverride('--peers', 'peers', `${peers}`)])
      const estimate = estimateRun(compile({ ...document, lean: true }, enclosed, 1)).bytes
      assert.ok(Math.abs(estimate / bytes - 1) < 1 / 2, `${name}, ${peers} peers: ${estimate} bytes`)
    }
  })

  it('the memory estimate for peers that are not lean is within 50%', () => {
    for (const [fields, bytes] of [
      [hour.replace('lean: true', 'lean: false'), 0.79 * GB],
      ['groups: { size: 0 }\nstart: formed\nclasses: [Relay, Mailbox]', 3.5 * GB]
    ] as const) {
      const estimate = estimated(`peers: 10000\n${fields}`).bytes
      assert.ok(Math.abs(estimate / bytes - 1) < 1 / 2, `${fields}: ${estimate} bytes`)
    }
  })

  it('the time estimate for built-in scenarios with waves, large bundles and sessions is within a factor of 1.5', async () => {
    // These CPU times were measured while other programs were running. The formula was fitted to all but the last three.
    for (const [name, peers, seconds] of [
      ['global-1000000', 30_000, 73],
      ['bad-version', 20_000, 144],
      ['schedules', 20_000, 82],
      ['shops-at-night', 6000, 210],
      ['weekend', 400, 23],
      ['weekend', 5000, 589],
      ['part-time', 3000, 25],
      ['part-time', 50_000, 549],
      ['waves', 10_000, 583]
    ] as const) {
      const { document, enclosed } = await loadScenario(name, [parseOverride('--peers', 'peers', `${peers}`)])
      const estimate = estimateRun(compile(document, enclosed, 1)).seconds
      assert.ok(estimate > seconds / 1.5 && estimate < seconds * 1.5, `${name}, ${peers} peers: ${estimate} s`)
    }
  })

  it('the estimate includes the wait until a window opens', () => {
    const at = (cron: string) =>
      `peers: 12\nstart: formed\nupgrades: [{ schedule: { window: { cron: "${cron}", duration: 1h } } }]`
    const night = estimated(at('0 22 * * *'))
    const month = estimated(at('0 2 1 * *'))
    assert.ok(month.seconds > 20 * night.seconds, `${night.seconds} s, ${month.seconds} s`)
    assert.equal(checkResources([night], { jobs: 1, memoryBytes: 16 * GB }), undefined)
  })

  it('the estimate includes the wait until the last offline peer has come back', () => {
    const always = 'peers: 400\nstart: formed\nupgrades: [{ at: 1h, schedule: immediately }]'
    const seldom = `${always}\nonline: 20 minutes a day`
    // One of the 400 peers has just had its session, and has its next session late on the second day.
    const endHours = expectedEndMs(compiled(seldom)) / HOUR_MS
    assert.ok(endHours > 36 && endHours < 49, `${endHours}`)
    const { onMs, sessions, allSeenMs } = presenceUntil(compiled(seldom), 10 * 24 * HOUR_MS)
    assert.ok(Math.abs(onMs / HOUR_MS - 10 / 3) < 0.1 && Math.abs(sessions - 10) < 0.2, `${onMs} ${sessions}`)
    assert.ok(allSeenMs > 11 * 24 * HOUR_MS, `${allSeenMs}`)
    assert.deepEqual(presenceUntil(compiled(always), 5 * HOUR_MS), {
      onMs: 5 * HOUR_MS,
      sessions: 0,
      allSeenMs: 5 * HOUR_MS
    })
    // 400 peers that reconnect each day are more work than 400 that upgrade once.
    assert.ok(estimated(seldom).seconds > 2 * estimated(always).seconds)
  })

  it('each piece of a bundle counts', () => {
    const ofBundle = (size: string) =>
      estimated(`peers: 2000\nstart: formed\nupgrades: [{ bundle: ${size}, schedule: immediately }]`).seconds
    assert.ok(ofBundle('40MiB') > 3 * ofBundle('1MiB'), `${ofBundle('40MiB')} s, ${ofBundle('1MiB')} s`)
  })

  it('short runs get no warning, and long runs get their time, their memory and a sufficient size', () => {
    const means = { jobs: 1, memoryBytes: 16 * GB }
    assert.equal(checkResources([estimated('')], means), undefined)
    assert.equal(checkResources([], means), undefined)
    const long = estimated(`peers: 100000\n${hour}`)
    assert.match(
      checkResources([long], means)!,
      /^100,000 peers take about \d\d\ds and 2\.9 GB of memory\n {2}--peers 10000 is enough/
    )
    // Using a tenth fewer peers would not help.
    assert.doesNotMatch(checkResources([estimated(`peers: 11000\n${hour.replace('1h', '30d')}`)], means)!, /10000/)
    assert.match(
      checkResources([long, long], { ...means, jobs: 2 })!,
      /^2 runs of 100,000 peers take about \d\d\ds and 5\.7 GB/
    )
    assert.match(checkResources([estimated('peers: 2000\nstart: 1s')], means)!, /--set start=formed/)
  })

  it('a run that may lack memory gets a fix, and a run that cannot fit is refused', () => {
    const long = estimated(`peers: 100000\n${hour}`)
    assert.match(checkResources([long], { jobs: 1, memoryBytes: 2 * GB })!, /2\.0 GB.*lower --peers/)
    assert.throws(() => checkResources([long, long], { jobs: 2, memoryBytes: GB }), {
      name: 'Usage',
      message: /5\.7 GB.*1\.0 GB.*lower --jobs \(2\) or --peers$/
    })
  })

  it('a small pilot fleet corrects the estimates of all long runs by one factor', () => {
    const taskOf = (yaml: string): Task => {
      const document = new ScenarioText('x.yaml', yaml).document()
      return { variant: {}, seed: 1, commit: '', scenario: 'x', document, enclosed: { upgrades: {}, rehearsals: {} } }
    }
    const plain =
      'peers: 2000\ngroups: { size: 0 }\nlimits: { view: 20 }\nwrites: 0\nupgrades: [{ schedule: immediately }]\n'
    const [long, longer] = [100, 200].map((seconds): Estimate => ({ peers: 2000, seconds, startSeconds: 10, bytes: 1 }))
    const task = taskOf(plain)
    const corrected = correctedByPilot([task, task], [long!, longer!])
    assert.ok(corrected[0]!.seconds >= 100)
    assert.ok(Math.abs(corrected[1]!.seconds / corrected[0]!.seconds - 2) < 1e-9)
    const short = [{ ...long!, seconds: 1 }]
    assert.equal(correctedByPilot([task], short), short)
    // The small fleet has no peer 1999.
    const named = taskOf(`${plain}faults: [{ at: 1m, what: crash, nodes: [1999] }]`)
    assert.deepEqual(correctedByPilot([named], [long!]), [long])
  })
})
