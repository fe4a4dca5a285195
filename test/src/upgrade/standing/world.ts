/** A small fleet as plain data, with the faults that were injected. Its hosts and its operator ask the product what to do. */
import { readHostEvidence } from '../../../../src/overlay/protocol/host-evidence.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { chooseVersion, findBarringFault, findWaiver } from '../../../../src/upgrade/standing/choice.ts'
import {
  findVersion,
  type HostEvidence,
  type RunStage,
  type ServiceEvidence
} from '../../../../src/upgrade/standing/evidence.ts'
import { findAwaited, lacksCode } from '../../../../src/upgrade/standing/migration-order.ts'
import { isWithdrawn } from '../../../../src/upgrade/standing/standing.ts'

export type Symptom = 'installation' | 'crash' | 'requests'
export type Gate = 'none' | 'canary' | 'approval' | 'window'

export interface Version {
  number: number
  origin: number
  /** The target of its rollback. */
  restores: number
  /** What is really wrong with its code. The product never sees this. */
  defect: Symptom | 'migration' | null
  /** A version without a gate has no guard either. */
  gate: Gate
  run: RunStage
  takenBack: boolean
  aborted: boolean
  /** Whether it has its approval, or its window has opened. */
  opened: boolean
  hastened: boolean
  served: boolean
  cleared: boolean
  steady: boolean
  /** Whether it has served requests on some host. */
  worked: boolean
  /** The fault with which a host has moved on. */
  left: 'halted' | 'crashes' | 'requests' | null
}

export interface Report {
  version: number
  symptom: Symptom
}

export interface Host {
  state: 'on' | 'off' | 'removed'
  held: number
  /** The fleet stores these, whatever happens to the host. */
  reports: Report[]
}

export interface World {
  sharesDatabase: boolean
  /** The number of versions of another service, which leave gaps in the numbers. */
  others: number
  versions: Version[]
  hosts: Host[]
}

export const copyOf = (world: World): World => ({
  ...world,
  versions: world.versions.map((one) => ({ ...one })),
  hosts: world.hosts.map((one) => ({ ...one }))
})

export const versionAt = (world: World, number: number | undefined) =>
  world.versions.find((one) => one.number === number)
export const listOnline = (world: World) => world.hosts.filter(({ state }) => state === 'on')
export const reportOf = (host: Host, number: number) => host.reports.find(({ version }) => version === number)
export const listReports = (world: World, { number }: Version) =>
  world.hosts.map((host) => reportOf(host, number)).filter((report) => report !== undefined)

const STATES = { installation: 'failed', crash: 'sick', requests: 'runs' } as const

function observeHost(host: Host, peer: string, version: number): HostEvidence | undefined {
  const report = reportOf(host, version)
  if (report === undefined && (host.held < version || host.state === 'removed')) return undefined
  const reported = report?.symptom === 'installation' ? 0 : version
  const record = { version: report ? reported : host.held, phase: 'idle', target: 0 } as ObjectRecord
  // Visitors cause a few failures everywhere, and a crash fails requests too.
  const failed = report ? 30 : 9
  const recent = { calls: failed + 8, failed }
  const observed = {
    peer,
    isReachable: host.state === 'on',
    record,
    state: report ? STATES[report.symptom] : ('runs' as const),
    traffic: { version, served: 50, perSecond: 1, recent, baseline: { calls: 1000, failed: 0 } }
  }
  return readHostEvidence(observed, { version, isOfApplication: true }, 0)
}

export function observe(world: World): ServiceEvidence {
  const members = world.hosts.filter(({ state, held }) => state !== 'removed' && held > 0)
  return {
    served: world.versions.filter(({ served }) => served).map(({ number }) => number),
    installed: members.map(({ held, state }) => ({ version: held, isReachable: state === 'on' })),
    versions: world.versions.map((one, at) => ({
      version: one.number,
      kind: at === 0 ? 'first' : one.origin === one.number ? 'release' : 'rollback',
      origin: one.origin,
      isOfApplication: true,
      isTakenBack: one.takenBack,
      hasApproval: one.gate === 'approval',
      hasWindow: one.gate === 'window',
      isAborted: one.aborted,
      isApproved: one.gate === 'approval' && one.opened,
      isHastened: one.hastened,
      run: one.run,
      isServed: one.served,
      mayBeServed: one.served,
      isCleared: one.cleared,
      hasServedRequests: one.worked,
      leftFaults: one.left === null ? [] : [{ cause: one.left, peers: ['moved on'] }],
      hasBeenSteady: one.steady,
      exceedsLimits: isGuardUp(world, one),
      hosts: world.hosts
        .map((host, peer) => observeHost(host, String(peer), one.number))
        .filter((host) => host !== undefined)
    }))
  }
}

export const isGuardUp = (world: World, one: Version) => one.gate !== 'none' && listReports(world, one).length > 0
export const isMigrated = ({ run }: Version) => run === 'none' || run === 'succeeded'
export const isBarred = (host: Host, one: Version) =>
  one.aborted || reportOf(host, one.number)?.symptom === 'installation'

/** Whether the condition of the signed schedule holds. */
export function isDue(world: World, one: Version): boolean {
  if (one.gate === 'none' || one.hastened) return true
  if (one.gate !== 'canary') return one.opened
  return one.cleared || !listOnline(world).some(({ held }) => held === one.number)
}

/** What a host does next, by the product's answers. */
export interface Plan {
  target?: Version | undefined
  step: 'waits' | 'migrates' | 'installs'
}

export function planFor(world: World, service: ServiceEvidence, host: Host): Plan {
  const { held } = host
  const allows = (one: Version): boolean => {
    const waiver = findWaiver(service, findVersion(service, one.number)!, held)
    if (isGuardUp(world, one) && waiver !== 'timing and guard') return false
    return isDue(world, one) || (waiver !== 'nothing' && one.gate !== 'approval')
  }
  const { version } = chooseVersion(service, {
    held,
    stepTo: (goal) =>
      goal ??
      service.versions.findLast((one) => one.version > held && !one.isAborted && !isWithdrawn(service, one))?.version,
    isBarred: (number) => isBarred(host, versionAt(world, number)!),
    isPermitted: () => true,
    isForOtherHosts: () => false,
    hasCode: () => true,
    delayOf(number) {
      const one = versionAt(world, number)!
      const startsRun = held > 0 && one.hastened && one.run === 'pending'
      return (isMigrated(one) || startsRun) && allows(one) ? 0 : Infinity
    }
  })
  const target = versionAt(world, version)
  if (target === undefined || isBarred(host, target) || !allows(target)) return { target, step: 'waits' }
  const evidence = findVersion(service, target.number)!
  if (findBarringFault(service, evidence, held) !== undefined) return { target, step: 'waits' }
  if (isMigrated(target)) return { target, step: 'installs' }
  const awaited = findAwaited(service, evidence)
  const isLagging = awaited && listOnline(world).some((one) => one.held > 0 && lacksCode(service, one.held, awaited))
  const isFree = target.run === 'pending' && world.versions.every(({ run }) => run !== 'running')
  return { target, step: isFree && !isLagging ? 'migrates' : 'waits' }
}
