/** A running object takes the number of a rollback that restores its code. */
import assert from 'node:assert/strict'
import type { SimulationContext } from '../../../src/versions/author-api.ts'
import { type Code, link, world } from './chain-fixture.ts'

/** Its count is volatile, so it shows whether the instance was kept. */
class Counter {
  static methods = { next: 'mutator' } as const
  #count = 0
  next(): number {
    this.#count += 1
    return this.#count
  }
}

class Negating {
  static methods = { next: 'mutator' } as const
  readonly context: SimulationContext
  constructor(context: SimulationContext) {
    this.context = context
  }
  async next(): Promise<number> {
    return -(await this.context.delegate.next())
  }
}

class Starting extends Negating {
  static override methods = { next: 'mutator', starts: 'observer' } as const
  start(): void {
    this.context.state.put('starts', (this.starts() ?? 0) + 1)
  }
  starts(): number | undefined {
    return this.context.state.get('starts') as number | undefined
  }
}

class Unhealthy extends Negating {
  health(): void {
    throw new Error('it is unwell')
  }
}

const pasts = (second: unknown) => [link(Negating, 1, 'past'), link(second as Code, 2, 'past')]
const THIRD = link(Counter, 3, 'current')

describe('an object that is renumbered', () => {
  it('L27: keeps its instance, and serves the skipped version and later ones', async () => {
    const { chain, call } = await world([link(Counter, 1, 'current')])
    assert.equal(await call(1, 'next'), 1)
    await chain.renumber(THIRD, pasts(Negating), false)
    await chain.add(link(Negating, 4, 'future'))
    const responses = [await call(1, 'next'), await call(2, 'next'), await call(3, 'next'), await call(4, 'next')]
    assert.deepEqual(responses, [2, -3, 4, -5])
  })

  it('L27: is left as it was by a trial, whether or not that succeeds', async () => {
    const { chain, call } = await world([link(Counter, 1, 'current')])
    await assert.rejects(chain.renumber(THIRD, pasts(Unhealthy), true), /unwell/)
    await chain.renumber(THIRD, pasts(Starting), true)
    await assert.rejects(call(2, 'next'), { name: 'Unavailable' })
    await chain.renumber(THIRD, pasts(Starting), false)
    assert.deepEqual([await call(2, 'starts'), await call(3, 'next')], [1, 1])
  })

  it('L27: is refused while a future adapter runs', async () => {
    const { chain } = await world([link(Counter, 1, 'current'), link(Negating, 2, 'future')])
    await assert.rejects(chain.renumber(THIRD, pasts(Negating), true), /has to restart/)
  })
})
