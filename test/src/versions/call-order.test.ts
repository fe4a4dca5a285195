import assert from 'node:assert/strict'
import type { ObjectContext } from '../../../src/versions/author-api.ts'
import { isPosition, nestedPosition, positionAt, precedes } from '../../../src/versions/call-order.ts'
import { gate, link, settle, world } from './chain-fixture.ts'

/** The clock of the fixture stands at 0, so all these calls look newer than the drain, as if their peer's clock were ahead. */
const at = (ms: number, ...numbers: number[]): string => numbers.reduce(nestedPosition, positionAt(ms))

async function begin(calls: Record<string, number> = { Waiter: 1 }) {
  const gates: ReturnType<typeof gate>[] = []
  let context!: ObjectContext
  class Waiter {
    static methods = { wait: { kind: 'observer', concurrent: true } } as const
    static calls = calls
    constructor(given: ObjectContext) {
      context = given
    }
    async wait(isCalling: boolean): Promise<void> {
      const own = gate()
      gates.push(own)
      if (isCalling) await context.object('Waiter').wait()
      await own.opened
    }
  }
  const { chain, outward } = await world([link(Waiter, 1, 'current')])
  /** Returns whether the call is served. It then runs until `finishOldest` ends it. */
  const offer = (position?: string, held = false): boolean => {
    try {
      void chain.answer({ version: 1, method: 'wait', args: [], callId: 'one', held, position })
      return true
    } catch (error) {
      assert.equal((error as Error).name, 'Unavailable')
      return false
    }
  }
  const finishOldest = (): Promise<void> => {
    gates.shift()!.open()
    return settle()
  }
  return { chain, outward, context, offer, finishOldest }
}

describe('V19: the calls that a draining chain serves', () => {
  it('a call precedes its callers at any depth', () => {
    const line = [at(5)]
    for (let depth = 0; depth < 40; depth++) line.push(nestedPosition(line.at(-1)!, 7 ** (depth % 12)))
    assert.ok(line.every(isPosition))
    for (const caller of line) assert.ok(precedes(line.at(-1)!, caller))
  })

  it('serves the calls that precede a running call, and no others', async () => {
    const { chain, offer } = await begin()
    offer(at(50, 9))
    void chain.drain()
    for (const position of [at(50, 9, 1, 1), at(50, 8), at(9, 100)]) assert.equal(offer(position), true, position)
    for (const position of [undefined, at(50), at(50, 10), at(100, 1)])
      assert.equal(offer(position), false, String(position))
    assert.equal(offer(undefined, true), false)
  })

  for (const [source, positionOf, held] of [
    ['a peer whose clock is behind', (number: number) => at(number, 1), false],
    ['one long call', (number: number) => at(1, number), false],
    ['callers that hold locks', (number: number) => at(100 + number, 1), true]
  ] as const)
    it(`overlapping calls from ${source} do not keep the drain from ending`, async () => {
      const { chain, offer, finishOldest } = await begin()
      offer(at(50, 1))
      const drained = chain.drain()
      assert.equal(offer(positionOf(1), held), true)
      await finishOldest()
      assert.equal(offer(positionOf(2), held), false)
      assert.equal(offer(nestedPosition(positionOf(1), 1), held), true)
      await finishOldest()
      await finishOldest()
      await drained
      assert.equal(offer(at(0, 1), held), false)
    })

  it('a late call may wait for the holder of a lock too, but that holder lets in no ordinary calls', async () => {
    const { chain, offer, finishOldest } = await begin()
    offer(at(50, 1))
    void chain.drain()
    offer(at(40, 1))
    await finishOldest()
    assert.equal(offer(at(70, 1), true), true)
    assert.equal(offer(at(60, 1)), false)
  })

  it('serves the nested call of a method that background work has called', async () => {
    const { chain, outward, context, offer } = await begin()
    void context.self.wait(true)
    await settle()
    void chain.drain()
    assert.equal(offer(outward[0]!.position), true)
  })

  it('V22 a call can come back through a provided function', async () => {
    const { chain, context, offer } = await begin({})
    offer(at(50, 1))
    await context.provided.publish()
    void chain.drain()
    assert.equal(offer(at(50, 1, 1, 1), true), true)
  })

  it('an object that calls nobody serves no further calls', async () => {
    const { chain, offer } = await begin({})
    offer(at(50, 1))
    void chain.drain()
    assert.equal(offer(at(1, 1), true), false)
  })
})
