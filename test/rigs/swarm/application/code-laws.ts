/** Law 15: a host waits for the code of a rollback only to rehearse or to run that rollback, and fetches it in any case (SPEC U36). */

import { readFetchedVersion } from '../../../../node/peer/status/rollout/rollout-activity.ts'
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { OBJECT } from './chronicle.ts'
import type { Observations } from './observations.ts'

/** Lists the entries that hold the files of a version, or those of its rollback. */
export function listReferred(
  { chronicle }: Pick<Observations, 'chronicle'>,
  entry: Entry,
  part: 'files' | 'rollback'
): Entry[] {
  const hashes = decodeVersion(entry.manifest.classes[0]!).sharedCode[part]
  return chronicle.releases.map((one) => one.entry).filter(({ hash }) => hashes.includes(hash))
}

export const hasCode = ({ disk }: Machine, { manifest }: Entry): boolean => disk.isUnpacked(manifest.bundle.sha256)

/** Returns the newest release if the host knows it and lacks the code of its rollback, together with what it lacks. */
function findLacking(seen: Observations, machine: Machine): { newest: Entry; lacking: Entry } | undefined {
  const newest = seen.chronicle.releases.at(-1)?.entry
  if (newest === undefined || machine.knownVersion < newest.version) return undefined
  const lacking = listReferred(seen, newest, 'rollback').find((one) => !hasCode(machine, one))
  return lacking && { newest, lacking }
}

export function judgeFetching(seen: Observations, machine: Machine): void {
  const { newest, lacking } = findLacking(seen, machine) ?? {}
  if (newest === undefined) return
  const { version, phase, target, reason = '' } = machine.objects[OBJECT] ?? {}
  if (version === newest.version) seen.journal.meet('law 15: a host runs a release without the code of its rollback')
  const isAwaited = phase === 'fetching' && target === newest.version && readFetchedVersion(reason) === lacking!.version
  if (isAwaited)
    seen.journal.report('law 15', `${machine.id} waits for the code of a rollback before it installs a release`)
}

export function judgeRehearsedCode(seen: Observations, machine: Machine, effect: Effect): void {
  if (effect.type !== 'rehearsal' || effect.request.step !== 'run' || effect.request.lacksRollback) return
  // The rehearsal of a database alone starts no rollback.
  if (effect.request.database === 'alone') return
  if (findLacking(seen, machine)?.newest.hash === effect.entry)
    seen.journal.report('law 15', `${machine.id} rehearses a rollback whose code it lacks`)
}

/** Called at rest. */
export function judgeRollbackCode(seen: Observations, machine: Machine, reached: readonly Machine[]): void {
  const { lacking } = findLacking(seen, machine) ?? {}
  if (lacking !== undefined && reached.some((other) => hasCode(other, lacking)))
    seen.journal.report('law 15', `${machine.id} does not fetch the code of the rollback`)
}
