import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Client, RunningPeer } from '../../../../node/index.ts'
import { DashboardTokens } from '../../../../node/peer/dashboard/tokens.ts'
import { generateKeyFiles, readSeed } from '../../../../node/peer/keys/operator-keys.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { signStatement } from '../../../../src/trust/signed-metadata.ts'
import { LiveFleet } from '../../../harness/fleet.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'

const GUARDED = ['status', 'history', 'schedule', 'matrix', 'events', 'events/abridged', '%73tatus'].map(
  (name) => `/api/${name}`
)

describe("the dashboard's port of a private fleet", function () {
  this.timeout(120_000)
  let fleet: LiveFleet
  let peer: RunningPeer
  let watcher: Client
  let watcherId: string

  async function codeOf(path: string, init?: RequestInit): Promise<number> {
    const response = await fetch(new URL(path, peer.http!), init)
    await response.body?.cancel()
    return response.status
  }

  before(async () => {
    fleet = await LiveFleet.create(0, true)
    peer = await fleet.embed('p0', 'g0', { http: '127.0.0.1:0', ticket: await fleet.admit('p0') })
    const key = join(fleet.directory, 'watcher.key')
    await generateKeyFiles(key)
    watcherId = (await createPeerKey(await readSeed(key))).peer
    const ticket = await fleet.admit('watcher', { peer: watcherId, as: 'watcher' })
    watcher = await fleet.client(undefined, { ticket, key })
  })
  after(async () => await fleet.close())

  it('W4: only the page, the health checks and the metrics need no token', async () => {
    for (const path of ['/', '/healthz', '/readyz', '/metrics']) assert.equal(await codeOf(path), 200, path)
    for (const path of GUARDED) {
      for (const query of ['', '?token=', '?token=wrong', '?token=a&token=b'])
        assert.equal(await codeOf(path + query), 401, path + query)
      assert.equal(await codeOf(`${path}?token=${peer.httpToken}`), 200, path)
    }
  })

  it('W4: the token of a ticket holder reveals no other, and ends with a revocation', async () => {
    const { searchParams } = new URL((await watcher.status()).http!)
    const headers = { authorization: `Bearer ${searchParams.get('token')}` }
    const response = await fetch(new URL('/api/status', peer.http!), { headers })
    assert.equal(response.status, 200)
    assert.ok(!(await response.text()).includes(peer.httpToken!))
    assert.notEqual(headers.authorization, `Bearer ${peer.httpToken}`)
    const streams = await Promise.all(
      ['/api/events', '/api/events/abridged'].map((path) => fetch(new URL(path, peer.http!), { headers }))
    )
    const body = { format: 1, fleet: fleet.keys.trust.fleet, sequence: 1, note: 'has left', what: 'revoke' } as const
    await watcher.injectStatement(signStatement({ ...body, peer: watcherId, upTo: 1 }, FAR, [fleet.keys.admission]))
    assert.equal(await codeOf('/api/status', { headers }), 401)
    const signal = AbortSignal.timeout(20_000)
    for (const { body: events } of streams) {
      const chunks: string[] = []
      const reader = new WritableStream<string>({ write: (chunk) => void chunks.push(chunk) })
      await assert.rejects(events!.pipeThrough(new TextDecoderStream()).pipeTo(reader, { signal }), {
        name: 'TypeError'
      })
      assert.doesNotMatch(chunks.join(''), /has left/)
    }
  })
})

describe('a token for the dashboard', () => {
  const tokensOf = (hash: string, seed = 1) =>
    new DashboardTokens(
      { roots: { trust: { isPrivate: true, root: { hash } } }, statements: { revokedUpTo: () => 0 } } as never,
      new Uint8Array(32).fill(seed)
    )
  const token = tokensOf('first').issue({ peer: 'ann', number: 5, expires: 1000 })

  it('W4: it survives a restart, but not its ticket, a new root, an edit or another peer', () => {
    assert.equal(tokensOf('first').accepts(token, 999), true)
    assert.equal(tokensOf('first').accepts(token, 1000), false)
    assert.equal(tokensOf('second').accepts(token, 0), false)
    assert.equal(tokensOf('first').accepts(token.replace('.5.', '.6.'), 0), false)
    assert.equal(tokensOf('first', 2).accepts(token, 0), false)
  })
})
