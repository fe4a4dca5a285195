/** Compares the measured downtime of services and peers with calculated values. */
import assert from 'node:assert/strict'
import { Downtime } from '../../../sim/fleet/downtime.ts'
import { perform } from '../../../sim/runs/outcome.ts'
import { formatSummary } from '../../../sim/runs/terminal.ts'
import { loadScenario } from '../../../sim/scenario-file/files.ts'

const MINUTE = 60_000
const OBJECT = 'Thingv1'

/** All peers serve from the beginning. */
function fleet(peers: number, groupSize: number): { downtime: Downtime; at: (minutes: number) => Downtime } {
  let now = 0
  const downtime = new Downtime({ peers, groupSize, lineages: ['Thing'] }, () => now)
  for (let node = 0; node < peers; node++) downtime.onServing(node, OBJECT)
  const at = (minutes: number) => {
    now = minutes * MINUTE
    return downtime
  }
  return { downtime, at }
}

async function play(text: Record<string, unknown>) {
  const overrides = Object.entries(text).map(([path, value]) => ({ option: path, path, value }))
  const { document, enclosed } = await loadScenario(undefined, overrides)
  return perform({ variant: {}, seed: 1, commit: '', scenario: 'x', document, enclosed }).outcome
}

describe('sim/fleet/downtime', () => {
  it('if all peers are down for 5 of 60 minutes, the service is down for a twelfth of the time', () => {
    const { downtime, at } = fleet(9, 3)
    at(20)
    for (let node = 0; node < 9; node++) downtime.onStopped(node)
    at(25)
    for (let node = 0; node < 9; node++) downtime.onServing(node, OBJECT)
    const { time, peerTime, longestOutageMs, outageAtMs } = at(60).end()
    assert.deepEqual([time, peerTime], [0.916667, 0.916667])
    assert.deepEqual([longestOutageMs, outageAtMs], [5 * MINUTE, 20 * MINUTE])
    const atMs = 20 * MINUTE
    assert.deepEqual(downtime.mostDown(), { peers: 9, lost: 0, atMs, ofGroup: { members: 3, group: 'G0', atMs } })
  })

  it('one member down in each group is not an outage, and one of three groups down is a third of the service', () => {
    const { at } = fleet(9, 3)
    for (const node of [0, 3, 6]) at(10).onStopped(node, OBJECT)
    for (const node of [0, 3, 6]) at(16).onServing(node, OBJECT)
    for (const node of [3, 4, 5]) at(30).onStopped(node)
    const { time, peerTime, longestOutageMs } = at(60).end()
    // One service of three for half of the time; three peers of nine for 36 of the 60 minutes.
    assert.deepEqual([time, peerTime, longestOutageMs], [0.833333, 0.8, 30 * MINUTE])
  })

  it('the smaller side of a partition counts as down, and so does a lost peer until it is excluded', () => {
    const { downtime, at } = fleet(5, 0)
    at(10).onPartition(Int32Array.of(1, 0, 0, 1, 0))
    assert.deepEqual([downtime.down, downtime.serves(0), downtime.isReachable(3)], [2, false, false])
    at(20).onPartition(undefined)
    assert.equal(downtime.down, 0)
    at(30).onLost(4)
    at(40).onGone(4)
    assert.equal(downtime.down, 0)
    const { time, peerTime } = at(60).end()
    // 2 · 10 + 10 minutes of 5 · 40 + 4 · 20.
    assert.deepEqual([time, peerTime], [1, 0.892857])
  })

  it('a peer does not count as down outside its online hours, or while it starts afterwards', async () => {
    const online = [{ from: '08:00', to: '09:00', spread: '0s' }]
    const fields = { peers: 3, start: 'formed', writes: 0.1, 'calls.perSecond': 0.1, online, 'upgrades.0.at': '1m' }
    const outcome = await play({ ...fields, faults: [{ at: '90m', what: 'stop' }] })
    const { served, calls } = outcome.availability
    assert.deepEqual([outcome.upgraded.peers, outcome.mostDown.ofGroup?.members], [3, 1])
    assert.ok(served.time === 1 && served.peerTime > 0.999, JSON.stringify(served))
    assert.ok(calls > 350 && calls < 370, `${calls} in an hour, at a tenth a second`)
  })

  it('if all peers are down for 5 of 60 minutes, external calls fail for that time minus their deadline', async () => {
    const fields = { peers: 6, start: 'formed', writes: 0.1, 'calls.perSecond': 1, 'upgrades.0.at': '1m' }
    const faults = [
      { at: '20m', what: 'crash', share: '100%', down: '5m' },
      { at: '60m', what: 'stop' }
    ]
    const outcome = await play({ ...fields, faults })
    const { served, calls, longestMs, longestOutageMs } = outcome.availability
    assert.deepEqual([outcome.violations, outcome.endedAtMs, calls], [[], 60 * MINUTE, 3600])
    assert.ok(Math.abs(served.time - 55 / 60) < 1e-4, `${served.time}`)
    assert.ok(Math.abs(served.calls - (1 - 295 / 3600)) < 1e-3, `${served.calls}`)
    assert.ok(longestMs >= 4800 && longestMs <= 5000, `${longestMs}`)
    assert.ok(longestOutageMs >= 5 * MINUTE && longestOutageMs < 5 * MINUTE + 500, `${longestOutageMs}`)
    assert.match(
      formatSummary(outcome),
      /served: 91\.7% of the time, 91\.\d% of 3600 calls .*longest outage 5m \(after 20m\)\n {2}peers: at most 6 down at once \(after 20m\); at most 3 in one group/
    )
    const inside = await play({ ...fields, faults, 'calls.from': 'fleet' })
    assert.ok(inside.availability.calls < 3350, 'peers that are down do not call')
  })
})
