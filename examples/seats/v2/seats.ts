/** Version 2: a booking is for a party of several guests, under the name of one guest. */
import { type Changes, firstForm, mutator, nextForm, observer, Replicated } from 'upstart-peer/replicated'
import type { Booking, Seat as OldSeat } from '../v1/seats.ts'

export type Party = {
  name: string
  guests: number
}
export type Seat = {
  party: Party
  waiting: Party[]
}

const form = nextForm<Seat, OldSeat>(firstForm, {
  /** `last` is the seat as version 2 last wrote it, so a party that booked at version 2 keeps its size. */
  from: ({ guest, waiting }, last) => {
    const known = last === undefined ? [] : [last.party, ...last.waiting]
    const partyOf = (name: string): Party => known.find((one) => one.name === name) ?? { name, guests: 1 }
    return { party: partyOf(guest), waiting: waiting.map(partyOf) }
  },
  to: ({ party, waiting }) => ({ guest: party.name, waiting: waiting.map(({ name }) => name) })
})

export default class Seats extends Replicated<Seat> {
  static override methods = {
    ...Replicated.methods,
    reserve: mutator,
    cancel: mutator,
    seat: observer,
    sold: observer,
    hall: observer,
    news: observer
  }
  /** Members call each other at version 1, because some of them may not have upgraded yet. */
  static override calls = { Seats: 1 }
  static override form = form

  /** A party that has already booked keeps its position. */
  reserve(seat: string, party: Party): Promise<Booking> {
    return this.change(seat, (found) => {
      const parties = found === undefined ? [] : [found.party, ...found.waiting]
      const index = parties.findIndex(({ name }) => name === party.name)
      const [first, ...waiting] = index < 0 ? [...parties, party] : parties.with(index, party)
      return [{ party: first!, waiting }, first!.name === party.name ? 'booked' : 'waiting']
    })
  }

  cancel(seat: string, name: string): Promise<string | null> {
    return this.change(seat, (found) => {
      if (found === undefined) return [found, null]
      const [party, ...waiting] = [found.party, ...found.waiting].filter((one) => one.name !== name)
      return party === undefined ? [undefined, null] : [{ party, waiting }, party.name]
    })
  }

  async seat(seat: string): Promise<Seat | null> {
    return (await this.read(seat)) ?? null
  }

  async sold(): Promise<string[]> {
    const sold: string[] = []
    for (let page = await this.list(); page.length > 0; page = await this.list({ after: sold.at(-1)! }))
      sold.push(...page.map(([seat]) => seat))
    return sold
  }

  /** Returns up to 500 seats with their guests. To get the next page, pass the last seat as `after`. */
  hall(after = ''): Promise<[seat: string, value: Seat][]> {
    return this.list({ after })
  }

  /** Returns the changes since an earlier response. */
  news(after?: string): Promise<Changes<Seat>> {
    return this.changes({ after })
  }
}
