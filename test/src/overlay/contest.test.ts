import assert from 'node:assert/strict'
import type { Effect } from '../../../src/overlay/protocol/events.ts'
import { LonePeer } from './lone-peer.ts'

class WatchedPeer extends LonePeer {
  effects: Effect[] = []
  override step(event: Parameters<LonePeer['step']>[0]): Effect[] {
    const effects = super.step(event)
    this.effects?.push(...effects)
    return effects
  }
}

describe('a peer whose key another process uses (SPEC I9)', () => {
  let lone: WatchedPeer
  beforeEach(() => {
    lone = new WatchedPeer()
    lone.installed()
  })
  /** Another process with the key signs a record, which a neighbour passes on. */
  const other = (incarnation: number): void => lone.hear('peer-a', { incarnation, addresses: ['elsewhere'] })

  it('supersedes a record that it did not sign, and reports the addresses in that record', () => {
    const { incarnation } = lone.record!
    other(incarnation + 7)
    assert.ok(lone.record!.incarnation > incarnation + 7)
    const told = lone.effects.filter(({ type }) => type === 'contested')
    assert.deepEqual(told, [{ type: 'contested', addresses: ['elsewhere'] }])
  })

  it('the two processes do not raise their incarnations forever', () => {
    let answered = lone.record!.incarnation
    let answers = 0
    other(answered + 1)
    for (let second = 0; second < 3600; second++) {
      if (lone.record!.incarnation > answered) {
        answers += 1
        answered = lone.record!.incarnation
        other(answered + 1)
      }
      lone.passes(1_000)
    }
    assert.ok(answers > 10 && answers < 25, `${answers} answers in an hour`)
    // Once it is known which process stays, that process sends its record at once.
    lone.step({ type: 'annex', fields: { duplicates: ['elsewhere'] } })
    assert.ok(lone.record!.incarnation > answered + 1)
  })

  it('I9: starts no upgrade while the other process is alive, and says why', () => {
    lone.step({ type: 'annex', fields: { duplicates: ['/ip4/192.0.2.7/tcp/4001'] } })
    lone.inject()
    assert.deepEqual(lone.commands, [])
    const [object] = Object.values(lone.record!.objects)
    assert.match(object!.reason, /another process .* at \/ip4\/192\.0\.2\.7\/tcp\/4001/)
    assert.equal(object!.serving, true)
    lone.step({ type: 'annex', fields: { duplicates: undefined } })
    assert.deepEqual(
      lone.commands.map(({ command }) => command),
      ['warm']
    )
  })

  it('I9: gives no grants while the other process is alive, keeps its earlier grants, and resumes after new reports', () => {
    lone = new WatchedPeer({ group: 'g' })
    lone.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b', 'peer-c'] })
    const asks = (peer: string, counter: number, asking: number, released = 0): void => {
      const permit = { group: 'g', adopted: 1, active: 1, asking, askedUnder: asking > 0 ? 1 : 0, unavailable: 1 }
      // A member reports its own request (P12).
      lone.hear(peer, { counter, group: 'g', permit: { ...permit, holding: false, released, grants: [] } }, peer)
    }
    asks('peer-c', 1, 0)
    const granted = (): string[] => lone.peer.queries.permit.grants.map(({ holder }) => holder)
    asks('peer-b', 1, 1)
    assert.deepEqual(granted(), ['peer-b'])
    lone.step({ type: 'annex', fields: { duplicates: ['elsewhere'] } })
    assert.deepEqual(granted(), ['peer-b'])
    asks('peer-b', 2, 0, 1)
    asks('peer-c', 2, 1)
    assert.deepEqual(granted(), ['peer-b'])
    lone.step({ type: 'annex', fields: { duplicates: undefined } })
    assert.deepEqual(granted(), [], 'the members have to report again')
    asks('peer-b', 3, 0, 1)
    asks('peer-c', 3, 1)
    assert.deepEqual(granted(), ['peer-c'])
  })
})
