/** SPEC N27: seats that each belong to one member, while members restart, and when a newer roster takes over. */
import assert from 'node:assert/strict'
import OwnedSeats from '../../../examples/seats/v1/owned-seats.ts'
import { memberOf } from '../../../src/overlay/routing/candidate-order.ts'
import type { ObjectContext } from '../../../src/versions/author-api.ts'
import { MemoryStore } from '../../src/versions/memory-store.ts'

const SEATS = Array.from({ length: 40 }, (_, index) => `${index + 1}A`)
const GUESTS = ['ann', 'bob', 'eve']

describe('examples/seats, one owner for each seat', () => {
  const disks = new Map(['m0', 'm1', 'm2', 'm3'].map((peer) => [peer, new MemoryStore()]))
  const rosters = [
    ['m0', 'm1', 'm2'],
    ['m3', 'm1', 'm0']
  ] as const
  /** A new object for every call, as after a restart. */
  const at = (peer: string): OwnedSeats =>
    new OwnedSeats({ state: disks.get(peer)!.space('object') } as unknown as ObjectContext)
  const ownerOf = (seat: string, roster: 1 | 2): string => memberOf(seat, rosters[roster - 1]!)
  const assertKept = (roster: 1 | 2): void => {
    for (const [index, seat] of SEATS.entries()) {
      const [guest, ...waiting] = [...GUESTS.slice(index % 3), ...GUESTS.slice(0, index % 3)]
      assert.deepEqual(at(ownerOf(seat, roster)).seat(seat), { guest, waiting }, seat)
    }
  }

  it('a seat keeps its first guest, and a retry changes nothing', () => {
    for (const [index, seat] of SEATS.entries())
      for (const turn of [0, 1, 2, 0, 1]) {
        const guest = GUESTS[(index + turn) % 3]!
        assert.equal(at(ownerOf(seat, 1)).book(seat, guest), turn === 0 ? 'booked' : 'waiting')
      }
    assertKept(1)
  })

  it('seats move to their owners under a newer roster, even if the move is retried', () => {
    const moved = SEATS.filter((seat) => ownerOf(seat, 1) !== ownerOf(seat, 2))
    assert.ok(moved.length > 0 && moved.length < SEATS.length, `${moved.length} seats move`)
    for (const _ of [1, 2])
      for (const seat of moved) at(ownerOf(seat, 2)).take(seat, at(ownerOf(seat, 1)).release(seat))
    assertKept(2)
    for (const seat of moved) assert.throws(() => at(ownerOf(seat, 1)).book(seat, 'eve'), /newer roster/)
  })

  it('seats move back with the bookings that were made in the meantime', () => {
    for (const seat of SEATS) {
      assert.equal(at(ownerOf(seat, 2)).book(seat, 'joe'), 'waiting')
      const from = ownerOf(seat, 2)
      const to = ownerOf(seat, 1)
      if (from !== to) at(to).take(seat, at(from).release(seat))
    }
    for (const seat of SEATS) assert.equal(at(ownerOf(seat, 1)).seat(seat)?.waiting.at(-1), 'joe', seat)
  })
})
