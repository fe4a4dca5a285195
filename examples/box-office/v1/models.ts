/** A model of the stored state after each call. "upstart check" compares the class with this model. */
import { alike, defineType, oneOf } from 'upstart-peer/spec'
import type { Order } from './box-office.ts'

export type Stored<Kind> = Readonly<Record<string, Kind | number>>
export const seat = alike('A1', 'A2')

export function without<Kind>(stored: Stored<Kind>, key: string): Stored<Kind> {
  const { [key]: _, ...others } = stored
  return others
}

const orderIn = (stored: Stored<Order>, seat: string) => stored[`order/${seat}`] as Order | undefined
const revenueIn = (stored: Stored<Order>) => (stored['revenue/all'] as number | undefined) ?? 0

export const BoxOffice = defineType({
  initial: {} as Stored<Order>,
  methods: ({ observer, mutator }) => ({
    sell: mutator([seat, oneOf(10, 12.5)], (stored, seat, price) => {
      if (orderIn(stored, seat) !== undefined) throw new Error(`${seat} is sold`)
      return { ...stored, [`order/${seat}`]: { price }, 'revenue/all': revenueIn(stored) + price }
    }),
    refund: mutator([seat], (stored, seat) => {
      const order = orderIn(stored, seat)
      if (order === undefined) throw new Error(`${seat} is not sold`)
      return { ...without(stored, `order/${seat}`), 'revenue/all': revenueIn(stored) - order.price }
    }),
    order: observer([seat], (stored, seat) => orderIn(stored, seat) ?? null),
    revenue: observer([], revenueIn)
  })
})
