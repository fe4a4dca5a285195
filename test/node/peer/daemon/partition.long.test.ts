import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { Status } from '../../../../node/index.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import type { NamespaceClient, NamespacePeer } from '../../../harness/host-network.ts'
import { TwoSides } from '../../../harness/two-sides.ts'

const FIXTURES = fileURLToPath(new URL('../../../fixtures/fleet/', import.meta.url))
/** The pause between a caller's rounds. Several rounds fit into a peer's downtime, but they leave CPU time for the upgrade. */
const PAUSE_MS = 50

describe('a partition of real peers (network namespaces)', function () {
  this.timeout(240_000)
  let network: TwoSides | undefined
  let fleet: LiveFleet
  before(async function () {
    network = await TwoSides.create()
    if (network === undefined) this.skip() // lacks: the right to make network namespaces
    fleet = await LiveFleet.create()
  })
  after(async () => {
    await network?.close()
    await fleet?.close()
  })

  const versions = (status: Status) =>
    Object.fromEntries(status.peers.map(({ peer, objects }) => [peer, objects['IntSet']?.version]))
  const areAll = (status: Status, version: number) =>
    status.peers.length === 6 &&
    status.peers.every(({ objects }) => objects['IntSet']?.version === version && objects['IntSet'].serving)

  /** Calls each of the peers at version 1 until told to stop, and collects the failures. */
  function calling(client: NamespaceClient, peers: NamespacePeer[]) {
    const state = { calls: 0, failures: [] as string[], stop: false }
    const lanes = peers.map(async ({ peer }) => {
      for (let x = 0; !state.stop; x++) {
        const call = { class: 'IntSet', version: 1, to: { peer }, timeoutMs: 20_000 }
        const done = client
          .call({ ...call, method: 'insert', args: [x], id: `${peer}-${x}` })
          .then(() => client.call({ ...call, method: 'contains', args: [x] }))
        await done.then(
          (found) => found === true || state.failures.push(`${x} is lost at ${peer}`),
          (error: Error) => state.failures.push(error.message)
        )
        state.calls += 2
        await delay(PAUSE_MS)
      }
    })
    return { state, ended: Promise.all(lanes) }
  }

  it('P1, P8, O2: both halves of six peers stay safe and keep answering, even in a one-way partition; after it heals, all reach one version, one member of a group at a time', async () => {
    const [here, there] = network!.sides
    const root = join(fleet.directory, 'root.json')
    const a = network!.client(here, root)
    const b = network!.client(there, root)
    const begin = (name: string, client: NamespaceClient, group: string, bootstrap: string[]) => {
      const listen = [`/ip4/${(client === a ? here : there).address}/tcp/0`]
      return client.start({ data: join(fleet.directory, name), group, bootstrap, listen, mdns: false })
    }
    /**
     * The partition splits one group, with its majority on the far side. The other group is entirely on this side. An
     * unreachable member counts as down.
     */
    const first = await begin('first', a, 'one', [])
    const bootstrap = first.addresses.slice(0, 1)
    const start = (group: string, client: NamespaceClient, count: number) =>
      Promise.all(Array.from({ length: count }, (_, index) => begin(`${group}-${index}`, client, group, bootstrap)))
    const oneHere = [first]
    const oneThere = await start('one', b, 2)
    const whole = await start('whole', a, 3)
    const side = { here: [...oneHere, ...whole], there: oneThere }
    const v1 = await fleet.pack('', join(FIXTURES, 'v1'))
    const v2 = await fleet.pack('', join(FIXTURES, 'rolling'))
    const all = (version: number, client: NamespaceClient) =>
      until(
        `all run version ${version}`,
        async () => areAll(await client.status(), version),
        90_000,
        async () => versions(await client.status())
      )
    await a.injectUpgrade(v1.path)
    await all(1, a)
    const groups = { one: [...oneHere, ...oneThere], whole }
    for (const [group, members] of Object.entries(groups)) {
      const roster = { what: 'roster' as const, group, number: 1, members: members.map(({ peer }) => peer) }
      await a.injectStatement(fleet.statement(roster))
    }
    await until('all rosters are known on both sides', async () => (await b.status()).rosters.length === 2)

    network!.cut()
    const loads = [calling(a, side.here), calling(b, side.there)]
    const goOn = async (what: string) => {
      const before = loads.map(({ state }) => state.calls)
      await until(what, () => loads.every(({ state }, index) => state.calls > before[index]! + 20))
    }
    await a.injectUpgrade(v2.path)
    const at = async (client: NamespaceClient, peers: NamespacePeer[]) => {
      const known = versions(await client.status())
      return peers.map(({ peer }) => known[peer])
    }
    await until(
      'the group that is whole upgrades',
      async () => (await at(a, whole)).every((one) => one === 2),
      60_000,
      async () => (await a.status()).peers.map(({ objects }) => objects['IntSet']?.reason)
    )
    const isSafe = async () => {
      // One member out of three has no quorum, whether or not it has noticed the partition.
      const { phase, reason, version } = (await a.status()).objects['IntSet']!
      assert.deepEqual([phase, version], ['waiting', 1])
      assert.match(reason, /1 of the 2 grants|cannot be reached|may not be down/)
      assert.deepEqual([...new Set(await at(b, side.there)), (await b.status()).head.version], [1, 1])
    }
    await isSafe()
    await goOn('calls go on on both sides')

    // Restore the link in one direction only, so that no request gets a response.
    network!.mute(here)
    network!.join()
    await goOn('calls go on while one side only hears')
    await isSafe()

    network!.unmute(here)
    await all(2, a)
    await all(2, b)
    for (const load of loads) load.state.stop = true
    await Promise.all(loads.map(({ ended }) => ended))
    assert.deepEqual(
      loads.flatMap(({ state }) => state.failures),
      []
    )
    for (const [group, members] of Object.entries(groups)) {
      const stops = await Promise.all(members.map((peer) => stopOf(peer)))
      stops.sort((one, other) => one.from - other.from)
      assert.ok(
        stops.every((one, index) => index === 0 || one.from >= stops[index - 1]!.to),
        `${group}: ${JSON.stringify(stops)}`
      )
    }

    /** Returns the interval in which the peer was down for the upgrade, according to its own history. */
    async function stopOf(peer: NamespacePeer): Promise<{ from: number; to: number }> {
      const client = side.here.includes(peer) ? a : b
      const { unavailableAt, unavailableMs } = (await client.statusAt(peer.addresses)).objects['IntSet']!
      assert.equal(unavailableAt.length, 1)
      return { from: unavailableAt[0]!, to: unavailableAt[0]! + unavailableMs[0]! }
    }
  })
})
