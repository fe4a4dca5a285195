/**
 * The future adapter, which implements a depot on peers that still run version 1. The program counts the articles, and the
 * adapter records where they are stored.
 */
import type { HostedSimulation, SimulationContext, StateWrite, Value } from 'upstart-peer'

/** Maps each place to a quantity. Articles that have no other place are on the floor. */
type Lots = Record<string, number>

const sum = (lots: Lots): number => Object.values(lots).reduce((all, one) => all + one, 0)

/** Chooses the places to take articles from: the floor first, then the other places by name, as version 2 does. */
function drawn(lots: Lots, number: number): Lots {
  const from: Lots = {}
  const { floor = 0, ...rest } = lots
  for (const [place, there] of [['floor', floor] as const, ...Object.entries(rest).sort()]) {
    const part = Math.min(there, number - sum(from))
    if (part > 0) from[place] = part
  }
  return from
}

const less = (lots: Lots, by: Lots): Lots =>
  Object.fromEntries(
    Object.entries(lots)
      .map(([place, number]) => [place, number - (by[place] ?? 0)] as const)
      .filter(([, number]) => number > 0)
  )

export default class FutureDepot implements HostedSimulation {
  static methods = { where: 'observer', put: 'mutator', draw: 'mutator', move: 'mutator' } as const
  static intercepts = ['take'] as const
  readonly context: SimulationContext
  constructor(context: SimulationContext) {
    this.context = context
  }

  async where(article: string): Promise<Lots> {
    const placed = (this.context.state.get(`placed/${article}`) ?? {}) as Lots
    const floor = (await this.context.delegate.count(article)) - sum(placed)
    return floor > 0 ? { floor, ...placed } : placed
  }

  async put(article: string, number: number, place: string): Promise<void> {
    const lots = await this.where(article)
    await this.context.delegate.add(article, number)
    this.#place(article, { ...lots, [place]: (lots[place] ?? 0) + number })
  }

  async draw(article: string, number: number): Promise<Lots | null> {
    const lots = await this.where(article)
    if (!(await this.context.delegate.take(article, number))) return null
    const from = drawn(lots, number)
    this.#place(article, less(lots, from))
    return from
  }

  async move(article: string, number: number, source: string, target: string): Promise<boolean> {
    const lots = await this.where(article)
    if ((lots[source] ?? 0) < number) return false
    const left = less(lots, { [source]: number })
    this.#place(article, { ...left, [target]: (left[target] ?? 0) + number })
    return true
  }

  /** When a version 1 client takes articles, the adapter must also remove them from their places. */
  async intercept(_method: string, [article, number]: Value[]): Promise<StateWrite[]> {
    const lots = await this.where(article as string)
    if (sum(lots) < (number as number)) return []
    const { floor: _, ...placed } = less(lots, drawn(lots, number as number))
    return [{ put: [`placed/${article}`, placed] }]
  }

  #place(article: string, { floor: _, ...placed }: Lots): void {
    this.context.state.put(`placed/${article}`, placed)
  }
}
