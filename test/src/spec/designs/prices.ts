/** Designs for orders that get their prices from another class. */
import { alike, defineSpec, defineType, oneOf } from '../../../../src/spec/index.ts'
import { type Design, Kept, passing } from './design.ts'

const PRICES: Readonly<Record<string, number>> = { cup: 100, pot: 900 }
const order = alike('a', 'b')
const article = oneOf('cup', 'pot')
type Totals = Readonly<Record<string, number>>
const add = (all: Totals, order: string, article: string, count = 1): Totals => ({
  ...all,
  [order]: (all[order] ?? 0) + count * PRICES[article]!
})
const total = (all: Totals, order: string) => all[order] ?? 0
const specWith = (others: { Prices?: Record<number, Record<string, (article: string) => number>> }) =>
  defineSpec({
    old: defineType({
      initial: {} as Totals,
      methods: ({ mutator, observer }) => ({
        add: mutator([order, article], (all, order, article) => add(all, order, article)),
        total: observer([order], total)
      })
    }),
    new: defineType({
      initial: {} as Totals,
      methods: ({ mutator, observer }) => ({
        add: mutator([order, article, oneOf(1, 2)], add),
        total: observer([order], total)
      })
    }),
    others
  })

/** The new version of Prices returns whole euros. */
const others = {
  Prices: {
    1: { price: (article: string) => PRICES[article]! },
    2: { price: (article: string) => PRICES[article]! / 100 }
  }
}
class OldOrders extends Kept {
  static methods = { add: 'mutator', total: 'observer' }
  static calls: Record<string, number> = { Prices: 1 }
  async add(order: string, article: string, count = 1) {
    this.keep(order, this.total(order) + count * (await this.priceOf(article)))
  }
  async priceOf(article: string): Promise<number> {
    return await (this.context as any).call('Prices', 'price', [article])
  }
  total(order: string) {
    return this.kept(order, 0)
  }
}
class NewOrders extends OldOrders {
  static override calls = { Prices: 2 }
  override async priceOf(article: string) {
    return (await super.priceOf(article)) * 100
  }
}
/** Treats a price that it could not fetch as zero. */
class HastyOrders extends NewOrders {
  override async priceOf(article: string) {
    return await super.priceOf(article).catch(() => 0)
  }
}
const bought = {
  old: OldOrders,
  future: passing(OldOrders.methods, {
    async add(this: Kept, order: any, article: any, count: any) {
      for (let left = count; left > 0; left--) await this.context.delegate.add(order, article)
    }
  }),
  past: passing(OldOrders.methods)
}

export const prices: Readonly<Record<string, Design>> = {
  'orders ask another class for prices': { ...bought, spec: specWith(others), next: NewOrders, wrong: null },
  'orders take the answer of a version for that of another': {
    ...bought,
    spec: specWith(others),
    next: class extends OldOrders {
      static override calls = { Prices: 2 }
    },
    wrong: /total\(\w\)@\d returns 1, expected 100/
  },
  'orders cost nothing while prices cannot be had': {
    ...bought,
    spec: specWith(others),
    next: HastyOrders,
    wrong: /total\(\w\)@\d returns 0, expected 100/
  },
  'a class whose answers are not specified': {
    ...bought,
    spec: specWith({}),
    next: NewOrders,
    wrong: /Prices@1\.price; .*"others"/
  }
}
