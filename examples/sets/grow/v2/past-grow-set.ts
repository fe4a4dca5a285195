/**
 * The past adapter, which implements GrowSet on top of an IntSet. It remembers the elements that are deleted from the IntSet.
 * The migration gives it the elements that were deleted before the upgrade.
 */
import type { HostedSimulation, SimulationContext, StateWrite, Value } from 'upstart-peer'

export interface Ints {
  insert(x: number): Promise<void>
  contains(x: number): Promise<boolean>
}

export default class PastGrowSet implements HostedSimulation {
  static methods = { insert: 'mutator', contains: 'observer' } as const
  static intercepts: readonly string[] = ['delete']
  readonly context: SimulationContext<Ints>
  constructor(context: SimulationContext<Ints>) {
    this.context = context
  }
  insert(x: number) {
    return this.context.delegate.insert(x)
  }
  async contains(x: number) {
    return this.context.state.get(`deleted/${x}`) !== undefined || (await this.context.delegate.contains(x))
  }
  async intercept(_method: string, [x]: Value[]): Promise<StateWrite[]> {
    const isThere = await this.context.delegate.contains(x as number)
    return isThere ? [{ put: [`deleted/${x}`, x] }] : []
  }
}
