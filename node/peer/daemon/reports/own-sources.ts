/** The sources of problems with the peer's host: its settings, its disk, its clock and its alarms (SPEC C50). */

import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import {
  FULL_BYTES,
  type Inodes,
  inodesIn,
  isReadOnly,
  MIB,
  type Room,
  roomIn
} from '../../status/health/disk-space.ts'
import { fromSetting } from '../../status/problems/setting-problems.ts'
import type { Resources } from '../resources.ts'
import type { RunningCore } from '../running-core.ts'
import { OwnAnnex } from './own-annex.ts'
import { OwnProblems, type ProblemSource } from './own-problems.ts'
import type { SettingsMonitor } from './settings-monitor.ts'

/** Creates the list of this peer's own problems with the sources of the lowest layers, and the annex that publishes the list. */
export function createOwnReports(
  { options, store, snapshot, core, loop, post, now }: Resources & RunningCore,
  settings: Pick<SettingsMonitor, 'problems'>
): { problems: OwnProblems; annex: OwnAnnex } {
  const { data: directory, log } = options
  const problems = new OwnProblems(
    now,
    () => settings.problems().map(fromSetting),
    (object) => core.isRemovedHere(object)
  )
  problems.add(diskSource(directory))
  problems.add(clockSource(core))
  problems.add(() => loop.openAlarms.problems(loop.now()))
  const annex = new OwnAnnex({ core, store, snapshot, log, post, now, faults: () => problems.faults() })
  return { problems, annex }
}

export function diskSource(directory: string): ProblemSource {
  let room: Room | undefined
  let inodes: Inodes | undefined
  return function* () {
    try {
      room = roomIn(directory, room?.grade)
      inodes = inodesIn(directory, inodes?.grade)
    } catch (error) {
      const facts = { full: false, directory, freeMib: 0 }
      yield { kind: 'disk', subject: {}, severity: 'bad', facts, detail: obstacle(error) }
      return
    }
    const { grade, freeBytes } = room
    const facts = { full: freeBytes < FULL_BYTES, directory, freeMib: Math.round(freeBytes / MIB) }
    if (grade !== 'good') yield { kind: 'disk', subject: {}, severity: grade, facts }
    if (inodes.grade !== 'good')
      yield { kind: 'inodes', subject: {}, severity: inodes.grade, facts: { directory, free: inodes.free } }
    // A peer at rest writes nothing, so it would not notice.
    if (isReadOnly(directory)) yield { kind: 'read-only', subject: {}, severity: 'bad', facts: { directory } }
  }
}

export const clockSource =
  (core: Pick<PeerQueries, 'clockProblem'>): ProblemSource =>
  () => {
    const quote = core.clockProblem
    return quote === undefined ? [] : [{ kind: 'clock', subject: {}, severity: 'bad', facts: {}, quote }]
  }
