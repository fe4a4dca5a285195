/** The past adapter, which implements the stock of version 1 on peers that run version 2. */
import type { SimulationContext } from 'upstart-peer'

export default class PastStock {
  static methods = { count: 'observer', add: 'mutator', take: 'mutator' } as const
  readonly context: SimulationContext
  constructor(context: SimulationContext) {
    this.context = context
  }

  async count(article: string): Promise<number> {
    const lots: Record<string, number> = await this.context.delegate.where(article)
    return Object.values(lots).reduce((all, one) => all + one, 0)
  }
  async add(article: string, number: number): Promise<null> {
    return await this.context.delegate.put(article, number, 'floor')
  }
  async take(article: string, number: number): Promise<boolean> {
    return (await this.context.delegate.draw(article, number)) !== null
  }
}
