import assert from 'node:assert/strict'
import { MAX_ACCEPTANCES } from '../../../../../src/upgrade/peer-rehearsal.ts'
import { PeerNetwork } from '../../peer-network.ts'

/** Peers that reach each other only through a peer that ignores acceptances. Version 2 waits for an approval. */
class Fleet extends PeerNetwork {
  readonly target: string

  constructor() {
    super()
    this.add('old')
    for (const name of ['a', 'b']) this.addUpdated(name)
    this.driver('a').inject()
    this.run(30_000)
    this.target = this.driver('a').inject({ when: { kind: 'manual' }, constraints: [] }).hash
    this.run(30_000)
  }

  addUpdated(name: string): void {
    this.add(name, { isLean: false, annex: { takesAcceptances: true } })
    this.join(name, 'old')
  }

  accept(count: number, target = this.target): string[] {
    return Array.from({ length: count }, (_, at) =>
      this.driver('a').submit('acceptance', this.world.makeAcceptance(target, [`A:lost:${at}`]))
    )
  }

  count(name: string): number {
    return this.peer(name).queries.acceptances.length
  }
}

describe('L24: how acceptances spread', () => {
  it('reach every updated peer, and leave the annexes when the version is installed', () => {
    const fleet = new Fleet()
    fleet.accept(12)
    fleet.run(60_000)
    assert.deepEqual([fleet.count('b'), fleet.annex('b', 'a')!.acceptances!.offered], [12, []])
    fleet.driver('a').state({ what: 'approve', target: fleet.target })
    fleet.run(60_000)
    for (const name of ['a', 'b']) assert.equal(fleet.annex('old', name)!.acceptances, undefined)
    assert.deepEqual(fleet.blamed, [])
  })

  it('reach a late peer from a restarted one, although a peer that is down lacks them all', () => {
    const fleet = new Fleet()
    fleet.remove('b')
    fleet.accept(12)
    fleet.restart('a')
    fleet.run(600_000)
    fleet.addUpdated('late')
    fleet.run(120_000)
    assert.equal(fleet.count('late'), 12)
  })

  it('are not taken from an annex unless the operators have signed them', () => {
    const fleet = new Fleet()
    const genuine = Buffer.from(fleet.world.makeAcceptance(fleet.target, ['A:lost:x'])).toString()
    const acceptances = { held: [], offered: [genuine.replace('lost:x', 'lost:y'), genuine] }
    fleet.add('liar', { annex: { acceptances } })
    fleet.join('liar', 'old')
    fleet.run(60_000)
    assert.deepEqual([fleet.peer('a').queries.acceptances.map(({ text }) => text), fleet.blamed], [[genuine], []])
  })

  it('stay where they are stored once their keys are replaced, but spread no further', () => {
    const fleet = new Fleet()
    const bytes = fleet.world.makeAcceptance(fleet.target, ['A:lost:x'])
    fleet.driver('a').submit('acceptance', bytes)
    fleet.driver('a').submit('root', fleet.world.makeRoot().bytes)
    assert.equal(fleet.peer('a').queries.annexOf('a').acceptances, undefined)
    fleet.restart('a')
    assert.equal(fleet.count('a'), 1)
    assert.match(fleet.driver('a').submit('acceptance', bytes), /^Lapsed/)
  })

  it('are limited in number, and displace only those of finished versions', () => {
    const fleet = new Fleet()
    fleet.accept(2, fleet.world.entries[0]!.hash)
    const refused = fleet.accept(MAX_ACCEPTANCES + 1).findIndex((answer) => answer.startsWith('Oversize'))
    fleet.restart('a')
    assert.deepEqual([refused, fleet.count('a')], [MAX_ACCEPTANCES, MAX_ACCEPTANCES])
  })
})
