import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import type { Client, RunningPeer } from '../../../../node/index.ts'
import { freePort } from '../../../harness/daemons.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

const INDEX = fileURLToPath(new URL('../../../../src/index.ts', import.meta.url))

describe('kept states (SPEC L22; real peers without a sandbox)', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofEachTest()
  const keptIn = (peer: string) => join(fleet.directory, peer, 'kept/Cart')

  async function release(client: Client, version: number, health: string, more = '') {
    const source = join(fleet.directory, `v${version}`)
    mkdirSync(source)
    const cart = `import { existsSync, writeFileSync } from 'node:fs'
export default class Cart {
  static methods = { get: 'observer' }
  constructor(context) { this.context = context }
  get() { return null }
  async start() { const flag = ${JSON.stringify(join(fleet.directory, 'flag'))}; ${health} }
}`
    writeFileSync(join(source, 'cart.js'), cart)
    const fields = version === 1 ? '' : `past: 'subtype', schedule: { when: immediately(), constraints: [] }, ${more}`
    const replaces = more === '' ? '' : `replaces: [${version - 1}],`
    const upgrade = `import { defineUpgrade, immediately } from '${INDEX}'
export default defineUpgrade({ version: ${version}, description: '', ${replaces} classes: { Cart: { object: './cart.js', ${fields} } } })`
    writeFileSync(join(source, 'upgrade.ts'), upgrade)
    await client.injectUpgrade(await fleet.pack('', source))
  }

  it('a write to the store is kept and shown at another peer, and a failure without a write keeps nothing', async () => {
    await fleet.embed('p0', null, { hosted: 'in processes' })
    const other = await fleet.embed('p1', null, { classes: [] })
    const client = await fleet.client()
    const failures = () => fleet.peers[0]!.status().objects['Cart']!.failed.length
    const isSettled = (count: number) => failures() === count && allAt(fleet.peers[0]!.status(), 'Cart', 1, 1)
    await release(client, 1, '')
    await until('version 1 runs', () => allAt(other.status(), 'Cart', 1, 1), 120_000)
    await release(client, 2, 'throw new Error("no")')
    await until('version 2 has failed', () => isSettled(1), 120_000)
    assert.equal(existsSync(keptIn('p0')), false)
    const writing = 'this.context.state.put("key", "seen"); this.health = () => { throw new Error("no") }'
    await release(client, 3, writing, 'ways: { 1: null }')
    await until('version 3 has failed', () => isSettled(2), 120_000)
    const state = new ObjectState(join(keptIn('p0'), readdirSync(keptIn('p0'))[0]!))
    assert.equal(state.space('object').get('key'), 'seen')
    state.close()
    const says = (peer: RunningPeer) => peer.status().concerns!.some(({ text }) => text.includes('kept'))
    await until('both peers say so', () => fleet.peers.every(says), 120_000)
  })

  it('a write is kept if the peer is killed while the object proves its health', async () => {
    const daemon = await fleet.spawn('p0', 'g0', [], { flags: ['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`] })
    const client = await fleet.client()
    await release(client, 1, '')
    await until('version 1 runs', async () => allAt(await client.status(), 'Cart', 1, 1), 120_000)
    const once = `if (existsSync(flag)) return; await new Promise((go) => setTimeout(go, 50))
      writeFileSync(this.context.directory + '/seen', ''); writeFileSync(flag, ''); await new Promise(() => undefined)`
    await release(client, 2, once)
    await until('it has written', () => existsSync(join(fleet.directory, 'flag')), 120_000)
    await fleet.processes.stop(daemon)
    await fleet.processes.restart(daemon)
    const again = await fleet.client(daemon.addresses)
    await until('version 2 runs', async () => allAt(await again.status(), 'Cart', 2, 1), 120_000)
    assert.ok(existsSync(join(keptIn('p0'), 'version-2-attempt-2/files/object/seen')))
  })
})
