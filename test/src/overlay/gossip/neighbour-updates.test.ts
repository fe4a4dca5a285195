/** A peer keeps its record current on its neighbours. */
import assert from 'node:assert/strict'
import { CUSTOM_DELAY_MS, VERSION_DELAY_MS } from '../../../../src/overlay/gossip/neighbour-updates.ts'
import type { PeerInit } from '../../../../src/overlay/protocol/peer-defaults.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import type { Schedule } from '../../../../src/schedule/schedule.ts'
import { LonePeer, OBJECT } from '../lone-peer.ts'

const NEIGHBOURS = ['peer-b', 'peer-c', 'peer-d']
const CUSTOM: Schedule = { when: { kind: 'custom', module: 'schedule.js' }, constraints: [] }
const LARGE = { view: 4, strangers: 4 }
const HOUR_MS = 3_600_000

/** A peer at version 1, whose neighbours never ask for anything. */
class Pushing {
  readonly lone: LonePeer
  /** The state of the object in the records that were sent without a request. */
  pushed: { to: string; object: ObjectRecord }[] = []
  #question = 0

  constructor(limits: PeerInit['limits'] = {}) {
    this.lone = new LonePeer({ limits }, undefined, {
      onStep: (_, effects) => {
        for (const effect of effects) {
          if (effect.type === 'ask-schedule') this.#question = effect.question
          if (effect.type !== 'send' || effect.message.kind !== 'delta') continue
          const { record } = this.lone.world.authorityOf(() => undefined).openRecord(effect.message.records[0]!)
          this.pushed.push({ to: effect.to, object: record.objects[OBJECT]! })
        }
      }
    })
    this.lone.installed()
    for (const peer of NEIGHBOURS) this.meet(peer, 'ask')
    this.lone.passes(HOUR_MS)
    this.pushed = []
  }

  meet(peer: string, what: 'ask' | 'accept'): void {
    this.lone.step({ type: 'connected', peer })
    this.lone.step({ type: 'message', from: peer, message: { kind: 'neighbour', what, urgent: false } })
    this.lone.hear(peer, {}, peer)
  }

  go(): void {
    this.lone.step({ type: 'schedule-answer', question: this.#question, value: { go: true } })
  }

  upgrade(): void {
    for (let commands = 0; commands < 20 && this.lone.commands.length > 0; commands++) this.lone.answerNext()
    assert.equal(this.lone.peer.queries.versionVector[OBJECT]!.version, 2)
  }

  /** Lets time pass, and returns what each push in that time said. */
  after(ms: number): string[] {
    this.lone.passes(ms)
    return this.pushed.splice(0).map(({ to, object }) => `${to}: ${object.version} ${object.phase}`)
  }
}

const toAll = (state: string): string[] => NEIGHBOURS.map((peer) => `${peer}: ${state}`)

describe('O30: updates for neighbours', () => {
  for (const [size, limits] of [
    ['small', {}],
    ['large', LARGE]
  ] as const)
    it(`with a custom schedule in a ${size} fleet, all neighbours get each change, and an idle peer sends none`, () => {
      const peer = new Pushing(limits)
      peer.lone.inject(CUSTOM)
      assert.deepEqual(peer.after(CUSTOM_DELAY_MS), toAll('1 waiting'))
      assert.deepEqual(peer.after(HOUR_MS), [])
      peer.go()
      peer.upgrade()
      assert.deepEqual(peer.after(CUSTOM_DELAY_MS), toAll('2 idle'))
      assert.deepEqual(peer.after(HOUR_MS), [])
    })

  it('without a custom schedule, a large fleet pushes a new version once', () => {
    const peer = new Pushing(LARGE)
    peer.lone.inject()
    assert.deepEqual(peer.after(2 * VERSION_DELAY_MS), [])
    peer.upgrade()
    assert.deepEqual(peer.after(VERSION_DELAY_MS), toAll('2 idle'))
    assert.deepEqual(peer.after(HOUR_MS), [])
  })

  it('a small fleet leaves a new version to anti-entropy, until the fleet turns out to be large', () => {
    const peer = new Pushing({ view: 5, strangers: 5 })
    peer.lone.inject()
    peer.upgrade()
    assert.deepEqual(peer.after(2 * VERSION_DELAY_MS), [])
    peer.lone.hear('peer-stranger')
    assert.deepEqual(peer.after(VERSION_DELAY_MS), toAll('2 idle'))
  })

  it('a peer whose acceptance crosses a push gets the record too', () => {
    const peer = new Pushing()
    peer.lone.inject(CUSTOM)
    peer.after(CUSTOM_DELAY_MS)
    peer.meet('peer-late', 'accept')
    assert.deepEqual(peer.after(0), ['peer-late: 1 waiting'])
  })
})
