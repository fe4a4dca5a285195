import assert from 'node:assert/strict'
import { MAX_DIRECTIVES } from '../../../../../src/statements/statement.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'
import { PeerNetwork } from '../../peer-network.ts'

const REMOVAL = { what: 'remove', object: OBJECT }
const UPDATED = { isLean: false, annex: { obeys: ['remove'] } }

/** Peers that reach each other only through a peer that ignores directives. All of them run version 1. */
class Fleet extends PeerNetwork {
  constructor() {
    super()
    this.add('old')
    for (const name of ['a', 'b']) this.addUpdated(name)
    this.driver('a').inject()
    this.run(30_000)
  }

  addUpdated(name: string): void {
    this.add(name, UPDATED)
    this.join(name, 'old')
  }

  direct(said: Parameters<PeerNetwork['world']['makeDirective']>[0]): string {
    return this.driver('a').submit('directive', this.world.makeDirective(said))
  }

  listHosting(): string[] {
    return this.ids.filter((id) => this.peer(id).queries.objects.has(OBJECT))
  }
}

describe('T18: how directives spread', () => {
  it('pass through an earlier release, and are stored and offered although their kind is unknown', () => {
    const fleet = new Fleet()
    fleet.direct({ what: 'later' })
    fleet.run(60_000)
    fleet.remove('a')
    fleet.restart('b')
    fleet.addUpdated('late')
    fleet.run(60_000)
    assert.deepEqual(
      fleet.peer('late').queries.directives.map(({ body }) => body.what),
      ['later']
    )
    assert.deepEqual([fleet.listHosting(), fleet.blamed], [['old', 'b', 'late'], []])
  })

  it('L30: end a service on all updated peers, and on a peer that returns later', () => {
    const fleet = new Fleet()
    fleet.addUpdated('away')
    fleet.run(30_000)
    fleet.off.add('away')
    fleet.direct(REMOVAL)
    fleet.run(600_000)
    assert.deepEqual(fleet.listHosting(), ['old', 'away'])
    assert.deepEqual(fleet.peer('old').queries.view.get('b')!.objects, {})
    fleet.restart('away')
    fleet.run(60_000)
    assert.deepEqual([fleet.listHosting(), fleet.annex('a', 'b')!.directives!.offered], [['old'], []])
  })

  it('L30: keep a peer that joins later from installing the service, although it can get the bundle', () => {
    const fleet = new Fleet()
    for (let at = 0; at < 12; at++) fleet.direct({ what: 'later' })
    fleet.direct(REMOVAL)
    fleet.run(60_000)
    const commands: string[] = []
    fleet.onStep = (name, _, effects) => {
      if (name === 'late') commands.push(...effects.flatMap((one) => (one.type === 'run' ? one.command.command : [])))
    }
    fleet.addUpdated('late')
    fleet.run(120_000)
    assert.deepEqual([fleet.peer('late').queries.directives.length, fleet.listHosting(), commands], [13, ['old'], []])
  })

  it('are not taken from an annex unless they are signed, and an empty claim delays an installation only briefly', () => {
    const fleet = new Fleet()
    const forged = Buffer.from(fleet.world.makeDirective({ ...REMOVAL, object: 'Other' }))
      .toString()
      .replace('Other', OBJECT)
    fleet.add('liar', { annex: { obeys: [], directives: { held: ['00000000'], offered: [forged] } } })
    fleet.join('liar', 'old')
    fleet.run(10_000)
    fleet.addUpdated('late')
    fleet.run(60_000)
    assert.deepEqual(
      [fleet.peer('a').queries.directives, fleet.peer('late').queries.versionVector[OBJECT]!.version],
      [[], 1]
    )
  })

  it('still apply once their keys are replaced, but spread no further', () => {
    const fleet = new Fleet()
    const bytes = fleet.world.makeDirective(REMOVAL)
    fleet.driver('a').submit('directive', bytes)
    fleet.driver('a').submit('root', fleet.world.makeRoot().bytes)
    assert.equal(fleet.peer('a').queries.annexOf('a').directives, undefined)
    fleet.restart('a')
    assert.deepEqual([...fleet.peer('a').queries.removed], [OBJECT])
    assert.match(fleet.driver('a').submit('directive', bytes), /^Lapsed/)
  })

  it('are limited in number, with half of the places kept for operators, and none is evicted', () => {
    const lone = new LonePeer(UPDATED)
    const countAccepted = (role: 'control' | 'operator'): number =>
      Array.from({ length: MAX_DIRECTIVES + 1 }, () =>
        lone.submit('directive', lone.world.makeDirective({ what: 'later', role }))
      ).findIndex((answer) => answer.startsWith('Oversize'))
    assert.deepEqual([countAccepted('control'), countAccepted('operator')], [MAX_DIRECTIVES / 2, MAX_DIRECTIVES / 2])
    lone.restart()
    assert.equal(lone.peer.queries.annexOf(lone.peer.queries.id).directives!.held.length, MAX_DIRECTIVES)
    assert.match(lone.submit('directive', Buffer.from(lone.peer.queries.directives[0]!.text)), /known here already/)
  })
})
