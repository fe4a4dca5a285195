import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { closeCallersFirst } from '../../../../node/peer/daemon/objects/shutdown-order.ts'

describe('V19: the order in which objects stop at a shutdown', () => {
  it('callers stop before their callees, and a cycle holds up nobody', async () => {
    const events: string[] = []
    const calls = { Store: ['Store'], Cart: ['Store', 'Front'], Front: ['Cart'] }
    const objects = Object.entries(calls).map(([name, callees]) => ({
      name,
      callees,
      close: async () => {
        events.push(name)
        events.push(await nextTurn('stopped'))
      }
    }))
    await closeCallersFirst(objects, 3_600_000)
    assert.deepEqual(events, ['Front', 'stopped', 'Cart', 'stopped', 'Store', 'stopped'])
  })

  it('a callee stops with the remaining time if its caller is slow', async () => {
    const given = Promise.withResolvers<number>()
    const caller = { name: 'Front', callees: ['Store'], close: async () => void (await given.promise) }
    await closeCallersFirst([caller, { name: 'Store', callees: [], close: async (ms) => given.resolve(ms) }], 50)
    assert.ok((await given.promise) < 50)
  })
})
