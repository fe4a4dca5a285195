/** Tests that callees upgrade first (SPEC S49). The new version of class B calls the new version of class A. */
import assert from 'node:assert/strict'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import { type Condition, MILLION, type Schedule } from '../../../../../src/schedule/schedule.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { LonePeer } from '../../lone-peer.ts'
import type { EntryRequest } from '../../signers.ts'

const FREELY: Schedule = { when: { kind: 'immediately' }, constraints: [] }
const MANUAL: Schedule = { when: { kind: 'manual' }, constraints: [] }
const A = 'Av1'
const B = 'Bv1'

/** Completes all commands to the host successfully, except for the `prove` command of the object `fails`. */
function work(peer: LonePeer, fails?: string): void {
  while (peer.commands.length > 0) {
    const { command, object } = peer.commands[0]!
    const isBad = command === 'prove' && object === fails
    peer.answer(command, { ok: !isBad, reason: isBad ? 'no shelves' : '' })
  }
}

function inject(peer: LonePeer, request: Partial<EntryRequest> = {}): Entry {
  const common = { schedule: FREELY, pieces: 1, future: false, past: true, lineages: [] }
  const entry = peer.world.makeEntry({ ...common, ...request })
  peer.step({ type: 'inject', request: 1, topic: 'entry', bytes: entry.bytes })
  return entry
}

/** Version 1 of both serves, and version 2 is injected. */
function upgrading(request: Partial<EntryRequest> = {}, fails?: string, classes: string[] | null = null) {
  const peer = new LonePeer({ classes })
  const lineages = request.lineages ?? ['B', 'A']
  inject(peer, { lineages })
  work(peer)
  peer.passes(60_000)
  const entry = inject(peer, { calls: { B: ['A'] }, lineages, ...request })
  work(peer, fails)
  return { peer, entry, versions: () => [A, B].map((name) => peer.record?.objects[name]?.version) }
}
const reasonOf = ({ peer }: { peer: LonePeer }, object = B) => peer.peer.queries.objects.get(object)!.reason

describe('callees upgrade first (SPEC S49)', () => {
  it('a class upgrades after the classes that its new code calls', () => {
    const fleet = upgrading({ schedules: { A: MANUAL } })
    assert.deepEqual(fleet.versions(), [1, 1])
    assert.equal(reasonOf(fleet), 'waits for Av2 2, which its code calls: that service upgrades first')
    fleet.peer.state({ what: 'approve', target: fleet.entry.hash })
    work(fleet.peer)
    assert.deepEqual(fleet.versions(), [2, 2])
  })

  it('the caller waits while a callee has rolled back, even if the callee has a future SO', () => {
    for (const future of [false, true]) {
      const fleet = upgrading({ future, lineages: ['A', 'B'] }, A)
      assert.deepEqual(fleet.versions(), [1, 1])
      assert.match(reasonOf(fleet), /Av2 2\b.*\(Av1: no shelves\)$/)
    }
  })

  it('a successful retry of the callee lets the caller continue', () => {
    const fleet = upgrading({}, A)
    fleet.peer.state({ what: 'retry', target: fleet.entry.hash, peer: null })
    work(fleet.peer)
    assert.deepEqual(fleet.versions(), [2, 2])
  })

  it('a future SO of the callee serves the calls in the meantime', () => {
    assert.deepEqual(upgrading({ schedules: { A: MANUAL }, future: true }).versions(), [1, 2])
  })

  it('the caller does not wait for a callee whose schedule gives the version only to other peers', () => {
    const elsewhere: Condition = { kind: 'where', labels: { region: ['eu'] } }
    const here: Condition = { kind: 'where', labels: {} }
    const conditions: Condition[] = [
      elsewhere,
      { kind: 'not', of: here },
      { kind: 'any', of: [elsewhere, { kind: 'never' }] },
      { kind: 'all', of: [{ kind: 'manual' }, elsewhere] }
    ]
    for (const when of conditions)
      assert.deepEqual(upgrading({ schedules: { A: { when, constraints: [] } } }).versions(), [1, 2], when.kind)
  })

  it('classes that call each other, or that a schedule puts in another order, do not wait for each other', () => {
    assert.deepEqual(upgrading({ calls: { A: ['B'], B: ['A'] } }).versions(), [2, 2])
    const afterB: Schedule = {
      when: { kind: 'afterClass', class: 'Bv2', version: 2, success: MILLION },
      constraints: []
    }
    assert.deepEqual(upgrading({ schedules: { A: afterB } }).versions(), [2, 2])
  })

  it('if other peers host the callee, one of them has to serve the called version', () => {
    const fleet = upgrading({ schedules: { B: MANUAL } }, undefined, [B])
    const { peer, entry } = fleet
    const hears = (counter: number, shown: Partial<ObjectRecord>): void => {
      const idle = { phase: 'idle' as const, target: 0, serving: true, reason: '', failed: [] }
      const object = { version: 1, entry: peer.world.entries[0]!.hash.slice(0, 16), lowest: 1, highest: 1, ...idle }
      peer.hear('peer-b', { counter, objects: { [A]: { ...object, ...shown } } })
    }
    hears(1, { failed: [{ version: 2, reason: 'no shelves' }] })
    peer.state({ what: 'approve', target: entry.hash })
    assert.match(reasonOf(fleet), /Av2 2\b/)
    assert.equal(peer.peer.queries.objects.get(B)!.record().why?.peers.length, 1, 'the peer that rolled back is named')
    // Operators are not told to skip a condition of the schedule, which would change nothing.
    assert.equal(peer.record?.objects[B]?.why?.kind, 'turn')
    hears(2, { version: 2, entry: entry.hash.slice(0, 16), highest: 2 })
    work(peer)
    assert.equal(peer.record?.objects[B]?.version, 2)
  })
})
