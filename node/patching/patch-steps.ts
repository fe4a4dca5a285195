/**
 * The steps of `host patch` on one host (SPEC C90). Each step derives its work from the state of the host, so a run that was
 * interrupted at any instant is continued by the next one.
 */
import { listGrants } from '../agent/grants.ts'
import { type Boot, findRebootNeed } from '../os/reboot-need.ts'
import { AptUpdates, type PatchedSystem, type UpdatePlan } from './apt-updates.ts'
import { findReplacedFiles, PEER_UNIT } from './replaced-files.ts'

export interface Survey extends UpdatePlan {
  /** Why the host needs a reboot even without the updates. */
  rebootNeed: string | null
  /** For each unit of the fleet, the replaced files that it still uses. */
  replaced: Record<string, string[]>
}

/** What a host has done in its turn so far. */
export interface PatchProgress {
  stage: 'installing' | 'restarting' | 'rebooting' | 'done'
  installed: string[]
  restarted: string[]
}

export interface PatchedHost {
  system: PatchedSystem
  boot: Boot
  /** The packages that recipes name. */
  owned: readonly string[]
}

/** The peer comes last, so that it can watch the other restarts. */
const listUnits = ({ system }: PatchedHost): string[] => [...listGrants(system).keys(), PEER_UNIT]

export async function survey(host: PatchedHost, isRefreshed: boolean): Promise<Survey> {
  using apt = new AptUpdates(host.system, host.owned)
  if (isRefreshed) await apt.refresh()
  const plan = await apt.plan()
  const replaced = findReplacedFiles(listUnits(host), host.system.root)
  return { ...plan, rebootNeed: findRebootNeed(host.boot) ?? null, replaced }
}

export async function download({ system, owned }: PatchedHost): Promise<void> {
  using apt = new AptUpdates(system, owned)
  await apt.download()
}

/** Does the work of the host's turn. @param record stores the progress durably */
export async function patch(
  host: PatchedHost,
  mayReboot: boolean,
  record: (progress: PatchProgress) => void
): Promise<void> {
  const { system, boot, owned } = host
  using apt = new AptUpdates(system, owned)
  record({ stage: 'installing', installed: [], restarted: [] })
  const installed = (await apt.install()).map(({ name }) => name)
  const restarted: string[] = []
  if (mayReboot && findRebootNeed(boot) !== undefined) {
    record({ stage: 'rebooting', installed, restarted })
    // This shares the present turn, and makes it last through the reboot.
    if (system.perform(['/usr/local/bin/upstart', 'maintain', '--reboot'])) return
    record({ stage: 'restarting', installed, restarted })
    throw new Error('the reboot was refused')
  }
  // Each unit is examined just before its restart, because systemd may have restarted it together with another one.
  for (const unit of listUnits(host)) {
    if (findReplacedFiles([unit], system.root)[unit] === undefined) continue
    record({ stage: 'restarting', installed, restarted })
    if (!system.perform(['systemctl', 'try-restart', '--', unit])) throw new Error(`${unit} did not start again`)
    restarted.push(unit)
  }
  record({ stage: 'done', installed, restarted })
}
