import assert from 'node:assert/strict'
import { sha256 } from '../../../../src/canonical-json.ts'
import { MAX_DELTA_ENTRIES } from '../../../../src/overlay/protocol/messages.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { ServiceHosts } from '../rollout/service-hosts.ts'

describe('gossip: an upgrade log that is longer than a delta', () => {
  const LENGTH = 4 * MAX_DELTA_ENTRIES
  let hosts: ServiceHosts
  let chain: Entry[]

  function follow(parent: Entry, branch = ''): Entry {
    const place = { version: parent.version + 1, parent: parent.hash }
    const manifest = { ...parent.manifest, ...place }
    return hosts.network.world.signed({ ...place, hash: sha256(parent.hash + branch), manifest })
  }

  /** Starts two peers with these entries, and connects them. */
  function meet(left: readonly Entry[], right: readonly Entry[]): void {
    const { network } = hosts
    for (const [name, entries] of Object.entries({ left, right })) {
      const { peer } = network.add(name, { classes: [] })
      for (const entry of entries) peer.queries.log.add(entry)
    }
    network.join('left', 'right')
    hosts.settle()
  }

  const countSent = (sender: string): number =>
    hosts.network.sent.flatMap(({ from, message }) =>
      from === sender && message.kind === 'delta' ? message.entries : []
    ).length

  beforeEach(() => {
    hosts = new ServiceHosts()
    chain = [hosts.ship('Shop'), hosts.ship('Shop')]
    while (chain.length < LENGTH) chain.push(follow(chain.at(-1)!))
  })

  it('O4: a peer that catches up sends no entries back, and gets few of them twice', () => {
    meet(chain, chain.slice(0, MAX_DELTA_ENTRIES + 1))
    assert.equal(hosts.network.peer('right').queries.log.size, LENGTH)
    assert.equal(countSent('right'), 0)
    assert.ok(countSent('left') < 1.5 * LENGTH, `${countSent('left')} entries were sent`)
  })

  it('L47: a new host aims at no release before it has the whole upgrade log', () => {
    const { network } = hosts
    const targets = new Set<number>()
    meet(chain, [])
    const { peer } = network.add('new')
    network.onStep = () => void targets.add(peer.queries.objects.get('Shop')?.record().target ?? 0)
    network.join('new', 'left')
    hosts.settle()
    assert.deepEqual([...targets], [0, LENGTH])
  })

  it('O4: both sides learn of a fork at its end', () => {
    meet([...chain, follow(chain.at(-1)!, 'left')], [...chain, follow(chain.at(-1)!, 'right')])
    for (const name of ['left', 'right']) assert.equal(hosts.network.peer(name).queries.log.fork.length, 2)
  })
})
