import assert from 'node:assert/strict'
import { Uploads } from '../../../node/daemon/bundle-effects.ts'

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
