import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { layOutMap } from '../../../../node/peer/dashboard/page/map-layout.ts'
import { buildPeerRows, mergeHistory } from '../../../../node/peer/dashboard/page/status-summary.ts'
import type { PeerStatus, Status } from '../../../../node/peer/status/report/status.ts'
import { figureOf } from '../../../../node/peer/status/rollout/rollout-activity.ts'
import type { Tally } from '../../../../node/peer/status/rollout/rollout-timeline.ts'
import { RolloutTimeline } from '../../../../node/peer/status/rollout/rollout-timeline.ts'
import { formatRemedy } from '../../../../src/remedy.ts'
import { assessed, describePeer, FakeFleet } from '../../cli/fake-fleet.ts'

const tallyOf = (run: number): Tally => ({
  by: 'records',
  ageMs: 0,
  known: 9,
  objects: [
    {
      object: 'KV',
      className: 'KV',
      peers: 9,
      versions: [{ version: 2, run, simulate: 0, failed: 0, phases: { waiting: 9 - run } }],
      perMinute: null,
      leftMs: null
    }
  ]
})

function fleetOf(change: Partial<PeerStatus['objects'][string]>[], aborted = false): Status {
  const peers = change.map((one, index) => ({
    ...describePeer(`peer${index}`),
    head: { version: 2 },
    objects: { KV: { version: 1, target: 0, phase: 'idle', serving: true, reason: '', failed: [], ...one } }
  }))
  const { status } = new FakeFleet()
  const root = { expires: '2090', lapsed: [], replaced: [] }
  const log = [{ ...status.log[0]!, version: 2, aborted, classes: [{ name: 'KV', object: 'KV' }] }]
  return {
    ...status,
    peers,
    objects: {},
    log,
    root,
    at: '2030',
    fork: [],
    pauses: [],
    rosters: [],
    head: { version: 2, hash: log[0]!.hash },
    tally: tallyOf(4)
  } as never
}

describe('how the dashboard presents a status', () => {
  it('peers that need an operator come first, with the command to run', () => {
    const failed = [{ version: 2, reason: 'no health' }]
    const waiting = { phase: 'waiting', target: 2, reason: 'permit' } as const
    const status = fleetOf([{ version: 2 }, waiting, { failed }, { phase: 'draining', target: 2 }, { failed }])
    const rows = buildPeerRows(assessed(status))
    assert.deepEqual(
      rows.map((row) => row.standing),
      ['trouble', 'trouble', 'moving', 'waiting', 'through']
    )
    assert.deepEqual([rows[0]!.activity.text, rows[0]!.reason], ['failed to install version 2', 'no health'])
    assert.ok(formatRemedy(rows[0]!.remedy).includes('retry: upstart retry 2'))
  })

  it('the local peer shows the progress of its migration', () => {
    const status = fleetOf([{ phase: 'transforming', target: 2 }])
    status.peers[0]!.self = true
    Object.assign(status.objects, { KV: { progress: 0.425 } })
    assert.equal(figureOf(buildPeerRows(status)[0]!.activity, 0), '42%')
  })

  it('an unreachable peer needs an operator, whatever it last reported', () => {
    const status = fleetOf([{}, { version: 2 }])
    status.peers[0]!.missed = true
    const rows = buildPeerRows(assessed(status))
    assert.deepEqual(
      rows.map(({ standing, activity }) => [standing, activity.text]),
      [
        ['trouble', 'cannot be reached'],
        ['through', 'serving']
      ]
    )
    assert.match(formatRemedy(rows[0]!.remedy), /check that the host is up, .*upstart explain peer0/)
  })

  it('a failure of an aborted version no longer needs an operator', () => {
    const status = fleetOf([{ failed: [{ version: 2, reason: 'no health' }] }], true)
    assert.deepEqual(
      buildPeerRows(status).map(({ standing }) => standing),
      ['through']
    )
  })

  it('a version that keeps crashing after its commit, or a full disk, needs an operator', () => {
    const status = fleetOf([{ version: 2, crashes: 4, reason: 'out of memory' }, { version: 2 }])
    status.peers[1]!.faults = [{ kind: 'disk', grade: 'bad', text: 'the disk is full', fix: 'free some' }]
    assert.deepEqual(
      buildPeerRows(status).map(({ standing, activity }) => [standing, activity.text]),
      [
        ['trouble', 'keeps crashing'],
        ['trouble', 'serving; its host has a problem']
      ]
    )
  })

  it('the history shows problems between the upgrades', () => {
    const at = (...times: (string | null)[]) => times.map((time) => ({ at: time })) as never[]
    const merged = mergeHistory({ items: at(null, '10:00', '12:00'), events: at('11:00', '13:00') })
    assert.deepEqual(merged, at('13:00', '12:00', '11:00', '10:00', null))
    const commands = mergeHistory({ items: at('10:00'), acceptances: at('11:00'), directives: at('12:00') })
    assert.deepEqual(commands, at('12:00', '11:00', '10:00'))
  })

  it('no version has the colour of a warning', () => {
    const styles = readFileSync(new URL('../../../../node/peer/dashboard/page/page.css', import.meta.url), 'utf8')
    const colours = [...styles.matchAll(/--v\d: #(..)..(..);/g)]
    assert.equal(colours.length, 16)
    // Red, orange, yellow and pink all have more red than blue.
    for (const [line, red, blue] of colours) assert.ok(Number.parseInt(red!, 16) < Number.parseInt(blue!, 16), line)
  })

  it("each peer has its own position within its group's area, for any fleet size", () => {
    for (const [count, groups] of [
      [0, 1],
      [1, 1],
      [7, 3],
      [3000, 97]
    ] as const) {
      const members = Array.from({ length: count }, (_, i) => ({ key: `p${i}`, group: `g${i % groups}` }))
      const { spots, fields, radius } = layOutMap(members, 500, 300)
      assert.equal(new Set(spots.map(({ x, y }) => `${x.toFixed(2)} ${y.toFixed(2)}`)).size, count)
      const groupOf = new Map(members.map(({ key, group }) => [key, group]))
      for (const { key, x, y } of spots) {
        const field = fields.find((one) => one.name === groupOf.get(key))!
        assert.ok(x - radius >= field.left && x + radius <= field.left + field.width, `${count}: ${key}`)
        assert.ok(y - radius >= field.top && y + radius <= field.top + field.height, `${count}: ${key}`)
      }
      assert.deepEqual(layOutMap([...members].reverse(), 500, 300).spots, spots)
    }
  })

  it('the timeline is bounded, records only changes, and keeps its first and last samples', () => {
    const course = new RolloutTimeline()
    for (let i = 0; i < 5000; i++) course.note(tallyOf(Math.floor(i / 2) % 10), i)
    const { samples } = course
    assert.ok(samples.length <= 512, `${samples.length}`)
    assert.equal(samples[0]?.at, 0)
    assert.equal(samples.at(-1)?.at, 4998)
    assert.deepEqual(samples.at(-1)?.objects, { KV: { versions: { 2: 9 }, phases: { waiting: 0 } } })
  })
})
