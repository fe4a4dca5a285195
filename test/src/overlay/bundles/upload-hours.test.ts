/** Tests the upload hours. The clock of a lone peer starts at midnight. */
import assert from 'node:assert/strict'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import type { Schedule } from '../../../../src/schedule/schedule.ts'
import { dailyWindow } from '../../../../src/schedule/window.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { LonePeer, OBJECT } from '../lone-peer.ts'

const HOUR_MS = 3_600_000
const schedule: Schedule = { when: { kind: 'manual' }, constraints: [] }

const peerWithHours = (): LonePeer => new LonePeer({ uploadHours: dailyWindow('22:00-06:00', 'UTC') })

function meetNeighbour(peer: LonePeer): void {
  peer.step({ type: 'connected', peer: 'peer-b' })
  peer.step({ type: 'message', from: 'peer-b', message: { kind: 'neighbour', what: 'ask', urgent: true } })
}

/** Delivers the entry of an upgrade, but no piece of its bundle. */
function hearOfUpgrade(peer: LonePeer): Entry {
  const entry = peer.world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: true, past: true })
  peer.step({ type: 'published', from: 'peer-b', topic: 'entry', bytes: entry.bytes })
  return entry
}

/** Counts the requests for pieces in the given number of hours. The neighbour has none of the pieces. */
function wantsIn(peer: LonePeer, hours: number): number {
  let wants = 0
  for (const end = peer.now + hours * HOUR_MS; peer.now < end; peer.now += 60_000)
    for (const effect of peer.step({ type: 'wake' })) {
      if (effect.type !== 'send' || effect.message.kind !== 'want') continue
      wants += 1
      peer.step({ type: 'message', from: effect.to, message: { ...effect.message, kind: 'lack' } })
    }
  return wants
}

/** Creates a peer that serves version 2, with a neighbour that runs `version`. */
function sender(version: number, replaces = false) {
  const peer = peerWithHours()
  const first = peer.installed()
  meetNeighbour(peer)
  const entry: Entry = peer.inject(undefined, replaces ? [first] : undefined)
  const runs = { version, entry: '', lowest: version, highest: version, phase: 'idle', target: 0, serving: true }
  peer.hear('peer-b', { objects: { [OBJECT]: { ...runs, reason: '', failed: [] } as ObjectRecord } }, 'peer-b')
  const { sha256 } = entry.manifest.bundle
  /** Whether the peer sends a piece that the neighbour requests. */
  const sends = (): boolean =>
    peer
      .step({ type: 'message', from: 'peer-b', message: { kind: 'want', bundle: sha256, index: 0 } })
      .some((effect) => effect.type === 'send-piece')
  return { peer, entry, sends, at: (hours: number) => peer.passes(hours * HOUR_MS) }
}

const announces = (effects: Effect[]): boolean =>
  effects.some((effect) => effect.type === 'send' && effect.message.kind === 'have')

describe('upload hours', () => {
  it('the bundle of an upgrade is sent only during the upload hours', () => {
    const { sends, at } = sender(1)
    at(7)
    assert.equal(sends(), false)
    at(16)
    assert.equal(sends(), true)
  })

  it('the bundle is announced when the upload hours begin', () => {
    const { peer, at } = sender(1)
    at(7)
    const { bytes } = peer.world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: true, past: true })
    assert.equal(announces(peer.step({ type: 'inject', request: 1, topic: 'entry', bytes })), false)
    peer.now += 15 * HOUR_MS
    assert.equal(announces(peer.step({ type: 'wake' })), true)
  })

  it('the bundle is announced when a corrected clock shows that the upload hours have begun', () => {
    const { peer, sends, at } = sender(1)
    at(7)
    assert.equal(sends(), false)
    assert.equal(announces(peer.step({ type: 'clock', aheadMs: 15 * HOUR_MS })), true)
  })

  it('a hastened upgrade and the upgrades before it are announced and sent at once', () => {
    const { peer, entry, sends, at } = sender(1)
    at(7)
    assert.equal(sends(), false)
    const later = peer.inject(schedule)
    assert.equal(sends(), false)
    assert.equal(announces(peer.state({ what: 'hasten', target: later.hash })), true)
    assert.equal(sends(), true)
    assert.equal(entry.version, later.version - 1)
  })

  it('a peer that lacks the newest bundle backs off until the upload hours begin, and then requests it at the usual rate', () => {
    const { peer, at } = sender(1)
    at(7)
    hearOfUpgrade(peer)
    const day = wantsIn(peer, 15)
    const night = wantsIn(peer, 1)
    assert.ok(day > 3 && day < 20 && night > 25, `${day} requests by day, ${night} in the first hour`)
  })

  it('a peer requests the bundle at the usual rate once the upgrade is hastened', () => {
    const { peer, at } = sender(1)
    at(7)
    const entry = hearOfUpgrade(peer)
    wantsIn(peer, 7)
    peer.state({ what: 'hasten', target: entry.hash })
    assert.ok(wantsIn(peer, 1) > 25)
  })

  it('a peer that runs no version yet requests the bundle at the usual rate', () => {
    const peer = peerWithHours()
    peer.passes(7 * HOUR_MS)
    meetNeighbour(peer)
    hearOfUpgrade(peer)
    assert.ok(wantsIn(peer, 1) > 25)
  })

  for (const [title, version, replaces] of [
    ['a peer that has no version yet gets it at any time', 0, false],
    ['so does one that runs it already', 2, false],
    ['so does every peer if it replaces a version', 1, true]
  ] as const)
    it(title, () => {
      const { sends, at } = sender(version, replaces)
      at(7)
      assert.equal(sends(), true)
    })

  it('upload hours may span midnight, and may have a time zone', () => {
    assert.deepEqual(dailyWindow('22:30-06:00', 'UTC'), {
      cron: '30 22 * * *',
      timezone: 'UTC',
      durationMs: 7.5 * HOUR_MS
    })
    assert.equal(dailyWindow('9:00-24:00', 'UTC')?.durationMs, 15 * HOUR_MS)
    for (const text of ['22-6', '25:00-06:00', '22:00', '']) assert.equal(dailyWindow(text, 'UTC'), undefined)
  })
})
