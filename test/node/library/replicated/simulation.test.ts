import assert from 'node:assert/strict'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { mutator, observer, Replicated, simulationOf } from '../../../../node/library/replicated/index.ts'

/** The versions whose `start` and `stop` have run. */
const begun: string[] = []
const ended: string[] = []

class Cart extends Replicated<string> {
  static override methods = { ...Replicated.methods, put: mutator, get: observer }
  static override calls = { Cart: 1 }
  protected readonly of: string = '1'
  override async start(): Promise<void> {
    await super.start()
    begun.push(this.of)
  }
  override async stop(): Promise<void> {
    await super.stop()
    ended.push(this.of)
  }
  async put(name: string): Promise<void> {
    await this.change(name, () => ['there', null])
  }
  async get(name: string): Promise<string | null> {
    return (await this.read(name)) ?? null
  }
}
class Next extends Cart {
  protected override readonly of: string = '2'
}

describe('replicated classes as simulation objects', () => {
  it('the timers of a class run only in the current object, before and after an upgrade', async () => {
    const upgrade = { object: Next, becomes: 'Cart', past: simulationOf(Cart), future: simulationOf(Next) }
    const group = await createTestGroup({ classes: { Cart: { object: Cart, upgrades: [upgrade] } } })
    const [peer] = group.peers
    await peer!.object<typeof Cart>('Cart', 1).put('a')
    assert.equal(await peer!.object<typeof Next>('Cart', 2).get('a'), 'there')
    assert.deepEqual(begun, ['1'])
    await peer!.upgrade('Cart')
    await peer!.object<typeof Cart>('Cart', 1).put('b')
    assert.equal(await peer!.object<typeof Next>('Cart', 2).get('b'), 'there')
    await group.close()
    assert.deepEqual(
      [begun, ended],
      [
        ['1', '2'],
        ['1', '2']
      ]
    )
  })
})
