import assert from 'node:assert/strict'
import { createReadStream } from 'node:fs'
import { multiaddr } from '@multiformats/multiaddr'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { encodeArguments } from '../../../../node/base/encoding/call.ts'
import { createClient } from '../../../../node/index.ts'
import { injectFile } from '../../../../node/peer/bundles/injected-file.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import type { ObjectContext } from '../../../../src/index.ts'

const ADDRESS = multiaddr('/ip4/127.0.0.1/tcp/1')
const send = (...args: any[]) => encodeArguments({ class: 'Cart', version: 1, method: 'put', args })
const doubled = (inner: unknown) => Array.from({ length: 50 }).reduce((half) => [half, half], inner)

class Cart {
  static methods = { put: 'mutator', count: 'observer' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  async put(_: unknown, returnsAddress = false) {
    this.context.state.put('count', 1)
    return { address: returnsAddress ? ADDRESS : String(ADDRESS) }
  }
  count() {
    return this.context.state.get('count') ?? 0
  }
}

describe('H16: a value arrives as it was sent, or is refused', () => {
  it('the library refuses an argument that would change, and names its field', () => {
    const values = [ADDRESS, new URL('http://a/'), new (class Order {})(), { [Symbol('a')]: 1 }, /a/.exec('a')]
    for (const value of values)
      assert.throws(() => send('key', { home: [value] }), { executed: 'no', message: /in the field 1\.home\.0/ })
  })

  it('the library refuses a small value that would unfold beyond the limits', () => {
    const values = [
      doubled(1),
      doubled({}),
      Array(400_000).fill('x'.repeat(2 ** 20)),
      Array(400_000).fill(new Uint8Array(2 ** 20))
    ]
    for (const value of values) assert.throws(() => send(value), { name: 'PayloadTooLarge', executed: 'no' })
    assert.throws(() => send(new Array(2 ** 32 - 1)), { name: 'ApplicationError', executed: 'no' })
  })

  it('the library refuses a file without an end', async () => {
    const peer = undefined as never
    const path = '/dev/zero'
    const chunks = createReadStream(path)
    await assert.rejects(
      injectFile(peer, chunks[Symbol.asyncIterator]()).finally(() => chunks.destroy()),
      { name: 'Malformed' }
    )
    await assert.rejects(openUpgradeFile(path), { name: 'Malformed' })
    await assert.rejects(createClient({ root: path, peers: ['/ip4/127.0.0.1/tcp/1'] }), { name: 'Oversize' })
  })

  it('the largest values within the limits pass', () => {
    assert.equal(send(Array.from({ length: 499_000 }, () => ({ a: 'x'.repeat(12) }))).items, 1)
  })

  it('a test group refuses such an argument, and a mutator with such a result changes nothing', async () => {
    const group = await createTestGroup({ classes: { Cart: { object: Cart } } })
    try {
      const cart = group.peers[0]!.object('Cart', 1) as any
      await assert.rejects(cart.put({ address: ADDRESS }), { message: /in the field 0\.address/ })
      await assert.rejects(cart.put(1, true), { name: 'ApplicationError', message: /in the field address/ })
      assert.equal(await cart.count(), 0)
      assert.deepEqual(await cart.put(1), { address: String(ADDRESS) })
    } finally {
      await group.close()
    }
  })
})
