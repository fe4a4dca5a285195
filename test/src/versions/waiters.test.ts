import assert from 'node:assert/strict'
import { setImmediate as turn } from 'node:timers/promises'
import { MAX_WAITERS } from '../../../src/versions/waiters.ts'
import { gate, link, world } from './chain-fixture.ts'

const CONCURRENT = { kind: 'observer', concurrent: true } as const

/** Builds a chain whose class runs the functions that a test passes as arguments. */
async function running() {
  const contexts: any[] = []
  class Runner {
    static methods = { change: 'mutator', look: 'observer', run: CONCURRENT } as const
    readonly context: any
    constructor(context: any) {
      this.context = context
      contexts.push(context)
    }
    start(): void {}
    change(code: any) {
      return code(this.context)
    }
    look(code: any) {
      return code(this.context)
    }
    run(code: any) {
      return code(this.context)
    }
  }
  const made = await world([link(Runner, 1, 'past'), link(Runner, 2, 'current')])
  const call = (method: string, code: (context: any) => unknown, more = {}): Promise<any> =>
    made.chain.call({ version: 2, method, args: [code as any], callId: 'id', held: false, ...more })
  const put = (key: string) => call('change', ({ state }) => state.put(key, 'new'))
  const wait = (key: string, more = {}) => call('run', waitingFor(key), more)
  return { ...made, call, put, wait, current: contexts[0], past: contexts[1] }
}

const waitingFor = (key: string) => (context: any) =>
  context.waitFor(() => context.state.get(key), { prefix: key, timeoutMs: 60_000 })

const isPending = async (promise: Promise<unknown>): Promise<boolean> =>
  (await Promise.race([promise, turn().then(() => turn('pending'))])) === 'pending'

describe('V20 waiting for a change', () => {
  it('goes on only after the commit, and leaves no timer behind', async () => {
    const { call, put, store, timers } = await running()
    const waiting = call('run', async (context) => {
      await waitingFor('a')(context)
      return store.crash().space('object').get('a')
    })
    assert.ok(await isPending(waiting))
    await put('a')
    assert.equal(await waiting, 'new')
    assert.equal(timers.size, 0)
  })

  it('sees nothing of a mutator that is rolled back', async () => {
    const { call, wait, put } = await running()
    const { opened, open } = gate()
    const failing = call('change', async ({ state }) => {
      state.put('a', 'dirty')
      await opened
      throw new Error('no')
    })
    await turn()
    const waiting = wait('a')
    await turn()
    open()
    await assert.rejects(failing)
    assert.ok(await isPending(waiting))
    await put('a')
    assert.equal(await waiting, 'new')
  })

  it('misses no change that is committed while a check is running', async () => {
    const { call, put } = await running()
    const { opened, open } = gate()
    const waiting = call('run', (context) => {
      const check = async () => {
        const read = context.state.get('a')
        await opened
        return read
      }
      return context.waitFor(check, { prefix: 'a', timeoutMs: 60_000 })
    })
    await put('a')
    open()
    assert.equal(await waiting, 'new')
  })

  it('wakes for a deletion, and lets a check call a method that takes the lock', async () => {
    const { call, put } = await running()
    await put('a')
    const isGone = ({ state }: any) => state.get('a') === undefined
    const waiting = call('run', (context) =>
      context.waitFor(() => context.self.look(isGone), { prefix: '', timeoutMs: 1 })
    )
    assert.ok(await isPending(waiting))
    await call('change', ({ state }) => state.delete('a'))
    assert.equal(await waiting, true)
  })

  it("ends at its time limit, which stays below the call's deadline", async () => {
    const { wait, pass } = await running()
    for (const [leftMs, expected] of [
      [120_000, 60_000],
      [10_000, 9000],
      [1000, 800]
    ]) {
      const waiting = wait('a', { leftMs: () => leftMs })
      assert.equal(pass(), expected)
      assert.equal(await waiting, undefined)
    }
  })

  it('ends when its caller has gone', async () => {
    const { wait } = await running()
    const caller = gate()
    const onCancel = (listener: () => void) => {
      void caller.opened.then(listener)
      return () => undefined
    }
    const waiting = wait('a', { ticket: { cancelled: false, onCancel } })
    assert.ok(await isPending(waiting))
    caller.open()
    assert.equal(await waiting, undefined)
  })

  it('ends when a drain begins, and an object that goes on has a new signal and can wait again', async () => {
    const { chain, call, wait, put, current } = await running()
    const { draining } = current
    const twice = call('run', async (context) => [await waitingFor('a')(context), await waitingFor('a')(context)])
    assert.ok(await isPending(twice))
    await chain.drain()
    assert.deepEqual(await twice, [undefined, undefined])
    assert.equal(draining.aborted, true)
    chain.serve()
    assert.equal(current.draining.aborted, false)
    const again = wait('a')
    await put('a')
    assert.equal(await again, 'new')
  })

  it('ends in an adapter that is removed, but not in the object', async () => {
    const { chain, wait, current, past } = await running()
    const older = wait('a', { version: 1 })
    const newer = wait('a')
    await chain.remove([1], () => undefined)
    assert.equal(await older, undefined)
    assert.deepEqual([past.draining.aborted, current.draining.aborted], [true, false])
    assert.ok(await isPending(newer))
  })

  it('is refused under a lock, outside a call, and with bad arguments', async () => {
    const { call, wait, current } = await running()
    await assert.rejects(call('look', waitingFor('a')), { name: 'WouldBlock' })
    await assert.rejects(wait('a', { held: true }), { name: 'WouldBlock' })
    await assert.rejects(waitingFor('a')(current), /no call is running/)
    for (const options of [undefined, { timeoutMs: 1 }, { prefix: 'a' }, { prefix: 'a', timeoutMs: -1 }])
      await assert.rejects(
        call('run', (context) => context.waitFor(() => true, options)),
        /TypeError: waitFor needs/
      )
  })

  it('is bounded, still delivers news at the bound, and lets other calls in while many waiters wake', async () => {
    const { call, wait, put } = await running()
    let woken = 0
    const all = Array.from({ length: MAX_WAITERS }, () => wait('a').then(() => woken++))
    await assert.rejects(wait('a'), { name: 'Unavailable' })
    await put('b')
    assert.equal(await wait('b'), 'new')
    await put('a')
    await turn()
    assert.ok((await call('look', () => woken)) < MAX_WAITERS / 4)
    await Promise.all(all)
    assert.ok(await isPending(wait('c')))
    await assert.rejects(wait('c', { ticket: { cancelled: false, mayWait: false } }), { name: 'Unavailable' })
  })
})
