/**
 * Concerns about a version that fails on some peers (SPEC C41, C53). The fix depends on where the fault most likely lies: a rollback
 * of the whole fleet does not repair one host, and it puts all other hosts through another upgrade.
 */
import { formatCount } from '../../src/format.ts'
import { SYMPTOMS } from './fleet-health.ts'
import type { Found, Known } from './found-concern.ts'
import { explains, type HostProblem } from './host-problems.ts'
import { isGone, namesIn } from './peer-status.ts'
import { fixForHost, REPLACE_IT } from './remedies.ts'
import type { LineageHealth, VersionHealth } from './status.ts'

export const findVersionConcerns = (status: Known, problems: readonly HostProblem[]): Found[] =>
  status.health.flatMap((lineage) =>
    lineage.versions.flatMap((version) => [
      ...faultConcern(status, lineage, version),
      ...rollbackConcern(status, lineage, version, problems)
    ])
  )

/** Peers that run a version and are unhealthy. Where a problem of the host explains that, the concern about the host says so. */
function faultConcern(status: Known, { object, className }: LineageHealth, health: VersionHealth): Found[] {
  const cases = health.cases.filter(({ isExplained }) => isExplained !== true)
  const [worst] = cases
  if (worst === undefined) return []
  const { version, run, well, origin } = health
  const sick = run - well
  const everywhere = run === 1 ? 'the one peer that runs it' : `all ${run} peers that run it`
  const name = namesIn(status, [worst.peer])
  const ofHost = `other peers run this version without the fault, so ${fixForHost(object, name)}`
  const ofVersion = fixForFaulty(version, status)
  const fixes = { host: ofHost, unclear: `${ofHost}; if the version is at fault: ${ofVersion}`, version: ofVersion }
  return [
    {
      kind: 'version',
      grade: SYMPTOMS.indexOf(worst.symptom) < SYMPTOMS.indexOf('failing') ? 'bad' : 'poor',
      text: `${className} ${version} has a fault on ${sick === run ? everywhere : `${sick} of the ${run} peers that run it`}`,
      cause: `${name} ${worst.reason}`,
      fix: fixes[origin ?? 'version'],
      peers: cases.map(({ peer }) => peer),
      object,
      version,
      affectsClients: true
    }
  ]
}

/** What to do about a faulty version that has served: only a later version ends it. */
export function fixForFaulty(version: number, { log }: Known): string {
  const faulty = log.find((one) => one.version === version)
  const successor = log.findLast(({ aborted, replaces }) => !aborted && replaces.includes(faulty?.hash ?? ''))
  if (successor !== undefined)
    return `version ${successor.version} replaces it, and is on its way: upstart wait ${successor.version}`
  if (version === 1 || log.at(-1)?.version !== version) return REPLACE_IT
  if (faulty?.rollback === true) return 'roll back: upstart undo'
  const stop = faulty?.aborted === true ? '' : `upstart abort ${version}, then `
  if (faulty?.rollback === false) return `${stop}${REPLACE_IT}`
  return `roll back: upstart undo; if it was packed without a rollback: ${stop}${REPLACE_IT}`
}

/** Peers that rolled back from a version that is still to be installed. */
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
  if (first === undefined) return [{ ...found, cause: null, fix: ofVersion }]
  const name = namesIn(status, [first.peer])
  const cause = `${name}: ${first.reason}`
  if (origin !== 'host' || failed > known) return [{ ...found, cause, fix: ofVersion }]
  const retry = `upstart retry ${version}${failed === 1 ? ` --node ${first.peer.slice(-8)}` : ''}`
  const problem = problems.find((one) => explains(one, first.peer, object))
  const repair = problem?.fix ?? `other peers run this version, so fix that cause on the host of ${name}`
  return [{ ...found, cause, fix: `${repair}; then: ${retry}` }]
}
