/** SPEC E: bookings of a group through an upgrade, kills, a lost disk, an old copy and a partition, in memory. */
import assert from 'node:assert/strict'
import { Register } from '../../../node/library/replicated/register.ts'
import { MemoryStore } from '../../src/versions/memory-store.ts'
import { type Member, settled, startGroup } from './members.ts'

const SEATS = 20
const GUESTS = 6

describe('examples/seats, in memory', () => {
  let group: Member[]
  beforeEach(async () => {
    group = await startGroup()
  })
  afterEach(async () => {
    for (const member of group) await member.end()
  })

  it('E7: no booking is lost and no seat has two guests', async () => {
    const answers = new Map<string, string[]>()
    let isOver = false
    const book = async (guest: number) => {
      for (let round = 0; !isOver || round < SEATS; round++) {
        const seat = `${(round + guest) % SEATS}`
        const name = `guest ${guest}`
        for (let tries = 0; ; tries++) {
          const member = group[(guest + round + tries) % 3]!
          const isNew = (guest + round) % 2 === 0
          const id = `${guest}/${round}`
          try {
            const answer = isNew
              ? await member.call(2, 'reserve', [seat, { name, guests: 1 + guest }], id)
              : await member.call(1, 'book', [seat, name], id)
            if (answer === 'booked') answers.set(seat, [...new Set([...(answers.get(seat) ?? []), name])])
            else assert.equal(answer, 'waiting')
            break
          } catch (error) {
            assert.ok(tries < 200 && ['Unavailable', 'OutcomeUnknown'].includes((error as Error).name), error as Error)
            await new Promise((resolve) => setTimeout(resolve, 5))
          }
        }
      }
    }
    const booking = Array.from({ length: GUESTS }, (_, guest) => book(guest))
    const [a, b, c] = group as [Member, Member, Member]
    try {
      const old = b.copy()
      await a.upgrade()
      await settled(group)
      await b.restart(old)
      await settled(group)
      c.isCutOff = true
      await new Promise((resolve) => setTimeout(resolve, 50))
      c.isCutOff = false
      await c.upgrade()
      await settled(group)
      await a.restart(new MemoryStore())
      await settled(group)
      await b.upgrade()
      await settled(group)
    } finally {
      isOver = true
    }
    await Promise.all(booking)
    assert.equal(answers.size, SEATS)
    for (const [seat, guests] of answers) {
      assert.equal(guests.length, 1, `seat ${seat} was sold to ${guests.join(' and ')}`)
      for (const member of group) {
        const { guest, waiting } = await member.call(1, 'seat', [seat])
        assert.equal(guest, guests[0])
        assert.equal(new Set([guest, ...waiting]).size, GUESTS)
      }
    }
  })

  it('E10: each version reads what the other wrote, and keeps the data that only it can represent', async () => {
    const [a, b] = group as [Member, Member]
    const seat = (version: number) => a.call(version, 'seat', ['1A'])
    await a.call(2, 'reserve', ['1A', { name: 'ann', guests: 3 }])
    await b.call(1, 'book', ['1A', 'bob'])
    assert.deepEqual(await seat(1), { guest: 'ann', waiting: ['bob'] })
    assert.deepEqual(await seat(2), { party: { name: 'ann', guests: 3 }, waiting: [{ name: 'bob', guests: 1 }] })
    await a.upgrade()
    assert.equal(await b.call(1, 'cancel', ['1A', 'bob']), 'ann')
    assert.deepEqual(await seat(2), { party: { name: 'ann', guests: 3 }, waiting: [] })
    // The party size of a guest who has cancelled must not reappear, even if the seat became free.
    await b.call(2, 'reserve', ['1A', { name: 'bob', guests: 2 }])
    await b.call(1, 'cancel', ['1A', 'bob'])
    await b.call(1, 'book', ['1A', 'bob'])
    assert.deepEqual((await seat(2)).waiting, [{ name: 'bob', guests: 1 }])
    await b.call(1, 'cancel', ['1A', 'bob'])
    assert.equal(await b.call(1, 'cancel', ['1A', 'ann']), null)
    assert.equal(await seat(2), null)
    assert.equal(await a.call(1, 'book', ['1A', 'ann']), 'booked')
    assert.deepEqual(await seat(2), { party: { name: 'ann', guests: 1 }, waiting: [] })
  })

  it('E8, E11: a retry changes nothing at any member or version, and seats are listed in order', async () => {
    const [a, b, c] = group as [Member, Member, Member]
    for (const seat of ['2B', '1A', '10']) await a.call(1, 'book', [seat, 'ann'])
    assert.equal(await b.call(1, 'cancel', ['2B', 'ann'], 'id'), null)
    assert.equal(await c.call(1, 'book', ['2B', 'bob']), 'booked')
    await c.upgrade()
    for (const [member, version] of [
      [a, 1],
      [c, 1],
      [b, 2]
    ] as const)
      assert.equal(await member.call(version, 'cancel', ['2B', 'ann'], 'id'), null)
    assert.equal((await b.call(1, 'seat', ['2B'])).guest, 'bob')
    await a.call(2, 'cancel', ['1A', 'ann'])
    for (const member of group) assert.deepEqual(await member.call(1, 'sold', []), ['10', '2B'])
  })

  it('E8: a listing of more than one page is complete', async () => {
    const seats = Array.from({ length: 510 }, (_, seat) => `${1_000 + seat}`)
    await Promise.all(seats.map((seat, index) => group[index % 3]!.call(1, 'book', [seat, 'ann'])))
    for (const version of [1, 2]) assert.deepEqual(await group[0]!.call(version, 'sold', []), seats)
  })

  it('E12: the only member that still has its state waits until a roster makes it the only member', async () => {
    const { patienceMs } = Register
    Register.patienceMs = 100
    try {
      const [a, b, c] = group as [Member, Member, Member]
      await a.call(1, 'book', ['1A', 'ann'])
      await Promise.all([b, c].map((member) => member.restart(new MemoryStore())))
      for (const member of group)
        await assert.rejects(member.call(1, 'book', ['1A', 'bob']), { name: 'OutcomeUnknown' })
      for (const member of group.splice(1)) await member.end()
      assert.equal(await a.call(1, 'book', ['1A', 'bob']), 'waiting')
    } finally {
      Register.patienceMs = patienceMs
    }
  })
})
