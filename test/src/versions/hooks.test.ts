import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import type { ObjectContext } from '../../../src/versions/author-api.ts'
import { gate, link, subtype, world } from './chain-fixture.ts'

class Outbox {
  static methods = { queue: 'mutator' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  queue(id: string): void {
    this.context.state.put(id, true)
  }
}

describe('chain: hooks', () => {
  it('V21: a flush that hangs is named by the health probe', async () => {
    const { opened, open } = gate()
    class Hanging extends Outbox {
      async flush(): Promise<void> {
        if (this.context.state.get('one') === true) await opened
      }
    }
    let now = 0
    const { chain, call } = await world([link(Hanging, 1, 'current')], { now: () => now })
    const written = call(1, 'queue', 'one')
    for (let turn = 0; turn < 3; turn++) await setImmediate()
    now = 60_000
    await chain.health()
    now += 1
    await assert.rejects(chain.health(), /^Error: Hanging@1 hangs: its hook flush\(\) has not returned within 60 s$/)
    open()
    await written
    await chain.health()
  })

  it('V21: the stop of the whole object may take longer', async () => {
    const stopping = gate()
    const stopped = gate()
    class Slow extends Outbox {
      stop(): Promise<void> {
        stopping.open()
        return stopped.opened
      }
    }
    let now = 0
    const { chain } = await world([link(Slow, 1, 'current')], { now: () => now })
    const ended = chain.stop()
    await stopping.opened
    now = 300_000
    await assert.doesNotReject(chain.health())
    stopped.open()
    await ended
  })

  it('V21: the start of an adapter is named, because it holds the lock of a serving object', async () => {
    class Future extends Outbox {
      start(): Promise<void> {
        return gate().opened
      }
    }
    let now = 0
    const { chain } = await world([link(Outbox, 1, 'current')], { now: () => now })
    void chain.add(link(Future, 2, 'future'))
    await setImmediate()
    now = 60_001
    await assert.rejects(chain.health(), /Future@2 hangs: its hook start/)
  })

  it('V21: a method that an adapter has to offer runs only when it is called', async () => {
    const names = ['start', 'initial', 'flush', 'health', 'stop']
    const ran: string[] = []
    class Past extends Outbox {
      static override methods = { ...Outbox.methods, ...Object.fromEntries(names.map((name) => [name, 'mutator'])) }
    }
    for (const name of names) Object.assign(Past.prototype, { [name]: () => void ran.push(name) })
    const { chain, call } = await world([subtype(Past, 1), link(Past, 2, 'past'), link(Outbox, 3, 'current')])
    await call(3, 'queue', 'one')
    await chain.health()
    await call(1, 'flush')
    await chain.stop()
    assert.deepEqual(ran, ['flush'])
  })
})
