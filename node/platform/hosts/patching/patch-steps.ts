/**
 * The steps of `host patch` on one host (SPEC C65). Each step derives its work from the state of the host and from the record of
 * its last patch, so a run that was interrupted at any instant is continued by the next one.
 */
import { randomUUID } from 'node:crypto'
import { errorMessage } from '../../../../src/error-codes.ts'
import { type Boot, findNewerKernel, findRebootNeed } from '../../../base/os/reboot-need.ts'
import { listGrants } from '../../servers/root-agent/grants.ts'
import { output } from '../../servers/root-agent/system.ts'
import {
  AptUpdates,
  InstallationFailed,
  type PatchedSystem,
  type Update,
  type UpdatePlan,
  withoutArchitecture
} from './apt-updates.ts'
import { isUnfinished, ownProcess, PatchFiles, type PatchRecord } from './patch-files.ts'
import { findOwners, findReplacedFiles, PEER_UNIT } from './replaced-files.ts'

export interface Survey extends UpdatePlan {
  /** Why the host needs a reboot even without the updates. */
  rebootNeed: string | null
  /** For each unit of the fleet, the replaced files that it still uses. */
  replaced: Record<string, string[]>
  /** The units outside of the fleet that use replaced files. */
  otherUnits: string[]
  /** Whether the last patch has failed or was interrupted. */
  isUnfinished?: boolean
  /** The managed units that have failed. */
  failedUnits?: string[]
}

export const hasWork = (found: Survey, mayReboot: boolean): boolean =>
  found.updates.length > 0 ||
  found.isInterrupted ||
  found.isUnfinished === true ||
  Object.keys(found.replaced).length > 0 ||
  (mayReboot && found.rebootNeed !== null)

/** What a host has done in its turn so far. */
export interface PatchProgress {
  stage: PatchRecord['stage']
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
  /** Whether to install only security updates. @default false */
  isSecurity?: boolean
}

export interface PatchInit {
  mayReboot: boolean
  /** Whether the peer has found that the last patch has failed, although all of its steps may have succeeded. */
  isResumed: boolean
  isUnattended: boolean
  /** Whether to start the managed units that have failed, because an earlier update may be why. @default false */
  startsFailed?: boolean
  /** Whether `upstart maintain` has started this process, so that there is a permit to confirm. */
  isInTurn: boolean
}

/** Stands for all packages of the managed units, when the recipes cannot be read. */
export const ALL_GRANTED = 'all'

const UPSTART = '/usr/local/bin/upstart'

/** A recipe owns its packages only on the hosts whose peer manages its unit. */
function openApt({ system, owned, isSecurity }: PatchedHost): AptUpdates {
  const names = [...listGrants(system)].flatMap(([unit, { packages }]) =>
    owned.flatMap((one) =>
      one === ALL_GRANTED ? packages : one.startsWith(`${unit}=`) ? one.slice(unit.length + 1) : []
    )
  )
  return new AptUpdates(system, names, isSecurity)
}

/** The peer comes last, so that it can watch the other restarts. */
const listUnits = ({ system }: PatchedHost): string[] => [...listGrants(system).keys(), PEER_UNIT]

export async function survey(host: PatchedHost, isRefreshed: boolean): Promise<Survey> {
  using apt = openApt(host)
  const plan = await apt.plan(isRefreshed)
  const units = listUnits(host)
  const record = new PatchFiles(host.system.root).read('record')
  const replaced = findReplacedFiles(units, host.system.root)
  const otherUnits = Object.keys(findReplacedFiles('all', host.system.root)).filter((one) => !units.includes(one))
  return {
    ...plan,
    rebootNeed: findRebootNeed(host.boot) ?? null,
    replaced,
    otherUnits: otherUnits.sort(),
    isUnfinished: record !== undefined && (record instanceof Error || isUnfinished(record)),
    failedUnits: await listFailedUnits(host)
  }
}

export async function download(host: PatchedHost): Promise<void> {
  using apt = openApt(host)
  await apt.download()
}

async function readState({ system }: PatchedHost, unit: string): Promise<string> {
  const state = await output(system, ['systemctl', 'show', '--value', '--property', 'ActiveState', '--', unit])
  return state.trim()
}

const isActive = async (host: PatchedHost, unit: string): Promise<boolean> =>
  ['active', 'reloading'].includes(await readState(host, unit))

async function listFailedUnits(host: PatchedHost): Promise<string[]> {
  const failed: string[] = []
  for (const unit of listGrants(host.system).keys()) if ((await readState(host, unit)) === 'failed') failed.push(unit)
  return failed
}

/** A repair of a failed patch continues its record, so that the versions and the units from before the failure stay known. */
async function beginRecord(host: PatchedHost, init: PatchInit, files: PatchFiles): Promise<PatchRecord> {
  const last = files.read('record')
  const isRepair = last !== undefined && !(last instanceof Error) && (init.isResumed || isUnfinished(last))
  const { updates = [], suspects = [], running: earlier = [] } = isRepair ? last : {}
  const running: string[] = []
  for (const unit of listGrants(host.system).keys())
    if (earlier.includes(unit) || (await isActive(host, unit))) running.push(unit)
  const identity = { id: randomUUID(), at: Date.now(), process: ownProcess(), isUnattended: init.isUnattended }
  const settings = { isSecurity: host.isSecurity === true, mayReboot: init.mayReboot }
  return { ...identity, settings, stage: 'installing', updates, suspects, restarted: [], running }
}

function mergeUpdates(earlier: readonly Update[], later: readonly Update[]): Update[] {
  const merged = new Map(earlier.map((one) => [one.name, one]))
  for (const one of later) merged.set(one.name, { ...(merged.get(one.name) ?? one), to: one.to })
  return [...merged.values()]
}

/** Does the work of the host's turn. @param report stores the progress for the command that is waiting */
export async function patch(
  host: PatchedHost,
  init: PatchInit,
  report: (progress: PatchProgress) => void
): Promise<void> {
  const files = new PatchFiles(host.system.root)
  let record: PatchRecord | undefined
  let installed: string[] = []
  try {
    using apt = openApt(host)
    const first = await beginRecord(host, init, files)
    const store = (change: Partial<PatchRecord>): void => {
      const next = { ...(record ?? first), ...change }
      files.write('record', next)
      record = next
      const newerKernel = next.stage === 'rebooting' ? findNewerKernel(host.boot) : undefined
      report({ stage: next.stage, installed, restarted: next.restarted, newerKernel })
    }
    let planned: Update[] = []
    await apt.install((updates) => {
      planned = updates
      store({ updates: mergeUpdates(first.updates, updates) })
    })
    installed = planned.map(({ name }) => name)
    if (!init.mayReboot || findRebootNeed(host.boot) === undefined)
      return await restartUnits(host, init, record!, store)
    store({ stage: 'rebooting', suspects: [] })
    // This shares the present turn, and makes it last through the reboot.
    if (host.system.perform([UPSTART, 'maintain', '--reboot'])) return
    store({ stage: 'restarting' })
    throw new Error('the reboot was refused')
  } catch (error) {
    const culprits = error instanceof InstallationFailed && { suspects: error.packages }
    if (record === undefined) files.noteCheck(error as Error)
    else files.write('record', { ...record, ...culprits, failure: errorMessage(error) })
    throw error
  }
}

/**
 * Restarts the units that use replaced files, and starts those that this patch or the one that it repairs has left stopped. A unit
 * that had failed before is only tried, because the cause of its failure may have nothing to do with a patch.
 */
async function restartUnits(
  host: PatchedHost,
  { isInTurn, startsFailed }: PatchInit,
  record: PatchRecord,
  store: (change: Partial<PatchRecord>) => void
): Promise<void> {
  const { system } = host
  const updated = record.updates.map(({ name }) => withoutArchitecture(name))
  const suspects = new Set<string>()
  const restarted: string[] = []
  const failed = startsFailed === true ? await listFailedUnits(host) : []
  // Each unit is examined just before its restart, because systemd may have restarted it together with another one.
  for (const unit of listUnits(host)) {
    const replaced = findReplacedFiles([unit], system.root)[unit]
    const hadFailed = failed.includes(unit) && !record.running.includes(unit)
    const isStopped = (hadFailed || record.running.includes(unit)) && !(await isActive(host, unit))
    if (replaced === undefined && !isStopped) continue
    const owners = replaced === undefined ? record.suspects : [...findOwners(replaced, system.root).values()].flat()
    for (const name of owners) if (updated.includes(name)) suspects.add(name)
    store({ stage: 'restarting', suspects: [...suspects], restarted: [...restarted] })
    // This fails if the turn has lost its permit during the installation.
    if (isInTurn && !system.perform([UPSTART, 'maintain', '--for', '1s', '--', 'true']))
      throw new Error(`${unit} was not restarted, because this host no longer has its turn`)
    // A unit that has failed too often refuses to start.
    if (isStopped) system.perform(['systemctl', 'reset-failed', '--', unit])
    if (system.perform(['systemctl', isStopped ? 'restart' : 'try-restart', '--', unit])) restarted.push(unit)
    else if (!hadFailed) throw new Error(`${unit} did not start again`)
  }
  store({ stage: 'done', suspects: [...suspects], restarted })
}
