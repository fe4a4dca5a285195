import assert from 'node:assert/strict'
import { Kernel } from '../../../sim/kernel/event-queue.ts'
import { Links } from '../../../sim/network/message-delay.ts'
import { labelsOf } from '../../../sim/network/topology.ts'
import type { Scenario } from '../../../sim/scenario.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { documentSchema } from '../../../sim/scenario-file/schema.ts'

function withNetwork(network: object): Scenario {
  const document = documentSchema.parse({ labels: { kind: { till: '50%', server: '50%' } }, network })
  return compile(document, { upgrades: {}, rehearsals: {} }, 1)
}

describe('sim/network/relays', () => {
  it('M5: only two peers that are both behind NAT use a relay, which adds its delay and sends their bytes', () => {
    const scenario = withNetwork({ delay: '10ms', nat: { where: { kind: 'till' } } })
    const links = new Links(new Kernel(), scenario, { pieceBytes: () => 1 })
    const { till: tills, server: servers } = Object.groupBy(
      links.sentBytes.keys(),
      (node) => labelsOf(scenario, node)['kind']!
    )
    const [till, other] = tills as [number, number]
    assert.equal(links.delayMs(till, servers![0]!), 10)
    assert.equal(links.delayMs(till, other), 20)
    links.carryBytes(till, other, 1000)
    links.carryBytes(other, till, 500)
    assert.deepEqual(servers!.map((node) => links.sentBytes[node]).filter(Boolean), [1500])
  })

  it('refuses an unknown label, a fleet without a possible relay, and packet loss without TCP', () => {
    assert.throws(() => withNetwork({ nat: { where: { kind: 'tills' } } }), { path: ['network', 'nat', 'where'] })
    assert.throws(() => withNetwork({ nat: { where: {} } }), { path: ['network', 'nat'] })
    assert.throws(() => withNetwork({ raw: true, packetLoss: '1%' }), { path: ['network', 'packetLoss'] })
  })
})
