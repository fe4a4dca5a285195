import assert from 'node:assert/strict'
import { fileURLToPath } from 'node:url'
import { pino } from 'pino'
import { Listening, type ListeningInit } from '../../../../node/peer/daemon/joining/default-listen-address.ts'
import type { Store } from '../../../../node/peer/store/store.ts'
import { HostNetwork } from '../../../harness/host-network.ts'

const PROGRAM = fileURLToPath(new URL('../../../fixtures/namespace/listening.ts', import.meta.url))
const LOOPBACK = ['/ip4/127.0.0.1/tcp/0']
const NEAR = ['/ip4/127.0.0.1/tcp/4001/p2p/first']
const FAR = ['/ip4/127.0.0.1/tcp/4001/p2p/first', '/ip4/192.0.2.1/tcp/4001/p2p/other']

describe('where a peer listens', () => {
  const of = (given: Partial<ListeningInit>) =>
    Listening.of({
      peer: 'itself',
      listen: null,
      announce: [],
      bootstrap: [],
      isPrivate: false,
      store: {} as Store,
      log: pino({ level: 'silent' }),
      ...given
    })

  it('in a private fleet, on its outgoing address and a stable port, even when the address changes', async function () {
    const network = await HostNetwork.create()
    if (network === undefined) return this.skip() // lacks: the right to make network namespaces, or nftables
    try {
      const host = network.host('host').join(network.segment(), '10.0.0.1/24')
      const chosen = JSON.parse(host.run(process.execPath, PROGRAM)) as [string][]
      const port = /\d+$/.exec(chosen[1]![0])![0]
      assert.notEqual(port, '4001', 'another program has that')
      assert.deepEqual(chosen, [
        ['/ip4/10.0.0.1/tcp/4001'],
        [`/ip4/10.0.0.1/tcp/${port}`],
        [`/ip4/10.0.0.1/tcp/${port}`],
        [`/ip4/10.0.0.2/tcp/${port}`],
        ['/ip4/10.0.0.2/tcp/5001'],
        LOOPBACK
      ])
    } finally {
      await network.close()
    }
  }).timeout(60_000)

  it('on the configured address, or on loopback if the fleet is open or entirely local', async () => {
    const listen = ['/ip4/192.0.2.7/tcp/1']
    const cases = [
      of({ listen, isPrivate: true, bootstrap: FAR }),
      of({ isPrivate: true, bootstrap: NEAR }),
      of({ bootstrap: FAR })
    ]
    const all = await Promise.all(cases)
    assert.deepEqual(
      all.map(({ addresses }) => addresses),
      [listen, LOOPBACK, LOOPBACK]
    )
  })

  it('an unreachable peer suggests a --listen address', async () => {
    const far = [{ addresses: ['/ip4/192.0.2.1/tcp/4001'] }]
    const problems = async (given: Partial<ListeningInit>, known = far) =>
      (await of(given))
        .problems('--listen', known)
        .map(({ fix }) => /--listen \S+/.exec(fix)?.[0].replace(/ip[46]\/[^/]+/, 'HOST'))
    assert.deepEqual(await problems({}), ['--listen /HOST/tcp/4001'])
    assert.deepEqual(await problems({ bootstrap: FAR }, []), ['--listen /HOST/tcp/4001'])
    assert.deepEqual(await problems({ listen: LOOPBACK }), ['--listen /HOST/tcp/4001'])
    assert.deepEqual(await problems({ bootstrap: NEAR }, [{ addresses: NEAR }]), [])
    assert.deepEqual(await problems({ listen: ['/ip4/0.0.0.0/tcp/4001'] }), [])
    assert.deepEqual(await problems({ listen: [] }), [])
    assert.deepEqual(await problems({ announce: ['/ip4/192.0.2.7/tcp/4001'] }), [])
  })
})
