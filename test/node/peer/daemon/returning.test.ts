import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { watchReturn } from '../../../../node/peer/daemon/joining/return-request.ts'
import { openStore, type Store } from '../../../../node/peer/store/store.ts'
import { returnPeer } from '../../../../node/platform/export/return-peer.ts'

describe('the return of a peer that has left (SPEC O12)', () => {
  let data: string
  let store: Store | undefined
  beforeEach(async () => {
    data = await mkdtemp(join(tmpdir(), 'return-'))
  })
  afterEach(async () => {
    store?.close()
    store = undefined
    await rm(data, { recursive: true })
  })

  /** Creates the store of a peer that left in incarnation `away` and is now in `incarnation`. */
  function left(incarnation: number, away: number): void {
    store = openStore(data)
    const put: [string, unknown][] = [
      ['peer', { format: 1, incarnation }],
      ['away', away]
    ]
    store.commit({ put, delete: [] })
  }

  const isUsage = { name: 'Usage' }

  it('O12: the return of a stopped peer is written to its store, once', async () => {
    left(3, 3)
    store!.close()
    assert.equal(await returnPeer(data), 'stopped')
    store = openStore(data)
    assert.equal(store.read().has('away'), false)
    store.close()
    await assert.rejects(returnPeer(data), { ...isUsage, message: /has not left/ })
  })

  it('O12: a peer that an earlier release returned by starting it is not away', async () => {
    left(4, 3)
    store!.close()
    await assert.rejects(returnPeer(data), isUsage)
  })

  it('a directory without a peer is refused, and no peer is created in it', async () => {
    await assert.rejects(returnPeer(join(data, 'none')), { ...isUsage, message: /--data/ })
    await assert.rejects(returnPeer(data), isUsage)
  })

  it('O12: the process that owns the store is asked, and answers when the return is durable', async () => {
    left(3, 3)
    const stop = watchReturn(data, () => store!.commit({ put: [], delete: ['away'] }))
    assert.equal(await returnPeer(data), 'joined')
    assert.equal(store!.read().has('away'), false)
    stop()
  })
})
