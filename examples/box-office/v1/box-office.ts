/** Sells the seats of a show. Prices are in euros. */
import type { ObjectContext } from 'upstart-peer'

export type Order = { price: number }

export default class BoxOffice {
  static methods = { sell: 'mutator', refund: 'mutator', order: 'observer', revenue: 'observer' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }

  sell(seat: string, price: number): void {
    if (this.order(seat) !== null) throw new Error(`${seat} is sold`)
    this.context.state.put(`order/${seat}`, { price })
    this.context.state.put('revenue/all', this.revenue() + price)
  }
  refund(seat: string): void {
    const order = this.order(seat)
    if (order === null) throw new Error(`${seat} is not sold`)
    this.context.state.delete(`order/${seat}`)
    this.context.state.put('revenue/all', this.revenue() - order.price)
  }
  order(seat: string): Order | null {
    return (this.context.state.get(`order/${seat}`) as Order | undefined) ?? null
  }
  revenue(): number {
    return (this.context.state.get('revenue/all') as number | undefined) ?? 0
  }
}
