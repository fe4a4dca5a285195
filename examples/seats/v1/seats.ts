/** The seats of a show, each with a waiting list, replicated across a group (docs/tasks/replication.md). */
import { type Changes, mutator, observer, Replicated } from 'upstart-peer/replicated'

export type Seat = {
  guest: string
  waiting: string[]
}
export type Booking = 'booked' | 'waiting'

export default class Seats extends Replicated<Seat> {
  static override methods = {
    ...Replicated.methods,
    book: mutator,
    cancel: mutator,
    seat: observer,
    sold: observer,
    hall: observer,
    news: observer
  }
  static override calls = { Seats: 1 }

  book(seat: string, guest: string): Promise<Booking> {
    return this.change(seat, (found) => {
      if (found === undefined) return [{ guest, waiting: [] }, 'booked']
      if (found.guest === guest) return [found, 'booked']
      return [{ ...found, waiting: [...new Set([...found.waiting, guest])] }, 'waiting']
    })
  }

  /** Gives the seat to the first guest on the waiting list. Returns the guest who now has the seat. */
  cancel(seat: string, guest: string): Promise<string | null> {
    return this.change(seat, (found) => {
      if (found === undefined) return [found, null]
      const [next, ...waiting] = [found.guest, ...found.waiting].filter((one) => one !== guest)
      return next === undefined ? [undefined, null] : [{ guest: next, waiting }, next]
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
