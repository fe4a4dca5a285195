import assert from 'node:assert/strict'
import { DeafNeighbours } from '../../../../node/peer/daemon/reports/deaf-neighbours.ts'
import { type ServerKills, ServerTroubles } from '../../../../node/peer/daemon/reports/server-troubles.ts'
import type { Message } from '../../../../src/overlay/protocol/messages.ts'
import { ClusterMember } from '../../../src/overlay/rollout/cluster-member.ts'

const NOW = Date.UTC(2030, 0)
const DAY_MS = 24 * 3_600_000

describe('a neighbour that ignores this peer', () => {
  const ASK = { kind: 'neighbour', what: 'ask' } as Message
  let isTicketGood: boolean
  beforeEach(() => {
    isTicketGood = true
  })
  function watch(startedAt: number, ...messages: Message[]) {
    let isNeighbour = false
    const annexOf = () => (isNeighbour ? {} : { name: 'p2' })
    const core = {
      annexOf,
      admission: { own: {}, isGood: () => isTicketGood },
      neighbours: { has: () => isNeighbour },
      view: { get: () => ({ incarnation: startedAt / 1000 }) }
    }
    const deaf = new DeafNeighbours(core as never, () => NOW)
    for (const message of messages) {
      deaf.onMessage('other', message)
      isNeighbour = true
    }
    return [...deaf.problems()].map(({ facts }) => facts)
  }

  it('is reported after its third request, and its clock is blamed only if its start lies in the future', () => {
    assert.deepEqual(watch(NOW, ASK, ASK), [])
    assert.deepEqual(watch(NOW, ASK, ASK, ASK), [{ other: 'other', name: 'p2', isClockAhead: false }])
    assert.deepEqual(watch(NOW + 100 * DAY_MS, ASK, ASK, ASK), [{ other: 'other', name: 'p2', isClockAhead: true }])
  })

  it("is not blamed if this peer's own ticket is the cause", () => {
    isTicketGood = false
    assert.deepEqual(watch(NOW, ASK, ASK, ASK), [])
  })

  it('is no longer reported once it sends what it sends only to admitted peers', () => {
    assert.equal(watch(NOW, ASK, ASK, ASK, { kind: 'ticket' } as Message).length, 1)
    assert.deepEqual(watch(NOW, ASK, ASK, ASK, { kind: 'summary' } as Message), [])
  })
})

describe('the troubles of a server (SPEC X4)', () => {
  let stored: ServerKills
  const start = (process: object | undefined, phase = 'idle', now = NOW): ServerTroubles => {
    const core = { objects: new Map([['Db', { server: {}, state: { phase: { name: phase } } }]]) }
    const store = (kills: ServerKills): void => {
      stored = kills
    }
    const troubles = new ServerTroubles({
      core: core as never,
      processOf: () => process,
      stored,
      store,
      now: () => now
    })
    troubles.onSettled()
    return troubles
  }
  const kinds = (troubles: ServerTroubles): string[] => [...troubles.problems()].map(({ kind }) => kind)
  beforeEach(() => {
    stored = {}
  })

  it('a kill at the stop of the peer is reported by its next run, for a day', async () => {
    const killedAtStop = Promise.resolve('it was killed after 10 s')
    start({ killedAtStop }, 'draining')
    await killedAtStop
    assert.deepEqual(stored, {}, 'a kill for an upgrade halts the roll-out instead')
    start({ killedAtStop })
    await killedAtStop
    assert.deepEqual(kinds(start(undefined)), ['stop-killed'])
    assert.deepEqual(kinds(start(undefined, 'idle', NOW + DAY_MS)), [])
  })

  function flap(member: ClusterMember, times: number, readyMs = 3000): string[] {
    for (let lapse = 0; lapse < times; lapse++) {
      member.probe(false)
      member.passes(3000)
      member.probe(true)
      member.passes(readyMs)
    }
    const init = { processOf: () => undefined, stored, store: () => undefined, now: () => NOW }
    return kinds(new ServerTroubles({ core: member.peer.queries, ...init }))
  }

  it('five short lapses in a row are reported until a minute has passed without another', () => {
    const member = new ClusterMember()
    assert.deepEqual([flap(member, 4), flap(member, 1), flap(member, 1, 60_000)], [[], ['flapping'], []])
    assert.deepEqual(flap(member, 4), [])
  })

  it('lapses during a planned stop are not reported as flapping', () => {
    const member = new ClusterMember()
    member.minReady = { firstMs: 60_000, othersMs: 60_000 }
    member.upgrade()
    assert.deepEqual(flap(member, 6), [])
  })

  it('a withheld restart is reported while it lasts', () => {
    const process = { withheldRestart: { canProbe: true, reason: 'no such file' } as object | undefined }
    const troubles = start(process)
    assert.deepEqual(kinds(troubles), ['restart-withheld'])
    process.withheldRestart = undefined
    assert.deepEqual(kinds(troubles), [])
  })
})
