/** Simulated peers are configured like real ones (SPEC M7). */
import assert from 'node:assert/strict'
import { configurationSchema } from '../../../node/peer/config/settings.ts'
import type { Resources } from '../../../node/peer/daemon/resources.ts'
import { peerInit } from '../../../node/peer/daemon/running-core.ts'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { deltaWith } from '../../../sim/machine/bytes.ts'
import { messageBytes } from '../../../sim/network/message-size.ts'
import { formatSummary } from '../../../sim/runs/terminal.ts'
import { scenario } from '../../../sim/scenario.ts'
import type { PeerInit } from '../../../src/overlay/protocol/peer-defaults.ts'
import { UpgradeFiles } from '../upgrade-files.ts'

/** Removes what differs from one host to the next. Any other field that the daemon gains must reach the simulator too. */
function withoutHost(init: PeerInit): object {
  const {
    peer,
    group,
    labels,
    classes,
    addresses,
    bootstrap,
    seed,
    limits,
    adopt,
    sandboxFault,
    allowed,
    provided,
    annex,
    ...others
  } = init
  const { name, formerName, release, startId, ...published } = annex!
  return { ...others, published, identity: [typeof release, typeof startId] }
}

function startFleet(): Simulator {
  const simulator = new Simulator(scenario({ seed: 1, peers: 3, start: 'formed' }), {})
  simulator.advance(0)
  return simulator
}

describe('the capabilities of a simulated peer', () => {
  it('M7: are those of a daemon', () => {
    const options = configurationSchema.parse({ data: 'data', root: 'root.json' })
    const host = { key: { peer: 'a' }, network: { addresses: () => [] }, sandbox: { bwrap: 'bwrap' } }
    const real = peerInit({ ...host, options, snapshot: new Map() } as unknown as Resources)
    assert.deepEqual(withoutHost(startFleet().machines[0]!.init), withoutHost(real))
  })

  it('are known to the other peers from the start, and their annex counts as traffic', () => {
    const { machines, world } = startFleet()
    const { annex, bytes } = machines[0]!.peer!.queries.view.annexes!.get(machines[1]!.id)!
    assert.equal(annex.takesAcceptances, true)
    const addedBytes = messageBytes(deltaWith({ annexes: [bytes] }), world) - messageBytes(deltaWith({}), world)
    assert.ok(addedBytes > JSON.stringify(annex).length)
  })

  it('are left out of a lean fleet, whose output says so', async () => {
    const files = new UpgradeFiles()
    try {
      const full = (await files.play({})).outcome
      const lean = (await files.play({ lean: true })).outcome
      assert.ok(lean.messages.bytesPerPeer < full.messages.bytesPerPeer)
      assert.match(formatSummary(lean), /assumed: peers are lean/)
      assert.doesNotMatch(formatSummary(full), /lean/)
    } finally {
      await files.remove()
    }
  })
})
