/**
 * Fleets that span several hosts. In each test, three members find each other and install version 1 of
 * `examples/kv`. The first test also upgrades to version 2 under writes, one member at a time.
 */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { generateKeyFiles, readSeed } from '../../../../node/peer/keys/operator-keys.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { allAt, type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'
import { type Host, HostNetwork, NamespaceClient } from '../../../harness/host-network.ts'

/** The pause between writes, which leaves CPU time for the members. */
const PAUSE_MS = 50
/** Starts three members. The later members bootstrap from the first. */
const three = async (start: (index: number) => Promise<Daemon>): Promise<Daemon[]> => [
  await start(0),
  ...(await Promise.all([1, 2].map(start)))
]
/** Firewall rules for a host that silently drops packets. */
const SILENCE = `table ip silence {
  chain input {
    type filter hook input priority filter; policy drop
  }
}`

describe('fleets on several hosts (network namespaces)', function () {
  this.timeout(180_000)
  let network: HostNetwork
  let fleet: LiveFleet | undefined
  const clients: NamespaceClient[] = []

  beforeEach(async function () {
    const made = await HostNetwork.create()
    if (made === undefined) return this.skip() // lacks: the right to make network namespaces, or nftables
    network = made
  })
  afterEach(async () => {
    for (const client of clients.splice(0)) client.close()
    await fleet?.close()
    await network?.close()
  })

  const serve = (client: NamespaceClient, version: number) =>
    until(
      `all serve version ${version}`,
      async () => allAt(await client.status(), 'KV', version, 3),
      90_000,
      async () => (await client.status()).peers.map(({ addresses, objects }) => [addresses, objects['KV']?.reason])
    )

  /** Installs version 1 through a client on the given host that knows the first member. */
  async function install(
    host: Host,
    members: readonly Daemon[],
    environment?: NodeJS.ProcessEnv
  ): Promise<NamespaceClient> {
    const { directory } = fleet!
    const client = new NamespaceClient(host, join(directory, 'root.json'), members[0]!.addresses, environment)
    clients.push(client)
    const peers = members.map(({ peer }) => peer)
    await client.injectStatement(fleet!.statement({ what: 'roster', group: 'shop', number: 1, members: peers }))
    await client.injectUpgrade((await fleet!.pack('kv/v1')).path)
    await serve(client, 1)
    for (const { peer, addresses } of members) {
      const others = peers.filter((one) => one !== peer)
      await until('each has a session with each', async () => {
        const { neighbours } = await client.statusAt(addresses)
        return others.every((one) => neighbours.includes(one))
      })
    }
    return client
  }

  async function upgrade(client: NamespaceClient, members: readonly Daemon[]): Promise<void> {
    const written: string[] = []
    let isOver = false
    const write = async (): Promise<void> => {
      while (!isOver) {
        const key = `k${written.length}`
        await client.call({ class: 'KV', version: 1, method: 'put', args: [key, key], id: key, timeoutMs: 20_000 })
        written.push(key)
        await delay(PAUSE_MS)
      }
    }
    const writing = write()
    await client.injectUpgrade((await fleet!.pack('kv/v2')).path)
    await Promise.race([serve(client, 2), writing])
    isOver = true
    await writing
    const read = written.map((key) => client.call({ class: 'KV', version: 1, method: 'get', args: [key] }))
    assert.deepEqual(await Promise.all(read), written)
    const statuses = await Promise.all(members.map(({ addresses }) => client.statusAt(addresses)))
    const stops = statuses
      .map(({ objects }) => objects['KV']!)
      .sort((a, b) => a.unavailableAt[0]! - b.unavailableAt[0]!)
    for (const [index, { unavailableAt, unavailableMs }] of stops.slice(0, -1).entries())
      assert.ok(unavailableAt[0]! + unavailableMs[0]! <= stops[index + 1]!.unavailableAt[0]!, 'two were down at once')
  }

  it('in an open fleet whose peers listen on the addresses of three hosts', async () => {
    fleet = await LiveFleet.create()
    const segment = network.segment()
    const hosts = [1, 2, 3].map((number) => network.host(`h${number}`).join(segment, `10.0.0.${number}/24`))
    const members = three((index) => {
      const flags = ['--listen', `/ip4/10.0.0.${index + 1}/tcp/4001`]
      return fleet!.spawn(`p${index}`, 'shop', fleet!.bootstrap, { inside: hosts[index]!.inside, flags })
    })
    await upgrade(await install(hosts[1]!, await members), await members)
  })

  it('a private fleet on public IPv6 addresses, in which only the first peer has --listen', async () => {
    fleet = await LiveFleet.create(0, true)
    const segment = network.segment()
    const hosts = [1, 2, 3].map((number) => network.host(`h${number}`).join(segment, `3fff::${number}/64`))
    const members = await three(async (index) => {
      const listen = index === 0 ? ['--listen', '/ip6/3fff::1/tcp/4001'] : []
      const flags = ['--ticket', await fleet!.admit(`p${index}`), ...listen]
      return await fleet!.spawn(`p${index}`, 'shop', fleet!.bootstrap, { inside: hosts[index]!.inside, flags })
    })
    assert.deepEqual(
      members.map(({ peer, addresses }) => addresses.map((one) => one.replace(peer, 'itself'))),
      [1, 2, 3].map((number) => [`/ip6/3fff::${number}/tcp/4001/p2p/itself`])
    )
    const key = join(fleet.directory, 'operator.key')
    await generateKeyFiles(key)
    const { peer } = await createPeerKey(await readSeed(key))
    const ticket = await fleet.admit('operator', { peer, as: 'operator' })
    await install(hosts[1]!, members, { UPSTART_TICKET: ticket, UPSTART_IDENTITY: key })
  })

  it('containers that share one private address behind forwarded ports, announced by address and by name after an address that drops packets', async () => {
    fleet = await LiveFleet.create()
    const outside = network.segment()
    network.host('silent').join(outside, '10.0.0.9/24').filter(SILENCE)
    network.name('third.test', '10.0.0.3')
    const hosts = [1, 2, 3].map((number) => {
      const inside = network.segment()
      network.router(`r${number}`, {
        inside: [inside, '172.17.0.1/16'],
        outside: [outside, `10.0.0.${number}/24`],
        forwards: { 4001: '172.17.0.2:4001' }
      })
      return network.host(`h${number}`).join(inside, '172.17.0.2/16').route('172.17.0.1')
    })
    const members = three((index) => {
      const reached = index === 2 ? '/dns4/third.test' : `/ip4/10.0.0.${index + 1}`
      const announce = ['/ip4/10.0.0.9/tcp/4001', `${reached}/tcp/4001`].flatMap((one) => ['--announce', one])
      const flags = ['--listen', '/ip4/0.0.0.0/tcp/4001', ...announce]
      const bootstrap = fleet!.daemons.slice(0, 1).map(({ addresses }) => addresses[1]!)
      return fleet!.spawn(`p${index}`, 'shop', bootstrap, { inside: hosts[index]!.inside, flags })
    })
    await install(hosts[1]!, await members)
  })
})
