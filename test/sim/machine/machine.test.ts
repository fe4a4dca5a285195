import assert from 'node:assert/strict'
import { ORIGIN_MS, run, type Simulator } from '../../../sim/fleet/simulator.ts'
import type { MakePeer } from '../../../sim/machine/peer-interface.ts'
import { addressOf, peerName } from '../../../sim/names.ts'
import { type Scenario, scenario } from '../../../sim/scenario.ts'
import type { Effect, Event } from '../../../src/overlay/protocol/events.ts'
import { Script } from '../standin.ts'

const MESSAGE = { kind: 'want', bundle: '0'.repeat(64), index: 0 } as const
const send = (to: number): Effect => ({ type: 'send', to: peerName(to), message: MESSAGE })
const put = (key: string, value: unknown): Effect => ({ type: 'persist', put: [[key, value]], delete: [] })

/** Runs two scripted peers. Both start immediately, and peer 0 dials peer 1. */
function play(
  answers: (event: Event, now: number, node: number, snapshot: ReadonlyMap<string, unknown>) => Effect[],
  changes: Partial<Scenario> = {}
): { scripts: Script[]; simulator: Simulator } {
  const scripts: Script[] = []
  const makePeer: MakePeer = (init, _, snapshot) => {
    const node = Number(init.peer.slice(1))
    const script = new Script((event, now) => {
      const dial: Effect[] =
        event.type === 'boot' && node === 0 ? [{ type: 'connect', peer: peerName(1), addresses: [addressOf(1)] }] : []
      return [...dial, ...answers(event, now, node, snapshot)]
    })
    scripts.push(script)
    return script
  }
  let kept: Simulator | undefined
  const quiet = scenario({
    seed: 3,
    peers: 2,
    groupSize: 0,
    bootstrap: 1,
    startMs: 0,
    actions: [],
    writesPerSecond: 0,
    durationMs: 20_000,
    ...changes
  })
  run(quiet, {
    makePeer,
    prepare: (simulator) => {
      kept = simulator
    }
  })
  return { scripts, simulator: kept! }
}

const heard = (script: Script | undefined, type: Event['type']): number =>
  script?.heard.filter((event) => event.type === type).length ?? 0

describe('sim/machine/machine', () => {
  it('M7, E1: no effect of a step is performed before its write is durable', () => {
    const slow = { disk: { syncMs: [5000, 5000] as const, storeMs: [1, 1] as const } }
    const sends = (event: Event, node: number) => event.type === 'connected' && node === 0
    const at: number[] = []
    play((event, now, node) => {
      if (event.type === 'message') at.push(now - ORIGIN_MS)
      return sends(event, node) ? [send(1), put('a', 1), send(1)] : []
    }, slow)
    assert.equal(at.length, 2)
    assert.ok(at[0]! >= 5000, `${at}`)
  })

  /** Peer 0 persists and sends for each of three locks. The later locks arrive while the first lock is being synced. */
  function playLocks(changes: Partial<Scenario> = {}) {
    const steps: number[] = []
    const arrivals: number[] = []
    const disks: string[] = []
    const faults = [1000, 1100, 1200].map((atMs) => ({ atMs, what: 'lock' as const, node: 0, forMs: 1 }))
    play(
      (event, now, node, snapshot) => {
        if (event.type === 'message') arrivals.push(now - ORIGIN_MS)
        if (event.type === 'boot' && node === 0) disks.push([...snapshot.keys()].join())
        if (event.type !== 'lock') return []
        steps.push(now - ORIGIN_MS)
        return [put(`lock ${steps.length}`, 1), send(1)]
      },
      { disk: { syncMs: [5000, 5000], storeMs: [1, 1] }, faults, ...changes }
    )
    return { steps, arrivals, disks }
  }

  it('M7, D20: events wait during a sync, and then share the next one', () => {
    const { steps, arrivals } = playLocks()
    assert.deepEqual(steps, [1000, 6000, 6000])
    assert.deepEqual(
      arrivals.map((ms) => Math.floor(ms / 1000)),
      [6, 11, 11]
    )
  })

  it('a power cut leaves the second write durable and the first message unsent', () => {
    const runs = Array.from({ length: 60 }, (_, seed) => playLocks({ seed, powerCuts: 0.3 }))
    const sentWithAllDurable = runs
      .filter(({ disks }) => disks[1] === 'lock 1,lock 2,lock 3')
      .map(({ arrivals }) => arrivals.length)
    assert.ok(sentWithAllDurable.includes(1), 'before the first action of the batch')
    assert.ok(sentWithAllDurable.includes(2), 'between its actions')
    assert.ok(
      runs.every(({ disks }) => disks[1] !== 'lock 1,lock 2'),
      'a batch is durable as a whole'
    )
  })

  it('M7, E2: a crash before the sync loses the write and the effects that waited for it', () => {
    const snapshots: string[] = []
    let messages = 0
    for (let seed = 1; seed <= 20; seed++) {
      play(
        (event, now, node, snapshot) => {
          const first = now - ORIGIN_MS < 2000
          if (event.type === 'boot' && node === 0) snapshots.push([...snapshot.keys()].join())
          if (event.type === 'message') messages++
          return event.type === 'connected' && node === 0 && first ? [put('a', 1), send(1)] : []
        },
        {
          seed,
          disk: { syncMs: [5000, 5000], storeMs: [1, 1] },
          faults: [{ atMs: 2000, what: 'crash', node: 0, downMs: 10_000 }]
        }
      )
    }
    assert.equal(messages, 0)
    const lives = snapshots.filter((keys) => keys === 'a').length
    assert.ok(
      lives > 2 && lives < 18,
      `the sync under way was finished by the disk in ${lives} of 20 runs: both happen`
    )
  })

  it('a new process gets the durable snapshot and a new seed, and no events of the previous process', () => {
    const { scripts } = play(
      (event, now, node) => {
        if (event.type === 'boot' && node === 0) return [put('a', { list: [1] }), { type: 'wake', at: now + 5000 }]
        return []
      },
      { faults: [{ atMs: 1000, what: 'crash', node: 0, downMs: 500 }] }
    )
    assert.equal(scripts.length, 3)
    assert.equal(heard(scripts[2], 'boot'), 1)
    assert.equal(heard(scripts[2], 'wake'), 1)
    assert.equal(heard(scripts[0], 'wake') + heard(scripts[1], 'wake'), 0)
    assert.equal(
      scripts.reduce((sum, script) => sum + heard(script, 'disconnected'), 0),
      1
    )
  })

  it('O12: a machine that loses power when its peer has just left the fleet does not start it again', () => {
    const left: Effect = {
      type: 'persist',
      put: [
        ['peer', { incarnation: 5 }],
        ['away', 5]
      ],
      delete: []
    }
    const { scripts, simulator } = play(({ type }, _, node) => (type === 'boot' && node === 0 ? [left] : []), {
      faults: [{ atMs: 1000, what: 'crash', node: 0, downMs: 500 }]
    })
    assert.equal(scripts.length, 2)
    assert.equal(simulator.machines[0]!.departed, true)
  })

  it('an operation of the old process does not complete on a disk that was restored from a backup', () => {
    const bundles: number[] = []
    play(
      (event, now, node) => {
        if (node !== 0) return []
        if (event.type === 'boot') bundles.push(event.bundles.length)
        if (event.type === 'boot' && now - ORIGIN_MS < 500) return [{ type: 'wake', at: ORIGIN_MS + 900 }]
        return event.type === 'wake' ? [{ type: 'reuse-pieces', bundle: '0'.repeat(64) }] : []
      },
      {
        disk: { syncMs: [1, 1], storeMs: [1000, 1000] },
        faults: [
          { atMs: 500, what: 'copy', node: 0 },
          { atMs: 1000, what: 'restore', node: 0, downMs: 5000 }
        ]
      }
    )
    assert.deepEqual(bundles, [0, 0])
  })

  it('persisted values are copied, so later changes by the peer do not reach the disk', () => {
    const value = { list: [1] }
    let restored: unknown
    play(
      (event, _, node, snapshot) => {
        if (node !== 0) return []
        if (event.type === 'connected') value.list.push(2)
        if (event.type === 'boot' && snapshot.size > 0) restored = snapshot.get('a')
        return event.type === 'boot' && snapshot.size === 0 ? [put('a', value)] : []
      },
      { faults: [{ atMs: 1000, what: 'crash', node: 0, downMs: 500 }] }
    )
    assert.ok(value.list.length > 1)
    assert.deepEqual(restored, { list: [1] })
  })

  it('M7: only the latest wake-up request counts, and it fires by the peer’s own clock', () => {
    const at: number[] = []
    play(
      (event, now, node) => {
        if (node !== 0) return []
        if (event.type === 'wake') at.push(now - ORIGIN_MS)
        if (event.type === 'boot')
          return [
            { type: 'wake', at: now + 100 },
            { type: 'wake', at: now + 9000 }
          ]
        return []
      },
      { faults: [{ atMs: 1000, what: 'skew', node: 0, skewMs: 4000 }] }
    )
    assert.equal(at.length, 1)
    assert.ok(Math.abs(at[0]! - 9000) < 10, `${at}`)
  })

  it('M7: now does not go backwards when the clock is set back', () => {
    let last = 0
    let steps = 0
    play(
      (event, now) => {
        assert.ok(now >= last - 1 || event.type === 'boot')
        steps++
        last = Math.max(last, now)
        return event.type === 'wake' || event.type === 'boot' ? [{ type: 'wake', at: now + 500 }] : []
      },
      { faults: [0, 1].map((node) => ({ atMs: 5000, what: 'skew' as const, node, skewMs: -3000 })) }
    )
    assert.ok(steps > 20)
  })
})
