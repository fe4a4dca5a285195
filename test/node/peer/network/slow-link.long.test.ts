/** Sends messages and pieces together over a real 1 Mbit/s link, including all of the kernel's queues. */
import assert from 'node:assert/strict'
import type * as Session from '../../../fixtures/namespace/session.ts'
import { until } from '../../../harness/fleet.ts'
import { HostNetwork } from '../../../harness/host-network.ts'
import { Worker } from '../../../harness/worker.ts'

const MODULE = new URL('../../../fixtures/namespace/session.ts', import.meta.url)
const PIECES = 4

describe('a slow link (real network)', function () {
  this.timeout(120_000)

  it('messages, gossip and calls do not wait for pieces that were sent before them', async function () {
    const network = await HostNetwork.create()
    if (network === undefined) return this.skip() // lacks: the right to make network namespaces
    const workers: Worker<typeof Session>[] = []
    try {
      const segment = network.segment()
      const hosts = [1, 2].map((number) => network.host(`h${number}`).join(segment, `10.9.0.${number}/24`))
      hosts[0]!.run(...'tc qdisc add dev eth0 root tbf rate 1mbit burst 3000 limit 1000000'.split(' '))
      workers.push(...hosts.map(({ inside }) => new Worker<typeof Session>(MODULE, { inside })))
      const [from, to] = workers.map(({ call }) => call)
      await from!.open([])
      const [address] = await to!.open(['/ip4/10.9.0.2/tcp/4001'])
      await from!.send(address!, PIECES)
      let received: string[] = []
      await until('all pieces arrive', async () => {
        received = await to!.received()
        return received.filter((kind) => kind === 'piece').length === PIECES
      })
      // Each piece takes two seconds, in which twenty of each kind are sent.
      const [first, ...later] = received.join(' ').split('piece')
      const count = (kind: string, text: string): number => text.split(kind).length - 1
      assert.ok(count('lack', first!) >= 5, `too few messages came before the first piece: ${received}`)
      // Gossip starts a moment after the connection. By then the window has grown too.
      for (const between of later.slice(0, 2))
        for (const kind of ['lack', 'gossip', 'call']) assert.ok(count(kind, between) >= 5, `${kind}: ${received}`)
    } finally {
      await Promise.all(workers.map((worker) => worker.end()))
      await network.close()
    }
  })
})
