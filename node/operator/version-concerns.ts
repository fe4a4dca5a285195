/**
 * Concerns about a version that fails on some peers (SPEC C41, C53). The fix depends on where the fault most likely lies: a rollback
 * of the whole fleet does not repair one host, and it puts all other hosts through another upgrade.
 */
import { findPhrase } from '../../src/earlier-releases.ts'
import { formatCount } from '../../src/format.ts'
import { explains } from './fleet-health.ts'
import type { Found, Known } from './found-concern.ts'
import type { HostProblem } from './host-problems.ts'
import { isAboutCalls, isGone, nameIn } from './peer-status.ts'
import { fixForHost, REPLACE_IT } from './remedies.ts'
import type { Case, LineageHealth, Origin, Symptom, VersionHealth } from './status.ts'
import type { HaltStatus } from './traffic-status.ts'

/** Symptoms that do not amount to an outage, because most calls may still succeed. */
const MILD: ReadonlySet<Symptom> = new Set(['failing', 'slow'])
/** Symptoms that something outside of the object can cause, such as a database that is down. */
const OF_CALLS: ReadonlySet<Symptom> = new Set(['worse', 'failing', 'slow'])

export const findVersionConcerns = (status: Known, problems: readonly HostProblem[]): Found[] =>
  status.health.flatMap((lineage) =>
    lineage.versions.flatMap((version) => [
      ...faultConcern(status, lineage, version),
      ...haltConcern(status, lineage, version),
      ...rollbackConcern(status, lineage, version, problems)
    ])
  )

/** Omits the cases that a host problem explains, because the concern about that host already covers them. */
const unexplained = ({ cases }: VersionHealth): Case[] => cases.filter(({ isExplained }) => isExplained !== true)

const haltOf = ({ halts = [] }: Known, object: string, version: number): HaltStatus | undefined =>
  halts.find((one) => one.object === object && one.version === version)

/** Reports the peers that run a version and are unhealthy. */
function faultConcern(status: Known, lineage: LineageHealth, health: VersionHealth): Found[] {
  const cases = unexplained(health)
  const [worst] = cases
  if (worst === undefined) return []
  const { object, className } = lineage
  const { version, run, well } = health
  const everywhere = run === 1 ? 'the only peer that runs it' : `all ${run} peers that run it`
  const where = well === 0 ? everywhere : `${run - well} of the ${run} peers that run it`
  const halted = haltOf(status, object, version) === undefined ? '' : ', and its roll-out is halted'
  const setting = findPhrase(worst.reason, 'timeoutSetting')
  const slow =
    setting === undefined
      ? ''
      : `if the hook needs more time, ship a version with a higher "${setting}" in its recipe; otherwise, `
  return [
    {
      kind: 'version',
      grade: MILD.has(worst.symptom) ? 'poor' : 'bad',
      text: `${className} ${version} has a fault on ${where}${halted}`,
      cause: `${nameIn(status, worst.peer)} ${worst.reason}`,
      fix: `${slow}${chooseFix(status, lineage, health, worst.peer)}`,
      peers: cases.map(({ peer }) => peer),
      object,
      version,
      affectsClients: true
    }
  ]
}

/** Reports a roll-out that a guard has halted, unless another concern already reports the same finding. */
function haltConcern(status: Known, lineage: LineageHealth, health: VersionHealth): Found[] {
  const { object, className } = lineage
  const { version, cases } = health
  const halt = haltOf(status, object, version)
  if (halt === undefined || !isAboutCalls(halt) || (halt.blamesVersion && cases.length > 0)) return []
  const text = `the roll-out of ${className} ${version} is halted`
  const fix = chooseFix(status, lineage, health, halt.peers[0])
  return [
    {
      kind: 'halt',
      grade: 'bad',
      text,
      cause: halt.text,
      fix,
      peers: halt.peers,
      object,
      version,
      affectsClients: true
    }
  ]
}

/** @param peer a peer on which the version is unhealthy */
function chooseFix(status: Known, lineage: LineageHealth, health: VersionHealth, peer: string | undefined): string {
  const { object } = lineage
  const { version, origin = 'version' } = health
  const search = fixForHost(object, peer === undefined ? 'a peer that runs it' : nameIn(status, peer))
  const rollback = fixForFaulty(version, status)
  if (isShared(status, lineage, health))
    return `another version is affected too, so check the dependencies that both versions share, such as a database; ${search}`
  const otherwise = `if the version is at fault: ${rollback}`
  if (haltOf(status, object, version)?.cause === 'no-baseline') return `${search}; ${otherwise}`
  const fixes: Record<Origin, string> = {
    host: `other peers run this version without the fault, so ${search}`,
    unclear: `only one peer has the fault, so ${search}; ${otherwise}`,
    changed: `this version worked there before, so ${search}; ${otherwise}`,
    version: rollback
  }
  return fixes[origin]
}

/**
 * Returns true if calls are failing or slow both in this version and in another version. If a guard has halted this version,
 * the guard's verdict is used.
 */
function isShared(status: Known, { object, versions }: LineageHealth, health: VersionHealth): boolean {
  const halt = haltOf(status, object, health.version)
  if (halt !== undefined) return halt.cause === 'shared-errors' || halt.cause === 'shared-latency'
  const suffers = (one: VersionHealth): boolean => unexplained(one).some(({ symptom }) => OF_CALLS.has(symptom))
  // Ignore aborted versions. After a rollback, failures on peers that still run the faulty version say nothing about other
  // versions.
  const isInForce = ({ version }: VersionHealth): boolean =>
    status.log.some((one) => one.version === version && !one.aborted)
  const suffering = versions.filter((one) => suffers(one) && isInForce(one))
  return suffering.length > 1 && suffering.includes(health)
}

/** Returns the fix for a faulty version that is already serving. Only a later version, such as a rollback, can replace it. */
function fixForFaulty(version: number, { log }: Known): string {
  const faulty = log.find((one) => one.version === version)
  const successor = log.findLast(({ aborted, replaces }) => !aborted && replaces.includes(faulty?.hash ?? ''))
  if (successor !== undefined)
    return `version ${successor.version} replaces it and is being rolled out: upstart wait ${successor.version}`
  if (version === 1 || log.at(-1)?.version !== version) return REPLACE_IT
  if (faulty?.rollback === true) return 'roll back: upstart undo'
  const stop = faulty?.aborted === true ? '' : `stop it with "upstart abort ${version}", then `
  if (faulty?.rollback === false) return `${stop}${REPLACE_IT}`
  return `roll back: upstart undo; if it was packed without a rollback: ${stop}${REPLACE_IT}`
}

/** Reports the peers that rolled back from a version that has not been aborted. */
function rollbackConcern(
  status: Known,
  { object, className }: LineageHealth,
  { version, failed: known, origin }: VersionHealth,
  problems: readonly HostProblem[]
): Found[] {
  // In a large fleet the census also counts peers whose records are not known here.
  const tally = status.tally.objects.find((one) => one.object === object)?.versions ?? []
  const failed = Math.max(known, tally.find((one) => one.version === version)?.failed ?? 0)
  const entry = status.log.find((one) => one.version === version)
  if (failed === 0 || entry === undefined || entry.aborted) return []
  const reported = status.peers
    .filter((peer) => !isGone(peer))
    .flatMap(({ peer, objects }) => {
      const record = objects[object]
      const isBehind = record !== undefined && record.version < version
      const failure = isBehind ? record.failed.find((one) => one.version === version) : undefined
      return failure === undefined ? [] : [{ peer, reason: failure.reason }]
    })
  const [first] = reported
  const text = `${formatCount(failed, 'peer')} rolled back from ${className} ${version}`
  const found = {
    kind: 'failed',
    grade: 'bad',
    text,
    peers: reported.map(({ peer }) => peer),
    object,
    version
  } as const
  const ofVersion = `if the version is faulty: upstart abort ${version}; if the cause is fixed: upstart retry ${version}`
  if (first === undefined) return [{ ...found, fix: ofVersion }]
  const name = nameIn(status, first.peer)
  const cause = `${name}: ${first.reason}`
  if (origin !== 'host' || failed > known) return [{ ...found, cause, fix: ofVersion }]
  const retry = `upstart retry ${version}${failed === 1 ? ` --node ${first.peer.slice(-8)}` : ''}`
  const problem = problems.find((one) => explains(one, first.peer, object))
  const repair = problem?.fix ?? `other peers run this version, so fix that cause on the host of ${name}`
  return [{ ...found, cause, fix: `${repair}; then: ${retry}` }]
}
