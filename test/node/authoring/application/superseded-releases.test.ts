/** Which release a rollback returns to (SPEC U40, U41). */

import assert from 'node:assert/strict'
import {
  checkLeftMigrations,
  describeSuperseded,
  listSuperseded
} from '../../../../node/authoring/application/superseded-releases.ts'
import { decideUndo } from '../../../../node/cli/applications/undo/undo-target.ts'
import { predictEffect } from '../../../../node/cli/rollout/command-effect.ts'
import type { ReleaseStatus } from '../../../../node/peer/status/applications/run-status.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { endOf } from '../../../../node/peer/status/rollout/upgrade-end.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

/** The hosts run version 1. A later version has this stage, belongs to another service, or is not remembered. */
function statusWith(...later: (ReleaseStatus['stage'] | 'other' | 'unknown')[]): Status {
  const { status } = new FakeFleet()
  const log = ['current' as const, ...later].map((stage, at) => ({
    ...status.log[0]!,
    version: at + 1,
    hash: String(at + 1).padStart(64, '0'),
    application: 'release' as const,
    ...(stage === 'other' && { classes: [{ name: 'Blog', object: 'Blog', calls: {} }] }),
    ...(stage !== 'other' && stage !== 'unknown' && { release: { stage } })
  }))
  return { ...status, log }
}

function withHop(status: Status, from: number, version: number): Status {
  for (const peer of status.peers) {
    peer.objects = { IntSet: { ...peer.objects['IntSet']!, version } }
    peer.migrations = { IntSet: { version, changed: [], unchanged: [[from, version]] } }
  }
  return status
}

const choose = (status: Status, migrates = false) => listSuperseded(status, 'IntSet', status.log.length, migrates)
function undo(status: Status): [target: number, isPacked: boolean] {
  const { target, isPacked } = decideUndo(status, 'IntSet', {}, { hasCode: () => true })!
  return [target.version, isPacked]
}

describe('superseded releases', () => {
  it('U40: the rollback passes any number of releases that no host has served, and those of other services', () => {
    const { superseded, restored } = choose(statusWith('served', ...Array(40).fill('superseded'), 'other', 'under way'))
    assert.deepEqual([superseded.length, restored], [41, 2])
  })

  it('U40: with migrateOnce, only a release that waits is superseded, and the note says that the migrations run together', () => {
    assert.equal(choose(statusWith('under way'), true).restored, 2)
    const status = statusWith('waiting')
    status.log[1]!.migrateOnce = { id: '', object: 'IntSet', version: 2, peer: '', state: 'pending' }
    const { superseded, restored } = choose(status, true)
    assert.equal(restored, 1)
    assert.match(describeSuperseded(superseded, true).join(), /supersedes version 2.*run together/)
  })

  it('U40: a release without migrateOnce passes a run that has not succeeded only with --force', () => {
    const passing = (state: 'pending' | 'failed' | 'unknown' | 'succeeded') => [
      { ...statusWith('waiting').log[1]!, migrateOnce: { id: '', object: 'IntSet', version: 2, peer: '', state } }
    ]
    for (const state of ['pending', 'failed', 'unknown'] as const) {
      assert.throws(() => checkLeftMigrations(passing(state), false), { name: 'Usage', message: /--force/ })
      assert.match(checkLeftMigrations(passing(state), true).join(), /version 2 has not succeeded/)
    }
    assert.deepEqual(checkLeftMigrations(passing('succeeded'), false), [])
  })

  it('U40: a release counts as installed once a reachable host has stopped for it', () => {
    const status = statusWith('under way')
    const host = status.peers[1]!
    host.objects = { IntSet: { ...host.objects['IntSet']!, target: 2, phase: 'transforming' } }
    assert.equal(choose(status).restored, 2)
    host.missed = true
    assert.equal(choose(status).restored, 1)
  })

  it('U40: a superseded correction does not bring back the release that it has corrected', () => {
    const status = statusWith('served', 'other', 'waiting')
    status.log[3]!.corrects = 2
    assert.equal(choose(status).restored, 1)
  })

  it('U40: the records decide if the peer remembers nothing', () => {
    assert.equal(choose(statusWith('unknown')).restored, 1)
    assert.equal(choose(withHop(statusWith('unknown'), 1, 2)).restored, 2)
  })

  it('L49: the abort of the newest release ends the wait for those that it has superseded', () => {
    const status = statusWith('superseded', 'waiting')
    assert.equal(endOf(status, status.log[1]!), undefined)
    status.log[2]!.aborted = true
    assert.deepEqual(endOf(status, status.log[1]!), { by: 'abort', version: 3 })
  })

  it('L49: the approval of a superseded release is not sent', () => {
    const status = statusWith('superseded', 'waiting')
    status.log[1]!.release!.supersededBy = 3
    assert.match(
      predictEffect({ what: 'approve', target: status.log[1]!.hash }, status).none!,
      /superseded by version 3/
    )
  })

  it('U41: undo passes code that every host has skipped, and returns to the release that ran', () => {
    const status = withHop(statusWith('unknown', 'current'), 1, 3)
    assert.deepEqual(undo(status), [1, false])
    status.log[2]!.supersedes = 2
    assert.deepEqual(undo(status), [1, true])
  })

  it('U41: undo does not use a packed rollback that the abort of an earlier release would stop', () => {
    const status = statusWith('superseded', 'served')
    Object.assign(status.log[2]!, { supersedes: 2, aborted: true })
    assert.deepEqual(undo(status), [1, true])
    status.log[1]!.aborted = true
    assert.deepEqual(undo(status), [1, false])
  })

  it('U41: undo passes an abort that a correction has replaced, or whose reach another service has ended', () => {
    const corrected = statusWith('served', 'served')
    Object.assign(corrected.log[2]!, { corrects: 2, replaces: [corrected.log[1]!.hash] })
    const passed = statusWith('superseded', 'other', 'served')
    passed.log[3]!.supersedes = 2
    for (const status of [corrected, passed]) {
      status.log[1]!.aborted = true
      assert.deepEqual(undo(status), [1, true])
    }
  })

  it('U41: the abort of a superseded release is not sent if it would stop the rollback that has undone it', () => {
    const abortAfterUndo = (status: Status) => {
      Object.assign(status.log.at(-1)!, { application: 'rollback', restores: 1, replaces: [status.log.at(-2)!.hash] })
      return predictEffect({ what: 'abort', target: status.log[1]!.hash }, status)
    }
    assert.match(abortAfterUndo(statusWith('superseded', 'served', 'served')).none!, /undone by version 4/)
    assert.deepEqual(abortAfterUndo(statusWith('superseded', 'other', 'served', 'served')), {})
  })

  it('U41: undo does not conclude from a gap in the memory that a release never ran', () => {
    for (const from of [0, 2]) assert.deepEqual(undo(withHop(statusWith('unknown', 'current'), from, 3)), [2, true])
  })

  it('U41: undo presumes nothing about the releases before the first start, but believes the hosts', () => {
    const afterHopFrom = (from: number): Status => {
      const status = withHop(statusWith('unknown', 'current'), from, 3)
      delete status.log[0]!.release
      status.log[2]!.followsUnserved = true
      return status
    }
    assert.throws(() => undo(afterHopFrom(0)), /no earlier release of IntSet has served/)
    assert.deepEqual(undo(afterHopFrom(2)), [2, true])
  })

  it('U41: undo returns to a superseded release that was cleared after all', () => {
    const status = withHop(statusWith('cleared', 'current'), 2, 3)
    status.log[2]!.supersedes = 2
    assert.deepEqual(undo(status), [2, false])
  })
})
