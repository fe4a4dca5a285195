import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { pino } from 'pino'
import type { Bundles } from '../../../../node/peer/bundles/bundles.ts'
import { logsOf } from '../../../../node/peer/config/log-levels.ts'
import { EventLoop, type Upcalls } from '../../../../node/peer/daemon/event-loop.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import type { Store } from '../../../../node/peer/store/store.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import type { Effect, Event, Persist } from '../../../../src/overlay/protocol/events.ts'
import { TRAFFIC_KEYS } from '../../../../src/overlay/protocol/snapshot.ts'
import { until } from '../../../harness/fleet.ts'

const MESSAGE = { kind: 'want', bundle: '0'.repeat(64), index: 0 } as const

/** Creates an event loop with a scripted core, and records the effects that it carries out. */
function driven(step: (event: Event) => Effect[], commit: Store['commit']) {
  const left: string[] = []
  const failed = Promise.withResolvers<unknown>()
  const upcalls = new EventEmitter<Upcalls>()
    .on('run', ({ command }) => left.push(command))
    .on('settled', () => left.push('settled'))
    .on('left', () => left.push('left'))
    .on('failed', failed.resolve)
  const driver = new EventLoop({
    peer: {
      step,
      signAnnex: () => new Uint8Array(1),
      queries: {
        timeAt: (now: number) => now,
        annexOf: () => ({}),
        admission: { admits: (peer: string) => peer !== 'stranger' }
      }
    } as unknown as Peer,
    store: { commit } as Store,
    network: {
      send: (to: string, { annexes }: any) => void left.push(annexes === undefined ? to : `notice to ${to}`),
      peers: () => ['peer-c', 'stranger'],
      disconnect: (peer: string) => void left.push(`new session with ${peer}`)
    } as unknown as Network,
    bundles: {} as Bundles,
    ask: async (_, module) => ({ value: { wait: module }, readsLoad: false }),
    upcalls,
    logs: logsOf(pino({ level: 'silent' }), null)
  })
  return { driver, left, failed: failed.promise }
}

const persist: Effect = { type: 'persist', put: [['key', 1]], delete: [] }
const send: Effect = { type: 'send', to: 'peer-b', message: MESSAGE }

describe('the loop around the core (SPEC D20)', () => {
  it('E1, E2: if the commit fails, no effect is carried out and the loop stops', async () => {
    let steps = 0
    const step = () => {
      steps += 1
      return [send, persist, send]
    }
    const commit = () => {
      throw new Refusal('DiskFailure', 'the disk failed')
    }
    const { driver, left, failed } = driven(step, commit)
    const injected = driver.inject('entry', new Uint8Array(1))
    assert.equal(((await failed) as Refusal).code, 'DiskFailure')
    await assert.rejects(injected, { code: 'Unreachable' })
    driver.post({ type: 'wake' })
    await assert.rejects(driver.inject('entry', new Uint8Array(1)), { code: 'Unreachable' })
    await new Promise(setImmediate)
    assert.deepEqual([steps, left], [1, []])
  })

  it('D40: a full disk holds all effects and events, and the same commit is retried', async () => {
    const stepped: Event[] = []
    const commits: unknown[] = []
    const { driver, left } = driven(
      (event) => (stepped.push(event) === 1 ? [send, persist] : []),
      (change) => {
        if (commits.push(change) === 1) throw new Refusal('NoSpace', 'no space left')
      }
    )
    await assert.rejects(driver.inject('entry', new Uint8Array(1)), { code: 'NoSpace' })
    await assert.rejects(driver.inject('entry', new Uint8Array(1)), { code: 'NoSpace' })
    for (let round = 0; round < 1000; round++) {
      driver.post({ type: 'message', from: 'peer-c', message: MESSAGE })
      driver.post({ type: 'addresses', addresses: [`address ${round}`] })
      driver.post({ type: 'connected', peer: 'stranger' })
      driver.post({ type: 'disconnected', peer: 'stranger' })
    }
    driver.post({ type: 'connected', peer: 'peer-d' })
    driver.post({ type: 'schedule-answer', question: 1, value: 'go' })
    await new Promise(setImmediate)
    assert.deepEqual([stepped.length, left], [1, ['notice to peer-c', 'notice to peer-d']])

    await until('the core steps again', () => stepped.length > 1)
    driver.close()
    assert.deepEqual(commits, [persist, persist])
    assert.deepEqual(left.slice(2, 5), ['peer-b', 'settled', 'new session with peer-c'])
    assert.deepEqual(stepped.slice(1, 4), [
      { type: 'addresses', addresses: ['address 999'] },
      { type: 'connected', peer: 'peer-d' },
      { type: 'schedule-answer', question: 1, value: 'go' }
    ])
    assert.deepEqual(
      stepped.slice(4).map(({ type }) => type),
      ['annex', 'wake']
    )
  })

  const statistics = `${TRAFFIC_KEYS}Cart`
  const writes: Record<string, { steps: Omit<Persist, 'type'>[]; isHeld: boolean }> = {
    'only statistics': { steps: [{ put: [[statistics, 1]], delete: [`${statistics}2`] }], isHeld: false },
    'statistics and another key': {
      steps: [
        {
          put: [
            [statistics, 1],
            ['permit', 1]
          ],
          delete: []
        }
      ],
      isHeld: true
    },
    'statistics and the deletion of another key': {
      steps: [{ put: [[statistics, 1]], delete: ['permit'] }],
      isHeld: true
    },
    'another key and the deletion of statistics': {
      steps: [{ put: [['permit', 1]], delete: [statistics] }],
      isHeld: true
    },
    'statistics in one step and another key in the next': {
      steps: [
        { put: [[statistics, 1]], delete: [] },
        { put: [['permit', 1]], delete: [] }
      ],
      isHeld: true
    }
  }
  for (const [what, { steps, isHeld }] of Object.entries(writes))
    it(`D40: a full disk ${isHeld ? 'holds' : 'does not hold'} the effects of a batch that writes ${what}`, async () => {
      const remaining = [...steps]
      const { driver, left } = driven(
        () => [{ type: 'persist', ...remaining.shift()! }, send],
        () => {
          throw new Refusal('NoSpace', 'no space left')
        }
      )
      for (const _ of steps) driver.post({ type: 'wake' })
      await new Promise(setImmediate)
      driver.close()
      assert.deepEqual([driver.isHeld, left], [isHeld, isHeld ? ['notice to peer-c'] : ['peer-b', 'settled']])
    })

  it('a defect in the core also stops the loop', async () => {
    const { driver, left, failed } = driven(
      () => {
        throw new Error('illegal transition')
      },
      () => assert.fail('nothing is to be written')
    )
    driver.post({ type: 'wake' })
    assert.match(String(await failed), /illegal transition/)
    assert.deepEqual(left, [])
  })

  it('D20: queued events share one commit, which precedes all of their effects', async () => {
    const order: string[] = []
    const settled = Promise.withResolvers<void>()
    const { driver, left } = driven(
      () => [persist, send],
      (change) => {
        order.push(`${change.put.length} written, ${left.length} left`)
        setImmediate(settled.resolve)
      }
    )
    driver.post({ type: 'wake' })
    driver.post({ type: 'wake' })
    await settled.promise
    assert.deepEqual([order, left], [['1 written, 0 left'], ['peer-b', 'peer-b', 'settled']])
  })

  it('D21: the core learns of a clock change before any other event, and elapsed time is unaffected', async () => {
    const times: number[] = []
    const seen: (string | number)[] = []
    const { driver } = driven(
      (event) => {
        if (event.type === 'clock')
          seen.push(Math.round(event.aheadMs / 60_000) || 0) // not -0
        else times.push(driver.now())
        return []
      },
      () => assert.fail('nothing is to be written')
    )
    const turn = async () => {
      driver.post({ type: 'wake' })
      await new Promise((resolve) => setImmediate(() => setImmediate(resolve)))
      seen.push('turn')
    }
    const right = Date.now
    try {
      for (const byMinutes of [0, 480, 480, 0, -1440]) {
        Date.now = () => right() + byMinutes * 60_000
        await turn()
      }
    } finally {
      Date.now = right
      driver.close()
    }
    assert.deepEqual(seen, ['turn', 480, 'turn', 'turn', 0, 'turn', -1440, 'turn'])
    assert.ok(times.length === 5 && times.at(-1)! - times[0]! < 60_000)
  })
})
