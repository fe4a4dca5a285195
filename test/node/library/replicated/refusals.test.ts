import assert from 'node:assert/strict'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { mutator, Replicated } from '../../../../node/library/replicated/index.ts'
import { CallMetrics } from '../../../../node/peer/daemon/calls/call-metrics.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'

class Cart extends Replicated<string> {
  static override methods = { ...Replicated.methods, put: mutator }
  static override calls = { Cart: 1 }
  put(name: string): Promise<string> {
    return this.change(name, () => ['there', 'done'])
  }
}

const errorOf = (call: Promise<unknown>): Promise<Error> =>
  call.then(
    () => assert.fail('it was answered'),
    (error: Error) => error
  )

describe('a member that catches up after its restart', () => {
  it('E5: refusing to vote does not count as a failure of the version, but other errors do', async () => {
    const group = await createTestGroup({ classes: { Cart: { object: Cart } }, peers: 3 })
    try {
      const [first, ...others] = group.peers
      for (const other of others) other.isReachable = false
      await first!.restart('Cart')
      const cart = first!.object<Cart>('Cart')
      const vote = { ask: 'prepare', cell: 'ann', ballot: '000000000000001.000000.m0' } as const
      const refusal = await errorOf(cart.replicaVote(vote))
      assert.match(refusal.message, /does not vote yet/)
      const wrong = await errorOf(cart.replicaVote({ ...vote, ballot: '' }))
      const failed = (error: Error): number => {
        const told: Event[] = []
        let now = 0
        const metrics = new CallMetrics({ post: (event) => told.push(event), now: () => now })
        for (let call = 0; call < 128; call++, now += 1000) metrics.onCallEnded('Cart', 1, error)
        metrics.onStopped('Cart', 1)
        return (told[0] as Extract<Event, { type: 'measured' }>).failed
      }
      assert.deepEqual([failed(refusal), failed(wrong)], [0, 128])
    } finally {
      await group.close()
    }
  })
})
