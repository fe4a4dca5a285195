import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { CrashEvidence } from '../../../../node/peer/daemon/objects/crash-cause.ts'
import { publishTurns } from '../../../../node/peer/daemon/reports/recent-turns.ts'
import { FlowWatches } from '../../../../node/peer/daemon/reports/traffic-flow.ts'
import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'
import type { Turn } from '../../../../src/overlay/protocol/turn.ts'

describe('what a peer publishes for the history', () => {
  it('an exit is blamed on memory only after a recent kill by the kernel, or at the limit', () => {
    let kills = 3
    const evidence = new CrashEvidence(() => kills)
    assert.deepEqual([evidence.causeOf({}), evidence.causeOf({ crash: 'out-of-memory' })], [undefined, 'memory-limit'])
    kills += 1
    assert.deepEqual([evidence.causeOf({}), evidence.causeOf({}, true)], [undefined, 'out-of-memory'])
    for (const cause of ['out-of-memory', 'out-of-memory', 'killed']) {
      assert.equal(evidence.causeOf({ interrupted: true }), cause)
      evidence.onCheck()
    }
  })

  it("each turn is published once, across restarts, and without a hook's output", () => {
    const snapshot = new Map<string, unknown>()
    let fields = (): AnnexFields => ({})
    const turns: Turn[] = [
      { purpose: 'reboot', stage: 'waiting', since: 1 },
      { purpose: 'reboot', stage: 'working', since: 2, note: 'kernel' },
      { purpose: 'reboot', stage: 'recovering', since: 2, note: 'kernel' },
      { purpose: 'restart', stage: 'stopping', since: 3, note: 'no row for ann@example.org' }
    ]
    for (const turn of turns) {
      const upcalls = new EventEmitter()
      const unordered = turn.purpose === 'restart' ? { object: 'Db', cause: 'hang' } : undefined
      const core = { annexOf: () => ({ turn }), turn: { unordered } }
      const annex = {
        addFields(source: typeof fields) {
          fields = source
        },
        remember: (key: string, value: unknown) => snapshot.set(key, value),
        publishChanges: () => undefined
      }
      publishTurns({ snapshot, core, upcalls, annex } as unknown as Parameters<typeof publishTurns>[0])
      upcalls.emit('settled')
    }
    assert.deepEqual(fields().recentTurns, [
      { purpose: 'reboot', since: 2, note: 'kernel' },
      { purpose: 'restart', since: 3, cause: 'hang', object: 'Db' }
    ])
  })

  it('traffic that has stopped stays stopped across a restart, until a client comes', () => {
    let watches = new FlowWatches()
    let now = 0
    const poll = (requests: number) => {
      now += 10_000
      return watches.poll(new Map([['proxy', requests]]), now).get('proxy')
    }
    for (let slot = 0; slot < 20; slot++) poll(10 * Math.min(slot, 10))
    watches = new FlowWatches(watches.stoppedAt)
    assert.deepEqual([poll(0), poll(0), poll(1), watches.stoppedAt], ['stopped', 'stopped', undefined, {}])
  })
})
