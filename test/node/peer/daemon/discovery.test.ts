import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { readConfiguration } from '../../../../node/peer/config/configuration-loader.ts'
import { Discovery, type MulticastService, serviceTagOf } from '../../../../node/peer/network/discovery.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { TwoSides } from '../../../harness/two-sides.ts'

describe('discovery on the local network', () => {
  const mdnsOf = async (...args: string[]) => {
    const request = await readConfiguration(['--data', 'd', '--root', 'r', ...args])
    return 'configuration' in request ? request.configuration.mdns : undefined
  }

  it('discovery can be turned on or off; by default, the listen addresses decide', async () => {
    assert.deepEqual(await Promise.all([mdnsOf('--mdns'), mdnsOf('--no-mdns'), mdnsOf()]), [true, false, null])
  })

  it('the queried service name is specific to the fleet', () => {
    const [one, other] = ['ab', 'cd'].map((text) => serviceTagOf(text.repeat(32)))
    assert.notEqual(one, other)
    assert.match(one!, /^_[a-z0-9]{1,15}\._udp\.local$/)
  })

  it('a peer with neighbours sends a query when its address has changed, and accepts only plain addresses', () => {
    const service = Object.assign(new EventTarget(), { start: mock.fn(), stop: mock.fn() })
    const discovery = new Discovery(service as unknown as MulticastService)
    const found = mock.fn()
    let own = ['/ip4/10.0.0.1/tcp/1']
    mock.timers.enable({ apis: ['setInterval'] })
    try {
      discovery.start({ found, alone: () => false, ownAddresses: () => own })
      mock.timers.tick(60_000)
      own = ['/ip4/10.7.0.1/tcp/1']
      mock.timers.tick(60_000)
      discovery.close()
    } finally {
      mock.timers.reset()
    }
    assert.equal(service.stop.mock.callCount(), 1)
    const multiaddrs = ['/ip4/10.7.0.2/tcp/1', '/ip4/10.7.0.3/tcp/1/p2p/other']
    service.dispatchEvent(new CustomEvent('peer', { detail: { id: 'b', multiaddrs } }))
    assert.deepEqual(found.mock.calls[0]!.arguments, ['b', multiaddrs.slice(0, 1)])
  })

  it('peers find the peers of their own fleet only @long', async function () {
    const network = await TwoSides.create()
    if (network === undefined) return this.skip() // lacks: the right to make network namespaces
    const fleets = await Promise.all([LiveFleet.create(), LiveFleet.create(100)])
    try {
      const clients = fleets.map(async (fleet) => {
        const spawned = network.sides.map((side, index) =>
          fleet.spawn(`p${index}`, 'g0', [], { ...side, flags: ['--listen', `/ip4/${side.address}/tcp/0`] })
        )
        const [first] = await Promise.all(spawned)
        const root = `${fleet.directory}/root.json`
        return { fleet, client: network.client(network.sides[0], root, first!.addresses) }
      })
      for (const { fleet, client } of await Promise.all(clients)) {
        await until('both are neighbours', async () => (await client.status()).neighbours.length === 1)
        const { peers } = await client.status()
        assert.deepEqual(peers.map(({ peer }) => peer).sort(), fleet.daemons.map(({ peer }) => peer).sort())
      }
    } finally {
      await Promise.all(fleets.map((fleet) => fleet.close()))
      await network.close()
    }
  }).timeout(60_000)
})
