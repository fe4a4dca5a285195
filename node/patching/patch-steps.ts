/**
 * The steps of `host patch` on one host. Each step derives its work from the state of the host, so a run that was
 * interrupted at any instant is continued by the next one.
 */
import { listGrants } from '../agent/grants.ts'
import { type Boot, findNewerKernel, findRebootNeed } from '../os/reboot-need.ts'
import { AptUpdates, type PatchedSystem, type UpdatePlan } from './apt-updates.ts'
import { findReplacedFiles, PEER_UNIT } from './replaced-files.ts'

export interface Survey extends UpdatePlan {
  /** Why the host needs a reboot even without the updates. */
  rebootNeed: string | null
  /** For each unit of the fleet, the replaced files that it still uses. */
  replaced: Record<string, string[]>
  /** The units outside of the fleet that use replaced files. */
  otherUnits: string[]
}

/** What a host has done in its turn so far. */
export interface PatchProgress {
  stage: 'installing' | 'restarting' | 'rebooting' | 'done'
  installed: string[]
  restarted: string[]
  /** The reason for the reboot, if it is a kernel. If that reason remains, the reboot has failed. */
  newerKernel?: string | undefined
}

export interface PatchedHost {
  system: PatchedSystem
  boot: Boot
  /** The packages that recipes name, each as `UNIT=PACKAGE`, or `ALL_GRANTED`. */
  owned: readonly string[]
}

/** Stands for all packages of the managed units, when the recipes cannot be read. */
export const ALL_GRANTED = 'all'

const UPSTART = '/usr/local/bin/upstart'

/** A recipe owns its packages only on the hosts whose peer manages its unit. */
function openApt({ system, owned }: PatchedHost): AptUpdates {
  const names = [...listGrants(system)].flatMap(([unit, { packages }]) =>
    owned.flatMap((one) =>
      one === ALL_GRANTED ? packages : one.startsWith(`${unit}=`) ? one.slice(unit.length + 1) : []
    )
  )
  return new AptUpdates(system, names)
}

/** The peer comes last, so that it can watch the other restarts. */
const listUnits = ({ system }: PatchedHost): string[] => [...listGrants(system).keys(), PEER_UNIT]

export async function survey(host: PatchedHost, isRefreshed: boolean): Promise<Survey> {
  using apt = openApt(host)
  const plan = await apt.plan(isRefreshed)
  const units = listUnits(host)
  const replaced = findReplacedFiles(units, host.system.root)
  const otherUnits = Object.keys(findReplacedFiles('all', host.system.root)).filter((one) => !units.includes(one))
  return { ...plan, rebootNeed: findRebootNeed(host.boot) ?? null, replaced, otherUnits: otherUnits.sort() }
}

export async function download(host: PatchedHost): Promise<void> {
  using apt = openApt(host)
  await apt.download()
}

/** Does the work of the host's turn. @param record stores the progress durably */
export async function patch(
  host: PatchedHost,
  mayReboot: boolean,
  record: (progress: PatchProgress) => void
): Promise<void> {
  const { system, boot } = host
  using apt = openApt(host)
  record({ stage: 'installing', installed: [], restarted: [] })
  const installed = (await apt.install()).map(({ name }) => name)
  const restarted: string[] = []
  if (mayReboot && findRebootNeed(boot) !== undefined) {
    record({ stage: 'rebooting', installed, restarted, newerKernel: findNewerKernel(boot) })
    // This shares the present turn, and makes it last through the reboot.
    if (system.perform([UPSTART, 'maintain', '--reboot'])) return
    record({ stage: 'restarting', installed, restarted })
    throw new Error('the reboot was refused')
  }
  // Each unit is examined just before its restart, because systemd may have restarted it together with another one.
  for (const unit of listUnits(host)) {
    if (findReplacedFiles([unit], system.root)[unit] === undefined) continue
    record({ stage: 'restarting', installed, restarted })
    // This fails if the turn has lost its permit during the installation.
    if (!system.perform([UPSTART, 'maintain', '--for', '1s', '--', 'true']))
      throw new Error(`${unit} was not restarted, because this host no longer has its turn`)
    if (!system.perform(['systemctl', 'try-restart', '--', unit])) throw new Error(`${unit} did not start again`)
    restarted.push(unit)
  }
  record({ stage: 'done', installed, restarted })
}
