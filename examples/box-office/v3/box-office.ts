/** Version 3: an order has a guest, and no ticket is free. */
import { nextForm } from 'upstart-peer/forms'
import Former, { type Order as OldOrder } from '../v2/box-office.ts'

export type Order = OldOrder & { guest: string }

export default class BoxOffice extends Former {
  static override form = nextForm(Former, {
    'order/': {
      from: (order: OldOrder, last?: Order): Order => ({ ...order, guest: last?.guest ?? 'unknown' }),
      to: ({ guest: _, ...order }: Order): OldOrder => order
    }
  })
  static override methods = { ...Former.methods, guestIn: 'observer' } as const

  override sell(seat: string, price: number, zone: string, guest: string = 'unknown'): void {
    if (price === 0) throw new Error('no ticket is free')
    super.sell(seat, price, zone)
    this.context.state.put(`order/${seat}`, { price, zone, guest })
  }
  guestIn(seat: string): string | null {
    return (this.order(seat) as Order | null)?.guest ?? null
  }

  /** Validates each entry that is written by a caller of an older version. */
  valid(key: string, order: Order): boolean {
    return !key.startsWith('order/') || order.price > 0
  }
}
