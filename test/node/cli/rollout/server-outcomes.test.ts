/** What `wait`, `status` and `deploy` say about the minimum ready time and about killed servers (SPEC X4). */

import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readFinish } from '../../../../node/cli/rollout/finish.ts'
import { restart } from '../../../../node/cli/rollout/restart.ts'
import { describeUncheckedReplacement, describeUncheckedStops } from '../../../../node/cli/rollout/server-summary.ts'
import { readableObjects } from '../../../../node/peer/status/report/peer-status.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { readOutcome } from '../../../../node/peer/status/rollout/outcome.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { ADDRESS, assessed, FakeFleet } from '../fake-fleet.ts'
import { inProcess } from '../in-process.ts'

/** Builds the status of two members that run version 1. */
function statusOf(second: Partial<ObjectRecord> = {}): Status {
  const { status } = new FakeFleet()
  for (const [at, peer] of status.peers.entries()) {
    const record = { ...peer.objects['IntSet']!, version: 1, phase: 'idle' as const, target: 0, reason: '' }
    peer.objects = readableObjects({ IntSet: { ...record, ...(at === 1 ? second : {}) } })
    peer.group = 'db'
  }
  return status
}

describe('commands and the safeguards of servers', () => {
  it('X4: wait continues while a member is within its minimum ready time', () => {
    const reading = readOutcome(statusOf({ reason: 'has to stay ready', why: { kind: 'minReady', peers: [] } }), '1')
    assert.deepEqual([reading.outcome, reading.done], [undefined, 1])
    assert.match(reading.text, /has to stay ready$/)
  })

  it('X4: a kill needs the operator even if every member has upgraded, and does not look like crashes', () => {
    const failed = [{ version: 1, reason: 'it did not stop' }]
    const status = statusOf({ failed, crashes: 2, why: { kind: 'killed', peers: [] } })
    assert.equal(status.peers[1]!.objects['IntSet']!.crashes, undefined)
    const { outcome, text } = readOutcome(assessed(status), '1')
    assert.equal(outcome, 'waits for you')
    assert.match(text, /it did not stop.*upstart retry 1$/)
    const halt = assessed(status).concerns!.find(({ kind }) => kind === 'halt')
    assert.deepEqual([halt?.grade, halt?.cause, halt?.peers], ['bad', 'it did not stop', [status.peers[1]!.peer]])
  })

  it('X9: finish --wait needs the operator exactly if the status says that the hook is blocked', () => {
    const read = (kind: string, ageSeconds: number) => {
      const since = Date.parse(new FakeFleet().status.at) / 1000 - ageSeconds
      const status = statusOf({ reason: 'the hook says no', why: { kind, peers: [] }, since })
      status.log[0]!.servers = [{ object: 'IntSet', finish: true, downgradeTo: null }] as never
      status.peers[1]!.finish = { IntSet: { version: 1, step: 'agreed' } }
      return readFinish(assessed(status), status.log[0]!)
    }
    assert.equal(read('finish', 0).outcome, undefined)
    for (const { outcome, text, remedy } of [read('hook', 0), read('finish', 3600)]) {
      assert.equal(outcome, 'waits for you')
      assert.match(text, /is blocked on .*the hook says no/)
      assert.equal(remedy![0]!.action, 'inspect')
    }
  })
})

describe('a repair that skips beforeStop', () => {
  /** The second member runs, but has lost its readiness. */
  function lapsedStatus(): Status {
    const status = statusOf({ serving: false })
    const server = { object: 'IntSet', ports: [], finish: false, undo: null, downgradeTo: null }
    status.log[0]!.servers = [{ ...server, beforeStop: true }]
    Object.assign(status.peers[1]!, {
      name: 'db-2',
      conditions: { IntSet: 'unready' },
      unreadiness: { IntSet: 'lapsed' }
    })
    return status
  }

  it('X5: needs a warning only if the server has that hook and may still be serving', () => {
    const countWarnings = (change: (status: Status) => unknown): number[] => {
      const status = lapsedStatus()
      change(status)
      const ofRestart = describeUncheckedStops(status, 'IntSet', status.peers)
      return [ofRestart.length, describeUncheckedReplacement(status, [{ to: 'IntSet' }]).length]
    }
    const changes: [change: (status: Status) => unknown, counts: number[]][] = [
      [() => {}, [1, 1]],
      [({ peers }) => Object.assign(peers[1]!, { unreadiness: { IntSet: 'failed' } }), [1, 0]],
      [({ peers }) => Object.assign(peers[1]!, { conditions: { IntSet: 'stopped' } }), [0, 0]],
      [({ log }) => Object.assign(log[0]!.servers![0]!, { beforeStop: undefined }), [0, 0]]
    ]
    for (const [change, counts] of changes) assert.deepEqual(countWarnings(change), counts)
  })

  it('X5: restart sends no order if the operator declines it, with or without --force', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-repair-'))
    try {
      for (const line of [
        'keygen one',
        'root new --open --root one.pub --release one.pub --operator one.pub --sign one'
      ])
        assert.equal((await inProcess(directory, line.split(' '), 'upstart')).code, 0)
      const files = { root: join(directory, 'root.json'), sign: [join(directory, 'one')] }
      for (const force of [false, true]) {
        const fleet = new FakeFleet()
        fleet.status = lapsedStatus()
        let said = ''
        const terminal = { out: () => {}, error: (text: string) => (said += text), ask: async () => 'no' }
        const options = { ...files, peer: [ADDRESS], force, for: 0, interval: 0 }
        await assert.rejects(restart(fleet.connect, 'IntSet', options, terminal), /nothing was stopped; see why/)
        assert.match(said, /not ready on db-2.*, but may still be serving/)
        assert.deepEqual(fleet.injected, [])
      }
    } finally {
      removeDirectory(directory)
    }
  })
})
