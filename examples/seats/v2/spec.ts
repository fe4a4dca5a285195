/** The specification of both versions of Seats as callers see them, on a single peer without a group. */
import { alike, defineSpec, defineType, oneOf } from 'upstart-peer/spec'
import type { Seat as OldSeat } from '../v1/seats.ts'
import type { Party, Seat } from './seats.ts'

type Hall<Kind> = Readonly<Record<string, Kind>>

const seat = alike('1A', '1B')
const guest = alike('ann', 'bob')
const party = oneOf<Party>({ name: 'ann', guests: 1 }, { name: 'ann', guests: 2 }, { name: 'bob', guests: 1 })

const namesIn = ({ guest, waiting }: OldSeat): string[] => [guest, ...waiting]
const partiesIn = ({ party, waiting }: Seat): Party[] => [party, ...waiting]
const sold = (hall: Hall<unknown>): string[] => Object.keys(hall).sort()

/** Gives the seat to the first name and puts the other names on the waiting list. An empty list frees the seat. */
function withNames(hall: Hall<OldSeat>, seat: string, names: readonly string[]): Hall<OldSeat> {
  const { [seat]: _, ...others } = hall
  const [first, ...waiting] = names
  return first === undefined ? others : { ...others, [seat]: { guest: first, waiting } }
}
function withParties(hall: Hall<Seat>, seat: string, parties: readonly Party[]): Hall<Seat> {
  const { [seat]: _, ...others } = hall
  const [first, ...waiting] = parties
  return first === undefined ? others : { ...others, [seat]: { party: first, waiting } }
}

const namesAt = (hall: Hall<OldSeat>, seat: string): string[] => (hall[seat] === undefined ? [] : namesIn(hall[seat]))
const partiesAt = (hall: Hall<Seat>, seat: string): Party[] => (hall[seat] === undefined ? [] : partiesIn(hall[seat]))

const booked = (hall: Hall<OldSeat>, seat: string, name: string) =>
  withNames(hall, seat, [...new Set([...namesAt(hall, seat), name])])
const cancelled = (hall: Hall<OldSeat>, seat: string, name: string) =>
  withNames(
    hall,
    seat,
    namesAt(hall, seat).filter((one) => one !== name)
  )
const withoutParty = (hall: Hall<Seat>, seat: string, name: string) =>
  withParties(
    hall,
    seat,
    partiesAt(hall, seat).filter((one) => one.name !== name)
  )

const Seats1 = defineType({
  initial: {} as Hall<OldSeat>,
  methods: ({ observer, mutator }) => ({
    book: mutator([seat, guest], booked, (hall, seat, name) =>
      (namesAt(hall, seat)[0] ?? name) === name ? 'booked' : 'waiting'
    ),
    cancel: mutator([seat, guest], cancelled, (hall, seat, name) => cancelled(hall, seat, name)[seat]?.guest ?? null),
    seat: observer([seat], (hall, seat) => hall[seat] ?? null),
    sold: observer([], sold)
  })
})

/** A party that has already booked keeps its position, and its number of guests is updated. */
function reserved(hall: Hall<Seat>, seat: string, party: Party): Hall<Seat> {
  const parties = partiesAt(hall, seat)
  const index = parties.findIndex(({ name }) => name === party.name)
  return withParties(hall, seat, index < 0 ? [...parties, party] : parties.with(index, party))
}

const Seats2 = defineType({
  initial: {} as Hall<Seat>,
  methods: ({ observer, mutator }) => ({
    reserve: mutator([seat, party], reserved, (hall, seat, { name }) =>
      (partiesAt(hall, seat)[0]?.name ?? name) === name ? 'booked' : 'waiting'
    ),
    cancel: mutator(
      [seat, guest],
      withoutParty,
      (hall, seat, name) => withoutParty(hall, seat, name)[seat]?.party.name ?? null
    ),
    seat: observer([seat], (hall, seat) => hall[seat] ?? null),
    sold: observer([], sold)
  })
})

export default defineSpec({
  old: Seats1,
  new: Seats2,
  invariant: (old, hall) =>
    sold(old).join() === sold(hall).join() &&
    sold(old).every(
      (seat) =>
        namesAt(old, seat).join() ===
        partiesAt(hall, seat)
          .map(({ name }) => name)
          .join()
    ),
  mapping: (old) =>
    Object.fromEntries(
      Object.entries(old).map(([seat, { guest, waiting }]) => [
        seat,
        { party: { name: guest, guests: 1 }, waiting: waiting.map((name) => ({ name, guests: 1 })) }
      ])
    ),
  shadows: {
    old: { reserve: (old, seat, { name }) => booked(old, seat, name), cancel: cancelled },
    new: {
      book: (hall, seat, name) =>
        partiesAt(hall, seat).some((one) => one.name === name) ? hall : reserved(hall, seat, { name, guests: 1 }),
      cancel: withoutParty
    }
  }
})
