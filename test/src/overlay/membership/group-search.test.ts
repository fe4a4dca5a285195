/** Tests which peers are asked for the members of the peer's group. */
import assert from 'node:assert/strict'
import type { AddressBook } from '../../../../src/overlay/membership/address-book.ts'
import { GroupSearch } from '../../../../src/overlay/membership/group-search.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import { contextOf } from '../context.ts'
import { LonePeer } from '../lone-peer.ts'

describe("the search for members of the peer's group", () => {
  it('it asks all connected peers, then dials others one by one, and backs off after all of them', () => {
    const connected = ['near']
    const context = contextOf('self', {}, { connected, neighbours: ['near'] })
    const candidates = () => ['near', 'far', 'farther']
    const connect = (peer: string) => connected.push(peer) > 0
    const search = new GroupSearch(context, { candidates, connect } as unknown as AddressBook)
    const said = (effects: Effect[]) =>
      effects.map((one) =>
        one.type === 'send' ? `ask ${one.to}` : one.type === 'disconnect' ? `part ${one.peer}` : ''
      )
    const turn = (now: number, lost = ['lost']) => [
      search.tick(
        lost.map((peer) => [peer, 0, 0] as const),
        now
      ),
      said(context.outbox.drain())
    ]
    assert.deepEqual(turn(0), [2000, ['ask near']])
    assert.deepEqual(turn(10), [2000, ['ask farther']], 'as soon as it is connected')
    connected.pop()
    connected.push('farther')
    assert.deepEqual(turn(2000), [4000, ['part farther']])
    connected.splice(1, 1)
    assert.deepEqual(turn(2010), [4000, ['ask far']])
    assert.deepEqual(turn(4000), [64_000, ['part far']])
    connected.splice(1, 1)
    assert.deepEqual(turn(5000), [64_000, []])
    assert.deepEqual(turn(64_000), [66_000, ['ask near']], 'it begins anew')
    connected.splice(1, 1)
    turn(66_000)
    connected.splice(1, 1)
    assert.deepEqual(turn(68_000), [188_000, []])
    assert.deepEqual(turn(70_000, ['lost', 'also']), [72_000, ['ask near']], 'nobody was asked for that one yet')
  })

  it('it searches for a member that moved since an earlier run', () => {
    const bootstrap = [{ peer: 'peer-b', addresses: ['where it was'] }]
    const limits = { view: 4, strangers: 4 }
    const lone = new LonePeer({ group: 'g', bootstrap, limits })
    lone.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b'] })
    for (const name of ['peer-c', 'peer-d', 'peer-e', 'peer-f']) lone.hear(name)
    lone.step({ type: 'connected', peer: 'peer-n' })
    const isAsked = (effects: Effect[]) =>
      effects.some((one) => one.type === 'send' && one.to === 'peer-n' && one.message.kind === 'request')
    const asked = [1, 2, 3].map(() => {
      lone.passes(60_000)
      return isAsked(lone.step({ type: 'connect-failed', peer: 'peer-b', reason: 'nobody is there' }))
    })
    assert.deepEqual(asked, [false, false, true])
  })

  it('it searches for a member with an outdated record after some minutes, and requests a newer one', () => {
    const lone = new LonePeer({ group: 'g', limits: { view: 4, strangers: 4 } })
    lone.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b'] })
    for (const name of ['peer-b', 'peer-c', 'peer-d', 'peer-e', 'peer-f']) lone.hear(name)
    lone.step({ type: 'connected', peer: 'peer-n' })
    const asked: number[] = []
    for (let dial = 1; dial <= 20; dial++) {
      lone.passes(60_000)
      for (const one of lone.step({ type: 'connect-failed', peer: 'peer-b', reason: 'nobody is there' }))
        if (one.type === 'send' && one.message.kind === 'request') {
          asked.push(dial)
          assert.deepEqual(one.message.records, [['peer-b', 1, 1]])
        }
    }
    assert.deepEqual(asked, [15])
  })
})
