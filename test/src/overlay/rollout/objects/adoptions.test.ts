/** Tests how the core handles the commands of `upstart adopt`, and restarts between them (SPEC Z2, Z3). */
import assert from 'node:assert/strict'
import type { AdoptionOrder, Effect } from '../../../../../src/overlay/protocol/events.ts'
import type { PeerInit } from '../../../../../src/overlay/protocol/peer-defaults.ts'
import { withWaits } from '../../../../../src/overlay/rollout/objects/object-record.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const waiting = (init: Partial<PeerInit> = {}) => new LonePeer({ adopt: [OBJECT], ...init })
const object = (peer: LonePeer) => peer.peer.queries.objects.get(OBJECT)!
const step = (peer: LonePeer) => peer.peer.queries.adoptions.get(OBJECT)?.step

/** @returns why the command is refused, or an empty string if it is accepted */
function order(peer: LonePeer, what: AdoptionOrder, discardFuture = false): string {
  const effects = peer.step({ type: 'adopt', request: 7, name: OBJECT, order: what, discardFuture })
  const answer = effects.find((one): one is Extract<Effect, { type: 'answer' }> => one.type === 'answer')!
  return answer.ok ? '' : answer.text
}

function adopted(init: Partial<PeerInit> = {}): LonePeer {
  const peer = waiting(init)
  peer.inject()
  assert.equal(order(peer, 'install'), '')
  peer.answerAll('warm', 'transform', 'prove', 'serve', 'clean')
  return peer
}

describe('classes that begin with the data of a service (SPEC Z)', () => {
  it('the wait continues without the setting, and an installed class is not adopted', () => {
    const peer = new LonePeer({ adopt: [OBJECT] })
    peer.inject()
    assert.deepEqual([peer.commands, object(peer).awaitsData], [[], true])
    assert.equal(object(peer).record().why?.kind, 'adoption')
    assert.match(object(peer).reason, /upstart adopt/)
    const later = new LonePeer()
    later.durable.set('adoptions', peer.durable.get('adoptions'))
    later.load()
    assert.equal(step(later), 'awaited')
    const installed = new LonePeer({ adopt: ['Other'] })
    installed.installed()
    assert.match(order(installed, 'install'), /--adopt /)
  })

  it('Z2: the first version is installed on the data, even if a later version exists', () => {
    const peer = waiting()
    peer.inject()
    peer.inject()
    assert.equal(order(peer, 'install'), '')
    const [warm] = peer.commands
    assert.equal(warm?.command === 'warm' && warm.version, 1)
    peer.answer('warm')
    const [transform] = peer.commands
    assert.equal(transform?.command === 'transform' && transform.adopted, true)
  })

  it('the process starts before the data arrives, and is not started again', () => {
    const peer = waiting()
    peer.inject()
    assert.equal(order(peer, 'prepare'), '')
    peer.answer('warm')
    assert.deepEqual([peer.commands, object(peer).isPrepared], [[], true])
    assert.equal(order(peer, 'install'), '')
    peer.answerAll('transform', 'prove', 'serve', 'clean')
    assert(object(peer).isServing)
  })

  it('publishes a failed attempt as a fact, which no reader has to find in the reason', () => {
    const peer = waiting()
    const hasFailed = () => withWaits({}, [object(peer)]).waits?.[OBJECT]?.hasFailed
    peer.inject()
    assert.equal(hasFailed(), undefined)
    order(peer, 'install')
    peer.answerAll('warm', 'transform')
    peer.answer('prove', { ok: false, reason: 'no shelves' })
    peer.answer('abandon')
    assert.equal(hasFailed(), true)
    peer.restart()
    assert.equal(hasFailed(), true)
  })

  it('Z3: a failure before the commit, or a cancellation, leaves the data to the service', () => {
    const peer = waiting()
    peer.inject()
    order(peer, 'install')
    peer.answerAll('warm', 'transform')
    peer.answer('prove', { ok: false, reason: 'no shelves' })
    assert.deepEqual(peer.peer.queries.adoptions.get(OBJECT), { step: 'awaited', failure: 'no shelves' })
    const [abandon] = peer.commands
    assert.equal(abandon?.command === 'abandon' && abandon.adopted, true)
    peer.answer('abandon')
    assert(object(peer).awaitsData)
    assert.equal(order(peer, 'cancel'), '')
    assert.equal(peer.peer.queries.adoptions.get(OBJECT)?.failure, 'no shelves', 'the cause stays known')
    order(peer, 'install')
    peer.answerAll('warm', 'transform')
    assert.equal(order(peer, 'cancel'), '')
    assert.deepEqual(peer.peer.queries.adoptions.get(OBJECT), { step: 'awaited' })
  })

  it('Z6: a peer that was told to install resumes by itself after a crash', () => {
    const peer = waiting()
    peer.inject()
    order(peer, 'install')
    peer.answerAll('warm', 'transform')
    peer.restart()
    peer.answerAll('abandon', 'transform', 'prove', 'serve', 'clean')
    assert(object(peer).isServing)
    assert.match(order(peer, 'cancel'), /is installed/)
  })

  it('the data is returned, and a restart in the meantime does not start the object', () => {
    const peer = adopted()
    assert.equal(order(peer, 'stop'), '')
    peer.answer('drain')
    peer.restart()
    assert.deepEqual(
      peer.commands.map((one) => one.command),
      ['clean']
    )
    peer.answer('clean')
    assert.equal(object(peer).isServing, false)
    assert.equal(order(peer, 'release'), '')
    assert.deepEqual([object(peer).state.current, step(peer)], [null, 'awaited'])
    assert.equal(order(peer, 'release'), '', 'as after a crash of the command')
    peer.answer('abandon')
    assert(object(peer).awaitsData)
  })

  it('the object serves again if the data is not returned after all', () => {
    const peer = adopted()
    order(peer, 'stop')
    peer.answer('drain')
    assert.equal(order(peer, 'start'), '')
    peer.answer('start')
    assert(object(peer).isServing)
  })

  it('the data is not returned once another version is committed or being installed, but a failed version is no obstacle', () => {
    const peer = adopted()
    peer.inject()
    assert.match(order(peer, 'stop'), /upstart abort 2$/)
    peer.answer('warm')
    peer.answerAll('drain', 'transform')
    peer.answer('prove', { ok: false, reason: 'no shelves' })
    peer.answerAll('abandon', 'start', 'clean')
    assert.deepEqual([step(peer), object(peer).isServing], ['given', true])
    peer.state({ what: 'retry', target: peer.world.entries[1]!.hash, peer: null })
    peer.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
    assert.match(order(peer, 'stop'), /version 2 .* committed/)
  })

  it('Z3: a peer that now hosts other classes does not claim to have no data', () => {
    const classes = [OBJECT]
    const peer = adopted({ classes })
    classes[0] = 'Other'
    peer.restart()
    for (const what of ['cancel', 'stop', 'release'] as const) assert.match(order(peer, what), /--service /)
    assert.equal(step(peer), 'given')
  })

  it('the object starts empty if there is no service after all', () => {
    const peer = waiting()
    peer.inject()
    assert.equal(order(peer, 'begin-empty'), '')
    const { adopted } = peer.commands[0] as { adopted?: true }
    assert.equal(adopted, undefined)
    peer.answerAll('warm', 'transform', 'prove', 'serve', 'clean')
    assert(object(peer).isServing)
  })
})
