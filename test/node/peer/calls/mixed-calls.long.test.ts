/** SPEC N21: calls between a real peer and a real client of the previous release, and those of this one. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Client, createClient } from '../../../../node/index.ts'
import { allAt, type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { unpackPrevious } from '../../../harness/frozen-release.ts'
import { writeSources } from '../../authoring/pack/sets.ts'

const BOUND_MS = 120_000

const PROBE = `import { appendFileSync } from 'node:fs'
export default class Probe {
  static methods = { where: 'observer', crash: 'mutator', relay: { kind: 'observer', concurrent: true }, pass: { kind: 'mutator', concurrent: true } }
  static calls = { Probe: 1 }
  constructor(context) { this.context = context }
  where() { return this.context.peer }
  crash(file) { appendFileSync(file, 'ran\\n'); process.exit(1) }
  relay(peer) { return this.context.object('Probe', { to: { peer } }).where() }
  pass(peer, file) { return this.context.object('Probe', { to: { peer } }).crash(file) }
}`
const UPGRADE = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'probe', classes: { Probe: { object: './probe.js' } } })`

type Release = 'previous' | 'present'
const RELEASES: readonly Release[] = ['previous', 'present']

describe('calls in a fleet with the previous release (real processes)', function () {
  this.timeout(2 * BOUND_MS)
  const fleet = LiveFleet.ofSuite()
  const peers = {} as Record<Release, Daemon>
  const clients = {} as Record<Release, Client>
  const ports = {} as Record<Release, number>

  const allServe = (): Promise<void> =>
    until('both peers serve', async () => allAt(await clients.present.status(), 'Probe', 1, 2), BOUND_MS)
  const probe = (from: Release, to: Release): any =>
    clients[from].object('Probe', 1, { to: { peer: peers[to].peer }, timeoutMs: BOUND_MS })

  before(async () => {
    unpackPrevious(fleet.directory)
    const released = join(fleet.directory, 'package/node')
    await import(join(released, '../dist/node/base/startup/bundled-dependencies.js'))
    const create = {
      present: createClient,
      previous: (await import(join(released, '../dist/node/index.js'))).createClient
    }
    for (const release of RELEASES) {
      ports[release] = await freePort()
      const flags = ['--gateway', `Probe@1=127.0.0.1:${ports[release]}`]
      const earlier = { program: join(released, 'bin/upstart-peer.js'), environment: { NODE_OPTIONS: '' } }
      const init = { flags, ...(release === 'previous' && earlier) }
      peers[release] = await fleet.spawn(release, 'g0', fleet.bootstrap, init)
      clients[release] = await create[release]({ root: fleet.keys.rootBytes, peers: peers[release].addresses })
      fleet.clients.push(clients[release])
    }
    const source = await writeSources(join(fleet.directory, 'v1'), { 'probe.js': PROBE, 'upgrade.ts': UPGRADE })
    await clients.present.injectUpgrade(await fleet.pack('probe', source))
    await allServe()
  })

  for (const [from, to] of [RELEASES, RELEASES.toReversed()] as [Release, Release][]) {
    it(`N21: a client and a peer of ${from} call a peer of ${to}`, async () => {
      assert.equal(await probe(from, to).where(), peers[to].peer)
      assert.equal(await probe(from, from).relay(peers[to].peer), peers[to].peer)
    })

    it(`N9: a crash on ${to} reaches a client of ${from}, directly and through an object`, async () => {
      const file = join(fleet.directory, `crashes-${to}`)
      const crashed = { name: 'OutcomeUnknown', executed: 'maybe', crash: 'other' }
      await assert.rejects(probe(from, to).crash(file), crashed)
      await assert.rejects(probe(from, from).pass(peers[to].peer, file), crashed)
      assert.equal(readFileSync(file, 'utf8'), 'ran\nran\n')
      assert.equal(await probe(from, to).where(), peers[to].peer)
    })
  }

  for (const [from, to] of [
    ['present', 'present'],
    ['present', 'previous'],
    ['previous', 'present']
  ] as const)
    it(`Q48: a client of a gateway on ${from} cannot hide its call from a peer of ${to}`, async () => {
      const countServed = async (): Promise<number> => (await clients[to].status()).served![0]!.calls
      const before = await countServed()
      const headers = { 'upstart-call-id': 'upstart-rehearsal:1', 'upstart-peer': peers[to].peer }
      const response = await fetch(`http://127.0.0.1:${ports[from]}/call/Probe/where`, { method: 'POST', headers })
      assert.equal(await response.json(), peers[to].peer)
      assert.equal(await countServed(), before + 1)
    })
})
