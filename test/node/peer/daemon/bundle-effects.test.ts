import assert from 'node:assert/strict'
import { Uploads } from '../../../../node/peer/daemon/bundle-effects.ts'

describe('outgoing pieces', () => {
  const begin = (bytesPerSecond: number | null) => {
    const sent: string[] = []
    const uploads = new Uploads({
      bytesPerSecond,
      read: async () => new Uint8Array(1000),
      send: async (peer, _, index) => void sent.push(`${peer} ${index}`)
    })
    return { uploads, sent }
  }

  it('without an upload limit, no piece waits', async () => {
    const { uploads, sent } = begin(null)
    await Promise.all([1, 2, 3].map((index) => uploads.send('a', 'bundle', index)))
    assert.deepEqual([sent.length, uploads.sentBytes], [3, 3000])
  })

  it('O7: the pieces for one peer are sent in order, even if a read is slow or fails', async () => {
    const sent: string[] = []
    const reads = [0, 1, 2].map(() => Promise.withResolvers<Uint8Array>())
    const uploads = new Uploads({
      bytesPerSecond: null,
      read: (_, index) => reads[index]!.promise,
      send: async (peer, _, index) => void sent.push(`${peer} ${index}`)
    })
    const all = Promise.allSettled([0, 1, 2].map((index) => uploads.send('a', 'bundle', index)))
    reads[2]!.resolve(new Uint8Array(1))
    reads[1]!.reject(new Error('the disk has failed'))
    await uploads.send('b', 'bundle', 2)
    reads[0]!.resolve(new Uint8Array(1))
    assert.equal((await all)[1]!.status, 'rejected')
    assert.deepEqual(sent, ['b 2', 'a 0', 'a 2'])
  })

  it('with an upload limit, each piece waits for the transfer time of the earlier pieces', async () => {
    // 1000 bytes take more than a day.
    const { uploads, sent } = begin(0.01)
    const waiting = [1, 2].map((index) => uploads.send('a', 'bundle', index))
    await new Promise((resolve) => setImmediate(resolve))
    assert.deepEqual([sent, uploads.sentBytes], [['a 1'], 1000])
    uploads.close()
    await Promise.all(waiting)
    assert.deepEqual(sent, ['a 1'], 'a peer that stops sends nothing more')
  })
})
