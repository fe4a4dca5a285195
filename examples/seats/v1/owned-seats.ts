/** Each seat is owned by one member of the group. Callers specify the roster that determines the owner (docs/tasks/replication.md). */
import type { ObjectContext } from 'upstart-peer'

type Seat = { guest: string; waiting: string[] }

export default class OwnedSeats {
  static methods = { book: 'mutator', seat: 'observer', release: 'mutator', take: 'mutator' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }

  book(seat: string, guest: string): 'booked' | 'waiting' {
    const booked = this.seat(seat) ?? { guest, waiting: [] }
    if (booked.guest !== guest && !booked.waiting.includes(guest)) booked.waiting.push(guest)
    this.context.state.put(`seat/${seat}`, booked)
    return booked.guest === guest ? 'booked' : 'waiting'
  }

  seat(seat: string): Seat | null {
    const { state } = this.context
    if (state.get(`moved/${seat}`) === true) throw new Error(`seat ${seat} has moved: name the newer roster`)
    return (state.get(`seat/${seat}`) as Seat | undefined) ?? null
  }

  /** Hands a seat over to another member. This member no longer sells it. */
  release(seat: string): Seat | null {
    const { state } = this.context
    state.put(`moved/${seat}`, true)
    return (state.get(`seat/${seat}`) as Seat | undefined) ?? null
  }

  /** Takes over a released seat. A retry does not overwrite bookings that were made here in the meantime. */
  take(seat: string, released: Seat | null): void {
    const { state } = this.context
    if (state.get(`moved/${seat}`) !== true && state.get(`seat/${seat}`) !== undefined) return
    state.delete(`moved/${seat}`)
    if (released === null) state.delete(`seat/${seat}`)
    else state.put(`seat/${seat}`, released)
  }
}
