/** Real peers whose clocks and timers run through a month, which is longer than any timer of Node and any expiry of libp2p (SPEC N31). */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { allAt, type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'
import { type Host, HostNetwork, NamespaceClient } from '../../../harness/host-network.ts'

const CLOCK = new URL('../../../fixtures/namespace/skipping-clock.ts', import.meta.url).href
const HOUR_MS = 3_600_000
const PATIENCE_MS = 180_000
const RELAY = '198.51.100.1'
const OFFICE = '198.51.100.2'

/** Moves the time of the daemons that have loaded `skipping-clock.ts`. */
class Calendar {
  readonly path: string
  readonly #fleet: LiveFleet
  #skippedMs = 0

  constructor(fleet: LiveFleet) {
    this.#fleet = fleet
    this.path = join(fleet.directory, 'skipped')
    writeFileSync(this.path, Float64Array.of(0))
  }

  async pass(steps: number, stepMs: number): Promise<void> {
    const hasCaughtUp = ({ process: { pid } }: Daemon): boolean =>
      existsSync(`${this.path}.${pid}`) && readFileSync(`${this.path}.${pid}`, 'utf8') === String(this.#skippedMs)
    for (let step = 0; step < steps; step++) {
      this.#skippedMs += stepMs
      writeFileSync(this.path, Float64Array.of(this.#skippedMs), { flag: 'r+' })
      await this.#fleet.processes.guard(
        until('the timers have run', () => this.#fleet.daemons.every(hasCaughtUp), PATIENCE_MS)
      )
    }
  }
}

describe('peers that have run for a month (network namespaces)', function () {
  this.timeout(1_200_000)
  const fleet = LiveFleet.ofEachTest()
  let network: HostNetwork | undefined
  let client: NamespaceClient | undefined
  afterEach(async () => {
    client?.close()
    await network?.close()
  })

  it('N31: two members behind routers reconnect through their relay, and upgrade', async function () {
    network = await HostNetwork.create()
    if (network === undefined) return this.skip() // lacks: the right to make network namespaces
    const calendar = new Calendar(fleet)
    const internet = network.segment()
    const behindRouter = (name: string, outer: string, net: number, forwards = {}): Host => {
      const inside = network!.segment()
      const gateway = `192.168.${net}.1`
      network!.router(`${name}-r`, { inside: [inside, `${gateway}/24`], outside: [internet, `${outer}/24`], forwards })
      return network!.host(name).join(inside, `192.168.${net}.2/24`).route(gateway)
    }
    const start = ({ name, inside }: Host, group: string, bootstrap: string[], ...flags: string[]) =>
      fleet.spawn(name, group, bootstrap, {
        inside,
        flags: ['--listen', '/ip4/0.0.0.0/tcp/4001', '--no-mdns', ...flags],
        nodeFlags: ['--import', CLOCK],
        environment: { SKIPPED_TIME: calendar.path }
      })
    // The relay does not announce its forwarded port. As in a large fleet, the till therefore dials it only on the way to the shop.
    const relay = await start(behindRouter('relay', RELAY, 1, { 4001: '192.168.1.2:4001' }), 'a', [], '--relay')
    const toRelay = [`/ip4/${RELAY}/tcp/4001/p2p/${relay.peer}`]
    const officeHost = network.host('office').join(internet, `${OFFICE}/24`)
    const tillHost = behindRouter('till', '198.51.100.12', 3)
    const [office, shop] = await Promise.all([
      start(officeHost, 'b', toRelay, '--no-relay'),
      start(behindRouter('shop', '198.51.100.11', 2), 'g', toRelay, '--no-relay')
    ])
    const till = await start(tillHost, 'g', office.addresses, '--no-relay')
    client = new NamespaceClient(tillHost, join(fleet.directory, 'root.json'), till.addresses)
    const status = () => client!.statusAt(till.addresses)
    const wait = (what: string, condition: () => Promise<boolean>) =>
      fleet.processes.guard(until(what, condition, PATIENCE_MS, async () => (await status()).peers))
    const isRelayed = async () => (await status()).peers.find(({ peer }) => peer === shop.peer)?.via === relay.peer
    for (const [group, members] of Object.entries({ a: [relay.peer], b: [office.peer], g: [shop.peer, till.peer] }))
      await client.injectStatement(fleet.statement({ what: 'roster', group, number: 1, members }))
    await client.injectUpgrade((await fleet.pack('kv/v1')).path)
    await wait('all serve version 1', async () => allAt(await status(), 'KV', 1, 4))
    await wait('the till reaches the shop', isRelayed)
    const call = { class: 'KV', version: 1, to: { peer: till.peer }, timeoutMs: PATIENCE_MS }
    await client.call({ ...call, method: 'put', args: ['opened', 'a month ago'] })

    // A read needs both members of the group. It also lets the health checks finish, which the next skip would time out.
    const read = () => client!.call({ ...call, method: 'get', args: ['opened'] })
    for (let day = 0; day < 31; day++) {
      await calendar.pass(1, 24 * HOUR_MS)
      assert.equal(await read(), 'a month ago')
    }
    tillHost.filter(`table ip outage {
      chain out { type filter hook output priority 0; ip daddr ${RELAY} tcp dport 4001 reject with tcp reset; }
    }`)
    await wait('the till has lost the relay', async () => !(await isRelayed()))
    await calendar.pass(4, 2 * HOUR_MS)
    tillHost.run('nft', 'delete', 'table', 'ip', 'outage')
    await wait('the till reaches the shop again', isRelayed)

    await client.injectUpgrade((await fleet.pack('kv/v2')).path)
    await wait('all serve version 2', async () => allAt(await status(), 'KV', 2, 4))
    assert.equal(await read(), 'a month ago')
    const faults = fleet.processes.warnings().filter((line) => /broke a rule|Overflow|MaxListeners/.test(line))
    assert.deepEqual(faults, [])
  })
})
