import assert from 'node:assert/strict'
import type { Effect } from '../../../../../src/overlay/protocol/events.ts'
import type { Message } from '../../../../../src/overlay/protocol/messages.ts'
import type { Grant } from '../../../../../src/overlay/protocol/record.ts'
import { noPermits, permitRecord } from '../../../../../src/overlay/rollout/permits/permits.ts'
import { LonePeer } from '../../lone-peer.ts'

const hasEnded = (effects: Effect[]): boolean => effects.some(({ type }) => type === 'left')

describe('leaving (SPEC O12)', () => {
  /** Whether the process is told to exit within a second of its last record. */
  const endsBy = (lone: LonePeer): boolean => {
    lone.now += 1000
    return hasEnded(lone.step({ type: 'wake' }))
  }

  it('O12: the peer sends a last record and exits, and stays out of the fleet until it is told to return', () => {
    const lone = new LonePeer()
    lone.installed()
    const before = lone.record
    lone.state({ what: 'leave', peer: 'peer-other' })
    assert.equal(lone.peer.queries.leaving, undefined)
    lone.state({ what: 'leave', peer: 'peer-a' })
    assert.equal(lone.record?.left, true)
    assert.ok(lone.record!.counter > before!.counter)
    assert.ok(endsBy(lone))
    lone.load()
    assert.ok(lone.peer.queries.isAway)
    assert.match(lone.peer.queries.leaving ?? '', /upstart return/)
    const order = { type: 'inject', request: 3, topic: 'entry', bytes: new Uint8Array(1) } as const
    assert.deepEqual(
      lone.step(order).map((effect) => effect.type === 'answer' && effect.refusal),
      ['Unreachable']
    )
    // This event makes the peer rejoin the fleet.
    lone.restart()
    assert.equal(lone.peer.queries.isAway, false)
    assert.equal(lone.record?.left, undefined)
    assert.ok(lone.record!.incarnation > before!.incarnation)
    assert.equal(lone.peer.queries.leaving, undefined)
    lone.answerAll('clean', 'start')
    assert.equal(lone.peer.queries.objects.get('Av1')?.service, 'serving')
  })

  it('O12: after a crash that follows the last record, the next process completes the departure', () => {
    const lone = new LonePeer()
    lone.installed()
    lone.state({ what: 'leave', peer: 'peer-a' })
    lone.restart()
    assert.equal(lone.record?.left, true)
    assert.ok(endsBy(lone))
  })

  it('O12: an upgrade in progress is finished first, and no new upgrade starts', () => {
    const lone = new LonePeer()
    lone.installed()
    lone.inject()
    lone.answerAll('warm')
    lone.state({ what: 'leave', peer: 'peer-a' })
    assert.match(lone.peer.queries.leaving ?? '', /upgrade of Av1/)
    assert.ok(!endsBy(lone))
    lone.answerAll('drain', 'transform', 'prove')
    assert.equal(lone.record?.left, undefined)
    lone.answerAll('serve')
    assert.equal(lone.record?.left, true)
    assert.equal(lone.record?.objects['Av1']?.version, 2)
    assert.ok(endsBy(lone))
  })

  it('O12: an upgrade that has not stopped the object is dropped', () => {
    const lone = new LonePeer()
    lone.installed()
    lone.inject()
    lone.state({ what: 'leave', peer: 'peer-a' })
    lone.answerAll('warm', 'abandon')
    assert.equal(lone.record?.left, true)
    assert.equal(lone.record?.objects['Av1']?.version, 1)
  })

  it('O12: it waits until a neighbour that stays has the newest bundle, too', () => {
    const lone = new LonePeer()
    const { sha256 } = lone.installed().manifest.bundle
    const hears = (from: string, message: Message) => lone.step({ type: 'message', from, message })
    for (const from of ['peer-m', 'peer-n']) {
      lone.step({ type: 'connected', peer: from })
      hears(from, { kind: 'neighbour', what: 'ask', urgent: true })
    }
    const have: Message = { kind: 'have', bundle: sha256, pieces: new Uint8Array([1]) }
    lone.state({ what: 'leave', peer: 'peer-m' })
    lone.state({ what: 'leave', peer: 'peer-a' })
    hears('peer-m', have)
    assert.match(lone.peer.queries.leaving ?? '', /bundle of version 1$/)
    assert.equal(lone.record?.left, undefined)
    hears('peer-n', have)
    assert.equal(lone.record?.left, true)
    assert.ok(endsBy(lone))
  })

  it('O12, U36: it also waits for a bundle that holds files of the newest release', () => {
    const lone = new LonePeer()
    const first = lone.installed()
    const constraints = [{ kind: 'sharesCode', files: [first.hash], rollback: [] } as const]
    const second = lone.inject({ when: { kind: 'after', delayMs: 1e9 }, constraints })
    const hears = (message: Message) => lone.step({ type: 'message', from: 'peer-n', message })
    const hasBundle = ({ manifest }: typeof first) =>
      hears({ kind: 'have', bundle: manifest.bundle.sha256, pieces: new Uint8Array([1]) })
    lone.step({ type: 'connected', peer: 'peer-n' })
    hears({ kind: 'neighbour', what: 'ask', urgent: true })
    lone.state({ what: 'leave', peer: 'peer-a' })
    hasBundle(second)
    assert.match(lone.peer.queries.leaving ?? '', /bundle of version 1$/)
    hasBundle(first)
    assert.equal(lone.record?.left, true)
  })

  it('O12: it also waits for an earlier bundle that a neighbour is fetching', () => {
    const lone = new LonePeer()
    const [first, second] = [lone.installed(), lone.inject()].map(({ manifest }) => manifest.bundle.sha256)
    const hears = (message: Message) => lone.step({ type: 'message', from: 'peer-n', message })
    lone.step({ type: 'connected', peer: 'peer-n' })
    hears({ kind: 'neighbour', what: 'ask', urgent: true })
    hears({ kind: 'have', bundle: second!, pieces: new Uint8Array([255]) })
    hears({ kind: 'want', bundle: first!, index: 0 })
    lone.state({ what: 'leave', peer: 'peer-a' })
    lone.answerAll('warm', 'abandon')
    assert.match(lone.peer.queries.leaving ?? '', /bundle of version 1$/)
    hears({ kind: 'have', bundle: first!, pieces: new Uint8Array([255]) })
    assert.equal(lone.record?.left, true)
  })

  it('P11: it waits until at least one member, and every reachable member, has learned that its permit is released', () => {
    const lone = new LonePeer({ group: 'g' })
    const { sha256 } = lone.installed().manifest.bundle
    lone.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', 'peer-b', 'peer-c'] })
    const reports = (peer: string, counter: number, grants: Grant[]) => {
      const permit = { ...permitRecord(noPermits, 'g'), adopted: 2, active: 2, grants }
      lone.hear(peer, { group: 'g', counter, permit }, peer)
    }
    const granted = [{ holder: 'peer-a', attempt: 1, roster: 1, unavailable: 1, own: true }]
    for (const peer of ['peer-b', 'peer-c']) {
      lone.step({ type: 'connected', peer })
      lone.step({ type: 'message', from: peer, message: { kind: 'neighbour', what: 'ask', urgent: true } })
      const have: Message = { kind: 'have', bundle: sha256, pieces: new Uint8Array([1]) }
      lone.step({ type: 'message', from: peer, message: have })
      reports(peer, 1, granted)
    }
    lone.state({ what: 'leave', peer: 'peer-a' })
    lone.state({ what: 'roster', group: 'g', number: 2, members: ['peer-b', 'peer-c'] })
    assert.match(
      lone.peer.queries.leaving ?? '',
      /^waits for …peer-b, …peer-c to learn that it has released its permit$/
    )
    for (const peer of ['peer-b', 'peer-c']) lone.step({ type: 'disconnected', peer })
    assert.match(lone.peer.queries.leaving ?? '', / …peer-b, …peer-c .*permit/)
    for (const peer of ['peer-b', 'peer-c']) lone.step({ type: 'connected', peer })
    reports('peer-b', 2, [])
    assert.match(lone.peer.queries.leaving ?? '', /^[^…]*…peer-c .*permit/)
    assert.equal(lone.record?.left, undefined)
    lone.step({ type: 'disconnected', peer: 'peer-c' })
    assert.equal(lone.record?.left, true)
  })

  it('O12: a neighbour that was told to leave is told at once which bundles this peer has', () => {
    const lone = new LonePeer()
    const { sha256 } = lone.installed().manifest.bundle
    for (const peer of ['peer-m', 'peer-n']) {
      lone.step({ type: 'connected', peer })
      lone.step({ type: 'message', from: peer, message: { kind: 'neighbour', what: 'ask', urgent: true } })
      const have: Message = { kind: 'have', bundle: sha256, pieces: new Uint8Array([1]) }
      lone.step({ type: 'message', from: peer, message: have })
    }
    const body = { what: 'leave' as const, peer: 'peer-m', format: 1 as const, fleet: lone.world.fleet }
    const { bytes } = lone.world.makeStatement({ ...body, sequence: 5, note: '' }, lone.now + 1e9)
    const effects = lone.step({ type: 'inject', request: 9, topic: 'statement', bytes })
    const told = effects.flatMap((one) => (one.type === 'send' && one.message.kind === 'have' ? [one.to] : []))
    assert.deepEqual(told, ['peer-m'])
  })

  it('O12: it accepts no more upgrades from operators', () => {
    const lone = new LonePeer()
    lone.installed()
    lone.state({ what: 'leave', peer: 'peer-a' })
    const entry = lone.world.makeEntry({
      lineages: ['A'],
      schedule: { when: { kind: 'immediately' }, constraints: [] },
      pieces: 1,
      future: true,
      past: true
    })
    const effects = lone.step({ type: 'inject', request: 7, topic: 'entry', bytes: entry.bytes })
    const answer = effects.find((effect) => effect.type === 'answer')
    assert.deepEqual([answer?.ok, answer?.refusal], [false, 'Unreachable'])
    assert.equal(lone.peer.queries.log.head.version, 1)
  })
})
