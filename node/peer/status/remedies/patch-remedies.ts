/** Finds the patch that may have broken a service, and the command that corrects it (SPEC C65). */
import { formatCount } from '../../../../src/format.ts'
import { type PatchSettings, SUSPECTED_MS } from '../../../../src/overlay/protocol/annex-reports.ts'
import { option, type RemedyCommand, type RemedyOption, step } from '../../../../src/remedy.ts'
import { formatElapsed } from '../../../../src/schedule/duration.ts'
import type { PeerStatus, Status } from '../report/status.ts'
import { findPatchSettings, patchCommand } from './peer-remedies.ts'

/** A repair has the settings of the patch that it corrects, which may have installed more than a timer would. */
export const findRepairSettings = (status: Pick<Status, 'peers'>, host: PeerStatus | undefined): PatchSettings =>
  host?.patch?.last?.settings ?? findPatchSettings(status, host)

/** A peer chooses its own name, but a wrong name can only make the command patch another host of the operator's fleet. */
export const patchHost = (host: PeerStatus | undefined, settings: PatchSettings): RemedyCommand =>
  patchCommand(host?.name == null ? [] : [host.name], settings)

/** Returns a clause and an option if a patch may be why a service does not start on a host. */
export function suspectPatch(
  status: Pick<Status, 'peers' | 'at'>,
  host: PeerStatus,
  object: string
): { clause: string; repair: RemedyOption } | undefined {
  const untried = host.untriedPatches?.[object]
  // A version that was installed after the patch is the more recent change.
  if (untried === undefined || untried.version !== host.objects[object]?.version) return undefined
  const { at, installed, packages } = untried
  const ageMs = Date.parse(status.at) - 1000 * at
  if (ageMs > SUSPECTED_MS) return undefined
  const age = formatElapsed(Math.max(1000, ageMs))
  const others = installed > packages.length ? ` and ${formatCount(installed - packages.length, 'other package')}` : ''
  const command = patchHost(host, findRepairSettings(status, host))
  return {
    clause: `its host was patched ${age} ago (${packages.join(', ')}${others})`,
    repair: option('repair', 'if that patch is at fault', step('install a corrected update', command))
  }
}
