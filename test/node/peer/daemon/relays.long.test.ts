/** Members that cannot reach each other directly, and a member that relays between them (SPEC N24). */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { join } from 'node:path'
import { generateKeyFiles, readSeed } from '../../../../node/peer/keys/operator-keys.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { allAt, type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'
import { previousDaemon } from '../../../harness/frozen-release.ts'
import { type Host, HostNetwork, NamespaceClient } from '../../../harness/host-network.ts'

const HUB = '198.51.100.1'
const EARLIER = '198.51.100.2'

describe('two members of a group in an open fleet, behind routers (network namespaces)', function () {
  this.timeout(180_000)

  it('reach each other through the third member, without any configuration', async function () {
    const network = await HostNetwork.create()
    if (network === undefined) return this.skip() // lacks: the right to make network namespaces
    const fleet = await LiveFleet.create()
    try {
      const internet = network.segment()
      const hub = network.host('hub').join(internet, `${HUB}/24`)
      const homes = [1, 2].map((at) => {
        const inside = network.segment()
        network.router(`router${at}`, {
          inside: [inside, '192.168.0.1/24'],
          outside: [internet, `198.51.100.1${at}/24`]
        })
        return network.host(`home${at}`).join(inside, '192.168.0.2/24').route('192.168.0.1')
      })
      const first = await fleet.spawn('p0', 'g', [], {
        inside: hub.inside,
        flags: ['--listen', `/ip4/${HUB}/tcp/4001`]
      })
      const others = homes.map(({ inside }, at) => fleet.spawn(`p${at + 1}`, 'g', first.addresses, { inside }))
      const members = [first, ...(await Promise.all(others))].map(({ peer }) => peer)
      const client = new NamespaceClient(hub, join(fleet.directory, 'root.json'), first.addresses, {})
      try {
        await client.injectStatement(fleet.statement({ what: 'roster', group: 'g', number: 1, members }))
        await until(
          'the third relays between the others',
          async () => ((await client.status()).relayed?.circuits.length ?? 0) > 0,
          90_000
        )
      } finally {
        client.close()
      }
    } finally {
      await fleet.close()
      await network.close()
    }
  })
})

describe('two members behind routers, a public one, and one of the previous release (network namespaces)', function () {
  this.timeout(180_000)
  let network: HostNetwork | undefined
  let fleet: LiveFleet
  before(async function () {
    network = await HostNetwork.create()
    if (network === undefined) this.skip() // lacks: the right to make network namespaces
    fleet = await LiveFleet.create(0, true)
  })
  after(async () => {
    await fleet?.close()
    await network?.close()
  })

  /** Creates a home network. Its router forwards no ports, and every home uses the same private addresses. */
  function home(name: string, outer: string, internet: ReturnType<HostNetwork['segment']>): Host {
    const inside = network!.segment()
    network!.router(`${name}-router`, { inside: [inside, '192.168.0.1/24'], outside: [internet, outer] })
    return network!.host(name).join(inside, '192.168.0.2/24').route('192.168.0.1')
  }

  /** Runs a program on one member's host that writes to and reads from each member. */
  function asks(from: Host, peers: readonly string[]): void {
    const code = `const results = []
      for (const peer of ${JSON.stringify(peers)})
        for (const [method, ...args] of [['put', peer, '${from.name}'], ['get', peer]]) {
          const headers = { 'upstart-peer': peer, 'upstart-deadline': '30000' }
          const request = { method: 'POST', body: JSON.stringify(args), headers }
          const answer = await fetch('http://127.0.0.1:8080/call/KV/' + method, request)
          results.push(method + ' ' + answer.status + ' ' + (await answer.text()))
        }
      console.log(JSON.stringify(results))`
    const results = JSON.parse(from.run(process.execPath, '--input-type=module', '-e', code)) as string[]
    assert.deepEqual(
      results,
      peers.flatMap(() => ['put 200 null', `get 200 "${from.name}"`])
    )
  }

  it('upgrade one at a time, accept writes and call each other while the relay is restarted', async () => {
    const internet = network!.segment()
    const hub = network!.host('hub').join(internet, `${HUB}/24`)
    const earlier = network!.host('earlier').join(internet, `${EARLIER}/24`)
    const homes = [home('one', '198.51.100.11/24', internet), home('two', '198.51.100.12/24', internet)]
    const hosts = [hub, earlier, ...homes]
    const start = async (index: number, bootstrap = fleet.bootstrap): Promise<Daemon> => {
      const flags = ['--ticket', await fleet.admit(`p${index}`), '--gateway', 'KV@1=127.0.0.1:8080']
      const address = [HUB, EARLIER][index]
      if (address !== undefined) flags.push('--listen', `/ip4/${address}/tcp/4001`)
      const program = index === 1 ? { program: previousDaemon() } : {}
      return await fleet.spawn(`p${index}`, 'g', bootstrap, { inside: hosts[index]!.inside, flags, ...program })
    }
    const members = [await start(0)]
    members.push(...(await Promise.all([start(1), start(2), start(3)])))
    const peers = members.map(({ peer }) => peer)
    const key = join(fleet.directory, 'operator.key')
    await generateKeyFiles(key)
    const { peer } = await createPeerKey(await readSeed(key))
    const client = new NamespaceClient(hub, join(fleet.directory, 'root.json'), members[0]!.addresses, {
      UPSTART_TICKET: await fleet.admit('operator', { peer, as: 'operator' }),
      UPSTART_IDENTITY: key
    })
    try {
      const all = (version: number) =>
        until(
          `all serve version ${version}`,
          async () => allAt(await client.status(), 'KV', version, 4),
          60_000,
          async () => (await client.status()).peers.map(({ objects }) => objects['KV']?.reason)
        )
      const eachAsksEach = (): void => {
        for (const host of hosts) asks(host, peers)
      }
      await client.injectStatement(fleet.statement({ what: 'roster', group: 'g', number: 1, members: peers }))
      await client.injectUpgrade((await fleet.pack('kv/v1')).path)
      await all(1)
      eachAsksEach()
      const { peers: known, relayed } = await client.status()
      assert.deepEqual(
        known.map(({ via }) => via),
        [null, null, null, null]
      )
      assert.ok(relayed!.circuits.length > 0 && relayed!.reservations.length === 2)

      await client.injectUpgrade((await fleet.pack('kv/v2')).path)
      const exit = once(members[0]!.process, 'exit')
      members[0]!.process.kill('SIGTERM')
      await exit
      await start(0, [])
      await all(2)
      eachAsksEach()
      const blames = fleet.daemons.flatMap(({ stderr }) => stderr.filter((line) => line.includes('broke a rule')))
      assert.deepEqual(blames, [])
    } finally {
      client.close()
    }
  })
})
