import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import { calledObject } from '../../../src/versions/called-object.ts'

describe('the proxy of a called object', () => {
  const called: string[] = []
  const call = async (method: string): Promise<number> => called.push(method)
  beforeEach(() => called.splice(0))

  it("makes no call for the language's own protocols", async () => {
    const proxy = calledObject(call)
    await proxy['put']!()
    assert.equal(await Promise.resolve(proxy), proxy)
    assert.equal(JSON.stringify({ proxy }), '{"proxy":{}}')
    assert.deepEqual([`${proxy}`, [proxy].toLocaleString(), Number(proxy)], ['[object Object]', '[object Object]', NaN])
    assert.equal(proxy.constructor, Object)
    assert.match(inspect(proxy), /put/)
    assert.deepEqual(called, ['put'])
  })

  it('lets an adapter forward a declared method that has the name of such a protocol', async () => {
    await calledObject(call, (method) => method === 'toJSON')['toJSON']!()
    assert.deepEqual(called, ['toJSON'])
  })
})
