/** Tests when a run is abandoned, and what it reports. */
import assert from 'node:assert/strict'
import { patienceMs } from '../../../sim/fleet/patience.ts'
import { type Outcome, perform } from '../../../sim/runs/outcome.ts'
import { formatSummary } from '../../../sim/runs/terminal.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { loadScenario } from '../../../sim/scenario-file/files.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR
const SMALL = {
  peers: 3,
  start: 'formed',
  writes: 0.01,
  'calls.perSecond': 0.1,
  'upgrades.0.at': '1m',
  'upgrades.0.schedule': 'immediately'
}

async function read(fields: Record<string, unknown>) {
  const written = Object.entries({ ...SMALL, ...fields })
  return loadScenario(
    undefined,
    written.map(([path, value]) => ({ option: path, path, value }))
  )
}
async function play(fields: Record<string, unknown>): Promise<Outcome> {
  const { document, enclosed } = await read(fields)
  return perform({ variant: {}, seed: 1, commit: '', scenario: 'x', document, enclosed }).outcome
}

describe('sim/fleet/patience', () => {
  it('a run waits for three members that migrate in turn for half an hour each', async () => {
    const { converged, upgraded, endedAtMs } = await play({ 'upgrades.0.transform': '30m' })
    assert.deepEqual([converged, upgraded.peers], [true, 3])
    assert.ok(endedAtMs > 91 * MINUTE && endedAtMs < 92 * MINUTE, `${endedAtMs}`)
  })

  it('a run that reaches its time limit reports the time since the last progress, and the flag that extends it', async () => {
    const outcome = await play({ 'upgrades.0.transform': '30m', duration: '40m' })
    assert.deepEqual([outcome.converged, outcome.gaveUp?.because, outcome.stuck.peers], [false, 'duration', 2])
    const [line, ...more] = formatSummary(outcome).split('\n')
    assert.match(line!, /ABANDONED after 40m; 1 upgraded/)
    assert.match(
      more.join('\n'),
      /\n {2}abandoned with 2 of 3 peers unfinished: the time limit of 40m was reached [89]m(?: \d+s)? after any peer last made progress; use --duration 80m to allow more time\n/
    )
    assert.doesNotMatch(more.join('\n'), /VIOLATION|STUCK/)
  })

  it('a run in which a peer waits for a low load eventually ends as waiting, with the load as the reason', async () => {
    const schedule = { quiet: { loadBelow: 5, for: '1m' } }
    const calls = { perSecond: 30, overDay: { '08:00': 1 } }
    const fields = { 'upgrades.0.schedule': schedule, 'calls.perSecond': undefined, calls }
    const busy = await play(fields)
    assert.deepEqual([busy.outcome, busy.waits?.peers, busy.violations], ['waiting', 3, []])
    assert.match(busy.waits!.why, /\b5 calls/)
    assert.ok(busy.endedAtMs > 2 * HOUR && busy.endedAtMs < 3 * HOUR, `${busy.endedAtMs}`)
    // Each peer gets 10 calls per second at 08:00, and 4 from 08:36 on.
    const later = await play({ ...fields, calls: { perSecond: 30, overDay: { '08:00': 1, '09:00': 0 } } })
    assert.equal(later.converged, true)
    assert.ok(later.endedAtMs > 31 * MINUTE && later.endedAtMs < 40 * MINUTE, `${later.endedAtMs}`)
  })

  it('the time until a run is abandoned follows from the longest wait in the scenario', async () => {
    const of = async (fields: Record<string, unknown>) => {
      const { document, enclosed } = await read(fields)
      return patienceMs(compile(document, enclosed, 1))
    }
    const usual = await of({})
    assert.ok(usual >= 2 * HOUR && usual < 2 * HOUR + MINUTE, `${usual}`)
    const more = async (schedule: unknown) => (await of({ 'upgrades.0.schedule': schedule })) - usual
    assert.equal(await more({ gradual: { over: '3d' } }), 3 * DAY)
    assert.equal(await more({ waves: [[0.1, 0.5, 1], { every: '6h' }] }), 18 * HOUR)
    // The load may be low only once a day, and machines may be online on only one day a week.
    const evening = { perSecond: 30, overDay: { '08:00': 1, '20:00': 0 } }
    const quiet = { quiet: { loadBelow: 5, for: '1m' } }
    const hours = (await of({ 'upgrades.0.schedule': quiet, 'calls.perSecond': undefined, calls: evening })) / HOUR
    assert.ok(hours > 26 && hours < 27, `${hours}`)
    const days = (await of({ online: { from: '08:00', to: '18:00', days: 'sat' } })) / DAY
    assert.ok(days > 8 && days < 9, `${days}`)
    // From the end of one window on a Monday to the next one.
    assert.equal(await more({ window: { cron: '0 2 * * 1', duration: '1h' } }), 7 * DAY - HOUR)
  })
})
