/** Law 21: a host runs no `revert` while it knows a later release that it may still get, because that drops rows (SPEC L26, L48). */
import type { Machine } from '../../../../sim/machine/machine.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { ShippedRelease } from './chronicle.ts'
import { isSound, type Observations } from './observations.ts'

/** Returns the releases after a rollback that a host knows, or none if the host would not run the `revert` of that rollback. */
function listAfterRevert(seen: Observations, { index }: Machine, rollback: ShippedRelease): ShippedRelease[] {
  const { chronicle, told } = seen
  const own = chronicle.get(chronicle.installed.get(index) ?? 0)
  const { runsRevert } = decodeVersion(rollback.entry.manifest.classes[0]!)
  if (!runsRevert || own?.hasRevert !== true || own.withdrawnBy !== rollback.version) return []
  const later = chronicle.releases.filter(({ version }) => rollback.version < version && version <= told[index]!.head)
  return later.filter(({ origin, version }) => origin === version)
}

export function judgeRevert(seen: Observations, machine: Machine, release: ShippedRelease): void {
  const { chronicle, journal } = seen
  const later = listAfterRevert(seen, machine, release)
  // A shared database is migrated only once the hosts run the preceding version, which is the rollback (L50).
  if (later.length === 0 || later.some((one) => one.migrateOnce !== undefined)) return
  const newest = later.at(-1)!
  const isPaused = chronicle.listPauses(release, machine.id).length > 0
  if (isPaused || newest.wasTroubled || !isSound(chronicle, newest) || chronicle.buildsOnAborted(newest)) return
  journal.report('law 21', `${machine.id} runs the "revert" of version ${release.version} before a later release`)
}
