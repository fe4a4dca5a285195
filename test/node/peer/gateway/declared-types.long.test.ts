/** SPEC N13 and N34 on real peers, of which one hosts the class, and the other has only a gateway. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import type { Client, RunningPeer } from '../../../../node/index.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { envelopeOf } from '../../library/forms/packed-versions.ts'

const BOUND_MS = 120_000
const STORE = `export default class Store {
  static methods = { kinds: 'observer', hosts: 'observer' } as const
  static calls = { Store: 1 }
  readonly context: any
  constructor(context: any) { this.context = context }
  kinds(bytes: Uint8Array, plain: { base64: string }, at: Date, count: bigint): string[] {
    return [bytes instanceof Uint8Array, plain.base64, at instanceof Date, typeof count].map(String)
  }
  hosts(): Promise<unknown> { return this.context.hosts('Store') }
}`

describe('a peer that does not host a class', function () {
  this.timeout(2 * BOUND_MS)
  const fleet = LiveFleet.ofSuite()
  let host: RunningPeer
  let edge: RunningPeer
  let client: Client
  let port: number

  before(async () => {
    host = await fleet.embed('host', 'g0', { labels: { role: 'store' }, hosted: 'in processes' })
    client = await fleet.client(host.addresses())
    const files: string[] = []
    for (const version of [1, 2, 3]) {
      const source = await writeSources(join(fleet.directory, `v${version}`), {
        'store.ts': STORE,
        'upgrade.ts': `import { defineUpgrade, immediately } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'store', classes: { Store: {
  object: './store.ts', hosts: { label: 'role=store' }, schedule: { when: immediately(), constraints: [] },
  ${version === 1 ? '' : "past: 'subtype'"} } } })`
      })
      const { trust, release: signers } = fleet.keys
      const parents = await Promise.all(files.map(envelopeOf))
      const out = `${source}.upgrade`
      await packWithRollback({ source, fleet: trust.fleet, parents, files: [...files], expiresMs: FAR, out, signers })
      files.push(out)
      await client.injectUpgrade(out)
    }
    await until('the host runs version 3', async () => allAt(await client.status(), 'Store', 3, 1), BOUND_MS)
    port = await freePort()
    edge = await fleet.embed('edge', 'g1', { gateway: [`Store@1=127.0.0.1:${port}`] })
  })

  const post = (method: string, args: unknown[]): Promise<Response> =>
    fetch(`http://127.0.0.1:${port}/call/Store/${method}`, {
      method: 'POST',
      headers: { 'upstart-deadline': String(BOUND_MS), connection: 'close' },
      body: JSON.stringify(args)
    })

  it('N34: its gateway fetches the types of an old version, and decodes JSON by them', async () => {
    const args = [{ base64: 'AQI=' }, { base64: 'AQI=' }, '2030-01-31T12:00:00.000Z', 5]
    await until('the gateway has the types', async () => (await post('kinds', args)).status !== 503, BOUND_MS)
    assert.deepEqual(await (await post('kinds', args)).json(), ['true', 'AQI=', 'true', 'bigint'])
    const refused = await post('kinds', [{ base64: '?' }])
    assert.deepEqual([refused.status, ((await refused.json()) as { executed: string }).executed], [400, 'no'])
    assert.match(await (await fetch(`http://127.0.0.1:${port}/openapi.json`)).text(), /"contentEncoding":"base64"/)
  })

  it('N13: a call to it fails without a retry, from itself, from another peer and from a client', async () => {
    const request = {
      class: 'Store',
      version: 1,
      method: 'hosts',
      args: [],
      to: { peer: edge.id },
      timeoutMs: BOUND_MS
    }
    for (const caller of [edge, host, client])
      await assert.rejects(caller.call(request), { name: 'Unavailable', message: /does not host this service; call/ })
  })

  it('is not listed by context.hosts', async () => {
    assert.deepEqual(await (await post('hosts', [])).json(), [{ peer: host.id, self: true, reachable: true }])
  })
})
