/** SPEC C61: the steps of `deploy` share a connection only while it is known to work. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { Connection } from '../../../../node/cli/connection.ts'
import { KeptConnection } from '../../../../node/cli/fleet/kept-connection.ts'

describe('the connection that the steps of a command share', () => {
  function setUp(status: () => Promise<unknown> = async () => 'fine') {
    const counts = { opened: 0, closed: 0 }
    const kept = new KeptConnection()
    const open = async (): Promise<Connection> => {
      counts.opened += 1
      const close = async (): Promise<void> => {
        counts.closed += 1
      }
      return { status, close } as unknown as Connection
    }
    return { counts, kept, borrow: (addresses = 'a') => kept.borrow(addresses, open) }
  }

  it('passes to the next step, and is closed at the end', async () => {
    const { counts, kept, borrow } = setUp()
    for (const _ of [1, 2, 3]) {
      const connection = await borrow()
      assert.equal(await connection.status(), 'fine')
      await connection.close()
    }
    assert.deepEqual(counts, { opened: 1, closed: 0 })
    await kept[Symbol.asyncDispose]()
    assert.deepEqual(counts, { opened: 1, closed: 1 })
  })

  it('is not shared by concurrent steps, or by steps that name other peers', async () => {
    const { counts, borrow } = setUp()
    for (const connection of [await borrow(), await borrow()]) await connection.close()
    await borrow('b')
    assert.deepEqual(counts, { opened: 3, closed: 2 })
  })

  it('is replaced after a build', async () => {
    const { counts, borrow } = setUp()
    await (await borrow()).close()
    const later = performance.now() + 60_000
    const now = mock.method(performance, 'now', () => later)
    await borrow().finally(() => now.mock.restore())
    assert.deepEqual(counts, { opened: 2, closed: 1 })
  })

  const requests = { 'has failed': () => Promise.reject(new Error('lost')), hangs: () => new Promise(() => undefined) }
  for (const [what, status] of Object.entries(requests))
    it(`is closed if a request ${what}`, async () => {
      const { counts, borrow } = setUp(status)
      const connection = await borrow()
      await Promise.race([Promise.allSettled([connection.status()]), new Promise(setImmediate)])
      await connection.close()
      assert.deepEqual(counts, { opened: 1, closed: 1 })
    })
})
