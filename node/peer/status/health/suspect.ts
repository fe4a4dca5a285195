/**
 * Names the most likely cause of a version's failures (SPEC S63). The advice, `origin`, `blamesVersion` and `--undo-on-failure` all
 * derive from this answer. It is a guess, so it changes no standing.
 */
import type { HaltCause } from '../../../../src/schedule/guard.ts'
import type { Standing } from '../../../../src/upgrade/standing/standing.ts'
import type { Ground, Origin, Suspect, Symptom } from '../report/status.ts'

/** What one reachable host shows of a service. */
export interface HostSigns {
  version: number
  /** `installation` means that the host has failed to install the version. It is undefined if the host is healthy. */
  symptom: Symptom | 'installation' | undefined
  /** Whether the host reports a problem of its own that explains the symptom. */
  isExplained?: boolean
  /** `witness` means that the host is serving requests well. */
  traffic?: 'witness' | 'unreported' | undefined
  /** Whether the requests that fail now had worked at this version. */
  hadWorked?: boolean
  /** Whether an older host was a witness while those requests failed. */
  hadWitness?: boolean
  /** Whether the version had served requests before its failures, and those are not yet known to last. */
  mayPass?: boolean
  /** Set while a worker keeps crashing. `steady` means that it had run well before. */
  crashingWorker?: 'steady' | 'unproven' | undefined
  /** Whether the host reports that its code has been failing since the `migrateOnce` of a later release. */
  failsAfterRun?: boolean
}

export interface Incident {
  version: number
  /** This is undefined if the queried peer reports no standing. */
  standing?: Standing | undefined
  /** The hosts of all versions of the service. */
  hosts: readonly HostSigns[]
  /** The hosts that have failed to install this version. */
  failed: readonly HostSigns[]
  halt?: HaltCause | undefined
  hasFailedSmokeTest?: boolean
  /** Whether only rehearsals have failed, and only because they could not be completed. */
  isUntested?: boolean
  /** Whether the `migrateOnce` of a later release is running, and began before the failures. */
  beganDuringRun?: boolean
  /** Whether the peers have concluded that this version fails on the schema of a later release. */
  breaksOnSchema?: boolean
}

const CONCLUSIONS: Readonly<Record<Ground, { suspect: Suspect; origin: Origin }>> = {
  'only this version': { suspect: 'version', origin: 'version' },
  'host problem': { suspect: 'host', origin: 'host' },
  'works elsewhere': { suspect: 'host', origin: 'host' },
  outage: { suspect: 'shared', origin: 'changed' },
  'several versions': { suspect: 'shared', origin: 'changed' },
  'worked before': { suspect: 'shared', origin: 'changed' },
  'running migration': { suspect: 'migration', origin: 'changed' },
  'new schema': { suspect: 'migration', origin: 'changed' },
  'no witness': { suspect: 'none', origin: 'unclear' },
  'no baseline': { suspect: 'none', origin: 'unclear' },
  'one route': { suspect: 'none', origin: 'unclear' },
  'brief failures': { suspect: 'none', origin: 'unclear' },
  untested: { suspect: 'none', origin: 'unclear' }
}

/** Returns undefined if nothing speaks against the version. */
export function findSuspect(incident: Incident): { suspect: Suspect; origin: Origin; ground: Ground } | undefined {
  const ground = findGround(incident)
  return ground && { ...CONCLUSIONS[ground], ground }
}

type Hosts = readonly HostSigns[]

const hasSymptom =
  (...symptoms: HostSigns['symptom'][]) =>
  ({ symptom }: HostSigns): boolean =>
    symptoms.includes(symptom)
const isHealthy = hasSymptom(undefined)
const cannotStart = hasSymptom('down', 'installation')
const cannotStayUp = hasSymptom('down', 'crashing', 'restarting')
const hasBadCalls = hasSymptom('worse', 'failing', 'slow')
const failsRequests = hasSymptom('down', 'crashing', 'worse', 'failing')
const isWitness = (host: HostSigns): boolean => isHealthy(host) && host.traffic === 'witness'
const listOwn = ({ hosts, version }: Incident): Hosts => hosts.filter((host) => host.version === version)
const listOlder = ({ hosts, version }: Incident): Hosts => hosts.filter((host) => host.version < version)
const countVersions = (hosts: Hosts): number => new Set(hosts.map(({ version }) => version)).size
const isRejected = ({ standing }: Incident): boolean => standing === 'faulty' || standing === 'withdrawn'

/** Causes outside of the version come first, because a rollback would not end them. */
function findGround(incident: Incident): Ground | undefined {
  const { halt, failed } = incident
  // A peer has seen whose code has failed, so this is no guess.
  if (halt === 'code' || halt === 'blanking') return 'only this version'
  const troubled = listOwn(incident).filter((host) => !isHealthy(host))
  const suffering = troubled.filter(({ isExplained }) => !isExplained)
  if (suffering.length > 0) {
    if (incident.beganDuringRun && !isRejected(incident)) return 'running migration'
    if (isOutage(incident)) return 'outage'
  }
  if (failsOnNewSchema(incident)) return 'new schema'
  const affected = [...suffering, ...failed.filter(({ isExplained }) => !isExplained)]
  if (affected.length === 0 && troubled.length + failed.length > 0) return 'host problem'
  if (affected.length === 0 && halt === undefined) return undefined
  if (incident.isUntested && suffering.length === 0) return 'untested'
  if (spansVersions(incident, suffering)) return 'several versions'
  // The author has said what has to work, so this needs no comparison with other hosts.
  if (incident.hasFailedSmokeTest) return 'only this version'
  if (halt === 'no-baseline') return 'no baseline'
  if (halt === 'route' && affected.every(hasBadCalls)) return 'one route'
  const ground = compareHosts(incident, affected)
  return ground === 'only this version' && halt === 'errors' && mayAllPass(affected) ? 'brief failures' : ground
}

const mayAllPass = (hosts: Hosts): boolean => hosts.length > 0 && hosts.every((one) => hasBadCalls(one) && one.mayPass)

/** Decides between the version and its hosts. @param affected is empty if only a stored report speaks against the version */
function compareHosts(incident: Incident, affected: Hosts): Ground {
  const isGood = incident.standing === 'good'
  if (affected.length === 0) return isGood ? 'no witness' : 'only this version'
  // Every healthy host has started the version, but an idle one proves nothing about how the version handles calls.
  const isStartFault = affected.every(cannotStart)
  const healthy = listOwn(incident).filter(isHealthy)
  const worksElsewhere = isStartFault ? healthy.length > 0 : healthy.some(isWitness)
  if (worksElsewhere && affected.length === 1) return 'works elsewhere'
  if (isGood && affected.every(hasSymptom('installation'))) return 'works elsewhere'
  if (isRejected(incident)) return 'only this version'
  if (affected.length === 1 && healthy.length > 0) return 'no witness'
  // A shared dependency is not the cause if hosts on older versions succeed at the very thing that fails here.
  const vouches = affected.some(hasBadCalls) ? isWitness : isHealthy
  const isVouched = listOlder(incident).some(vouches) || affected.some(({ hadWitness }) => hadWitness)
  if (!worksElsewhere && isVouched) return 'only this version'
  // A good version has stayed up before.
  const workedBefore = (host: HostSigns): boolean => host.hadWorked === true || (isGood && cannotStayUp(host))
  return affected.every(workedBefore) ? 'worked before' : 'only this version'
}

/** Whether the service has begun to fail on all hosts together. A version that is known to be faulty explains that by itself. */
function isOutage(incident: Incident): boolean {
  const { hosts } = incident
  const isMixed = countVersions(hosts) > 1
  if (isRejected(incident) && !isMixed) return false
  const newestVersion = hosts.reduce((most, { version }) => Math.max(most, version), 0)
  const newest = hosts.filter(({ version }) => version === newestVersion)
  if (newest.some(({ hadWorked }) => hadWorked) && failTogether(hosts)) return true
  // Workers crash within seconds of an outage, long before the requests of a quiet site show it.
  if (hosts.some(({ crashingWorker }) => crashingWorker === undefined) || failsAlone(incident)) return false
  return isMixed || newest.some(({ crashingWorker }) => crashingWorker === 'steady')
}

/** Whether every version fails on some host. Each remaining host must have too few requests to tell, or be about to raise its alarm. */
function failTogether(hosts: Hosts): boolean {
  const fails = (host: HostSigns): boolean => failsRequests(host) || host.symptom === 'worker'
  if (countVersions(hosts.filter(fails)) < countVersions(hosts)) return false
  return hosts.every((host) => fails(host) || host.traffic === undefined)
}

/** Whether requests fail where they have never worked, while they fail on no older host. */
function failsAlone(incident: Incident): boolean {
  const older = listOlder(incident)
  if (older.length === 0 || older.some(failsRequests)) return false
  return listOwn(incident).some((host) => failsRequests(host) && !host.hadWorked)
}

/** While newer code runs somewhere, the hosts of old code first wait to hear whether that fails too (L45). */
function failsOnNewSchema(incident: Incident): boolean {
  if (!listOwn(incident).some(({ failsAfterRun }) => failsAfterRun)) return false
  return incident.breaksOnSchema === true || incident.hosts.every(({ version }) => version <= incident.version)
}

/** A guard has compared the versions with the limits of the schedule, so its finding takes precedence. */
function spansVersions({ halt, hosts, version }: Incident, suffering: Hosts): boolean {
  if (halt !== undefined) return halt === 'shared-errors' || halt === 'shared-latency'
  const others = hosts.filter((host) => host.version !== version && !host.isExplained)
  return suffering.some(hasBadCalls) && others.some(hasBadCalls)
}
