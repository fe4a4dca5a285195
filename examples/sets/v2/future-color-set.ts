/**
 * The future adapter, which implements ColorSet on top of an IntSet and rejects no calls. It keeps a table of colours. It
 * intercepts version 1 calls, and forgets an element's colour when such a call deletes the element or inserts it while it is
 * absent.
 */
import type { Effect, HostedSimulation, SimulationContext, StateWrite, Value } from 'upstart-peer'
import type IntSet from '../v1/int-set.ts'

type Delegate = { [M in 'insert' | 'delete' | 'contains']: (x: number) => Promise<Awaited<ReturnType<IntSet[M]>>> }

export default class FutureColorSet implements HostedSimulation {
  static methods = { insertColor: 'mutator', delete: 'mutator', contains: 'observer', getColor: 'observer' } as const
  static intercepts = ['insert', 'delete'] as const
  readonly context: SimulationContext<Delegate>
  constructor(context: SimulationContext<Delegate>) {
    this.context = context
  }
  async insertColor(x: number, color: string) {
    this.context.state.put(`color/${x}`, color)
    await this.context.delegate.insert(x)
  }
  async delete(x: number) {
    this.context.state.delete(`color/${x}`)
    await this.context.delegate.delete(x)
  }
  contains(x: number) {
    return this.context.delegate.contains(x)
  }
  async getColor(x: number) {
    if (!(await this.context.delegate.contains(x))) return null
    return this.context.state.get(`color/${x}`) ?? 'blue'
  }
  async intercept(method: string, [x]: Value[]): Promise<StateWrite[]> {
    if (method === 'insert' && (await this.context.delegate.contains(x as number))) return []
    return [{ delete: `color/${x}` }]
  }
  /** Describes a version 1 call as version 2 calls, for adapters of later versions that are stacked on this adapter. */
  async effects(method: string, [x]: Value[]): Promise<Effect[]> {
    if (method === 'delete') return [['delete', x]]
    return (await this.contains(x as number)) ? [] : [['insertColor', x, 'blue']]
  }
}
