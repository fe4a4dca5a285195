/**
 * The kinds of problems of a version that fails on some peers. The fix depends on where the fault most likely lies:
 * a rollback of the whole fleet does not repair one host, and it puts all other hosts through another upgrade.
 */

import { formatCount } from '../../../../src/format.ts'
import { isLongMigration } from '../../../../src/overlay/protocol/host-evidence.ts'
import { crashesOf } from '../../../../src/overlay/protocol/recorded-kill.ts'
import { option, type Remedy, type RemedyOption, step, upstart } from '../../../../src/remedy.ts'
import { belongsToApplication, readKind } from '../applications/logged-kind.ts'
import { isOldCodeCrashing } from '../applications/migration-runs.ts'
import { explainAbandoned } from '../health/abandoned-requests.ts'
import { failingShare, healthOfVersion, listCases, OUTAGE_SHARE } from '../health/fleet-health.ts'
import { findRunAfter } from '../health/incidents.ts'
import { suspectPatch } from '../remedies/patch-remedies.ts'
import { hostOf, placeOn, removePeer, searchHost, seeOutput } from '../remedies/peer-remedies.ts'
import { IF_FAULTY, remedyForKill } from '../remedies/remedies.ts'
import { suspectSecrets } from '../remedies/secrets-remedies.ts'
import { findMembers } from '../remedies/server-rollback.ts'
import {
  correctObstructing,
  findNewestOf,
  isCorrectedByDeploy,
  leaveVersion,
  mayStay,
  offerOtherCanary,
  replaceVersion,
  stepToDeploy
} from '../remedies/version-remedies.ts'
import { standingOf } from '../report/logged-standing.ts'
import { findLogged } from '../report/logged-versions.ts'
import {
  findFailure,
  findFrontPageFault,
  findKills,
  isAboutCalls,
  isAcceptable,
  isGone,
  nameIn,
  namesIn
} from '../report/peer-status.ts'
import { isHaltedByRehearsal } from '../report/rehearsal-status.ts'
import type { Case, Ground, PeerStatus, Symptom } from '../report/status.ts'
import type { HaltStatus } from '../report/traffic-status.ts'
import { isAwayAsPlanned } from '../report/turns.ts'
import { derivedKind, type Known } from './kind-definition.ts'
import { stopMigration } from './migration-kinds.ts'
import type { Problem, Subject } from './problem.ts'
import { returnToBackup } from './state-kinds.ts'

/** Symptoms that do not amount to an outage, as long as most calls succeed. */
const MILD: ReadonlySet<Symptom> = new Set(['failing', 'slow'])
/** Symptoms that something outside of the object can cause, such as a database that is down. */
const OF_CALLS: ReadonlySet<Symptom> = new Set(['worse', 'failing', 'slow'])
const OF_STARTS: ReadonlySet<Symptom> = new Set(['down', 'crashing'])

/** The findings of a guard that the symptoms of its hosts do not convey. */
const ONLY_GUARD_KNOWS: ReadonlySet<Ground | undefined> = new Set(['several versions', 'no baseline'])

type OfVersion = Required<Pick<Subject, 'object' | 'version'>>

/** Every kind in this file has an object and a version in its subject. */
const versionIn = ({ subject }: Pick<Problem, 'subject'>): OfVersion => subject as OfVersion
const byVersion = (problem: Pick<Problem, 'subject'>): string => `${problem.subject.object} ${problem.subject.version}`

const groundOf = ({ health }: Known, { object, version }: OfVersion): Ground | undefined =>
  healthOfVersion(health, object, version)?.ground

function withTimeoutAdvice(remedy: Remedy, { subject }: Pick<Problem, 'subject'>, { peers }: Known): Remedy {
  const host = peers.find(({ peer }) => peer === subject.peer)
  if (host?.probeTimeouts?.[subject.object!] !== true) return remedy
  return [
    option(
      'repair',
      'if the hook needs more time',
      step('ship a version with a higher "timeouts.ready" in its recipe')
    ),
    ...remedy.with(0, { ...remedy[0]!, when: remedy[0]!.when ?? 'otherwise' })
  ]
}

/** A server that runs may be unready only because its cluster lacks members, and no other version would change that. */
function withAbsentMembers(remedy: Remedy, { subject }: Pick<Problem, 'subject'>, status: Known): Remedy {
  const { group = null, conditions } = status.peers.find(({ peer }) => peer === subject.peer) ?? {}
  if (group === null || (conditions?.[subject.object!] ?? 'stopped') === 'stopped') return remedy
  const absent = status.peers.filter(
    (one) => one.group === group && one.missed && !isGone(one) && !isAwayAsPlanned(one, status.at)
  )
  if (absent.length === 0) return remedy
  const steps = absent.map(({ peer }) => step('bring that member back', null, hostOf(status, peer)))
  return [
    option('repair', 'since the server may need the members that cannot be reached', ...steps),
    ...remedy.with(0, { ...remedy[0]!, when: remedy[0]!.when ?? 'otherwise' })
  ]
}

type Fault = Pick<Problem<{ symptom: Symptom }>, 'subject' | 'facts'>

/** Returns the host of a service that does not start, or does not stay up. */
const findFailingHost = ({ peers }: Known, { subject, facts }: Fault): PeerStatus | undefined =>
  OF_STARTS.has(facts.symptom) ? peers.find(({ peer }) => peer === subject.peer) : undefined

function findSuspectPatch(status: Known, fault: Fault): ReturnType<typeof suspectPatch> {
  const host = findFailingHost(status, fault)
  return host && suspectPatch(status, host, fault.subject.object!)
}

/** A version that fails after a planned stop has run on that host before, so the patch is then the first suspect. */
function withPatch(remedy: Remedy, fault: Fault, status: Known): Remedy {
  const repair = findSuspectPatch(status, fault)?.repair
  if (repair === undefined) return remedy
  if (findFailingHost(status, fault)!.turn?.hasFailed !== true) return [...remedy, repair]
  return [repair, ...remedy.with(0, { ...remedy[0]!, when: remedy[0]!.when ?? 'otherwise' })]
}

/** No other release helps an application that has stopped starting because of its data. */
function withRestore(remedy: Remedy, fault: Fault, status: Known): Remedy {
  const host = findFailingHost(status, fault)
  const { object, version } = versionIn(fault)
  if (host?.turn?.hasFailed !== true || !belongsToApplication(status.log, version)) return remedy
  const restore = { ...returnToBackup(object), when: 'if its data is damaged, and you have a backup' }
  return [...remedy, ...placeOn([restore], hostOf(status, host.peer))]
}

/** Such failures are a problem of their own, whose fix is to go forward. */
function failsOnNewSchema(status: Known, object: string, { peer, symptom }: Pick<Case, 'peer' | 'symptom'>): boolean {
  const host = status.peers.find((one) => one.peer === peer)!
  if (groundOf(status, { object, version: host.objects[object]!.version }) !== 'new schema') return false
  return (
    isOldCodeCrashing(status, host, object) || (OF_CALLS.has(symptom) && host.oldCodeFailures?.[object] !== undefined)
  )
}

const listVersions = ({ health }: Known) =>
  health.flatMap(({ object, className, versions }) => versions.map((known) => ({ ...known, object, className })))

/** Members that keep crashing on an earlier version may be why a later one is not ready, and no correction of that one helps them. */
function listCrashingFirst(status: Known): ReturnType<typeof listVersions> {
  const isCrashing = ({ object, version }: OfVersion): boolean =>
    status.log.some((one) => one.version === version && !one.aborted) &&
    status.peers.some(({ objects }) => objects[object]?.version === version && crashesOf(objects[object]) !== undefined)
  return listVersions(status).sort((a, b) => Number(isCrashing(b)) - Number(isCrashing(a)))
}

const haltOf = ({ halts }: Known, { object, version }: OfVersion): HaltStatus | undefined =>
  halts.find((one) => one.object === object && one.version === version)

/** The failures of a broken route may raise the error rate too, but the halt says more about them. */
function isOfBrokenRoute(halt: HaltStatus | undefined, { peer, symptom }: Pick<Case, 'peer' | 'symptom'>): boolean {
  if (halt?.cause !== 'route' || !halt.peers.includes(peer)) return false
  return symptom === 'worse' || symptom === 'failing'
}

const listAbsent = (status: Known, peers: readonly string[]): string[] =>
  peers.filter((id) => status.peers.some((one) => one.peer === id && one.missed && !isGone(one)))

/** After a recovery, a host no longer has that problem, but the halt goes on. */
function reportsBlanking(host: PeerStatus, { version }: OfVersion): boolean {
  if (host.missed || isGone(host)) return false
  return host.faults.some(({ kind, fields }) => kind === 'blanked' && fields?.['version'] === version)
}

/** Whether another problem reports the cause of a halt. The crashes of a host that is off, or was restored, show in no other problem. */
function isExplained(status: Known, halt: HaltStatus, cases: number, failed: number): boolean {
  if (halt.cause === 'blanking') return status.peers.some((one) => reportsBlanking(one, halt))
  if (isAcceptable(halt)) return false
  if (halt.cause === 'unhealthy' && findLogged(status, halt.version)?.smokeTest?.state === 'failed') return true
  if (halt.unconfirmed !== undefined && cases + failed === 0) return false
  if (cases > 0 && isAboutCalls(halt)) return !ONLY_GUARD_KNOWS.has(groundOf(status, halt))
  if (isAboutCalls(halt)) return false
  if (halt.cause === 'rolled-back') return failed > 0 || status.tally.by !== 'records'
  const isRestored = ({ objects }: PeerStatus): boolean => (objects[halt.object]?.version ?? 0) < halt.version
  const isLost = (one: PeerStatus): boolean => (one.missed ? !isAwayAsPlanned(one, status.at) : isRestored(one))
  const isOfApplication = belongsToApplication(status.log, halt.version)
  if (cases > 0 || !isOfApplication) return true
  return !status.peers.some((one) => halt.peers.includes(one.peer) && isLost(one))
}

function describeFault(status: Known, subject: OfVersion, where: string): string {
  const ground = groundOf(status, subject)
  if (ground === 'outage') return `worked, but has begun to fail on ${where}`
  if (ground !== 'running migration') return `has a fault on ${where}`
  const { version, peer } = findRunAfter(status, subject.object, subject.version)!
  return `has begun to fail on ${where}, while "migrateOnce" of version ${version} is running on ${nameIn(status, peer)}`
}

const SYMPTOMS: Readonly<Record<Symptom, string>> = {
  down: 'it is not serving',
  crashing: 'it keeps crashing',
  worse: 'more calls fail than before the upgrade',
  worker: 'a worker keeps crashing',
  restarting: 'it has exited several times within a day',
  failing: 'many calls fail',
  slow: 'it is much slower than before'
}

export const VERSION_KINDS = {
  unhealthy: derivedKind<{ className: string; symptom: Symptom; run: number; well: number }>({
    title: 'the service has a fault',
    publicCause: ({ symptom }) => SYMPTOMS[symptom as Symptom],
    concern: 'version',
    find: ({ status, findHostFix }) =>
      listCrashingFirst(status).flatMap(({ object, className, version, run, well }) =>
        listCases(status.peers, object, version)
          // The problem of a host that explains a failure also reports that failure.
          .filter(({ peer }) => findHostFix(peer, object) === undefined)
          .filter((one) => !failsOnNewSchema(status, object, one))
          .filter((one) => !isOfBrokenRoute(haltOf(status, { object, version }), one))
          .map(({ peer, symptom, reason }) => {
            const host = status.peers.find((one) => one.peer === peer)!
            const isOutage =
              failingShare(host, object) >= OUTAGE_SHARE || findFrontPageFault(host, object) !== undefined
            return {
              subject: { peer, object, version },
              severity: MILD.has(symptom) && !isOutage ? 'poor' : 'bad',
              facts: { className, symptom, run, well },
              detail: reason
            }
          })
      ),
    groupBy: byVersion,
    text: (problem, { status }) => {
      const { className, run, well } = problem.facts
      const everywhere = run === 1 ? 'the only peer that runs it' : `all ${run} peers that run it`
      const where = well === 0 ? everywhere : `${run - well} of the ${run} peers that run it`
      const halted = haltOf(status, versionIn(problem)) === undefined ? '' : ', and its roll-out is halted'
      const verdict = describeFault(status, versionIn(problem), where)
      return `${className} ${problem.subject.version} ${verdict}${halted}`
    },
    cause: (_, { status, alike }) =>
      [...Map.groupBy(alike, ({ facts }) => facts.symptom).values()]
        .map((some) => {
          const [first, ...others] = some.map(({ subject }) => subject.peer!)
          const patch = findSuspectPatch(status, some[0]!)
          const patched = patch === undefined ? '' : `; ${patch.clause}`
          const likewise = others.length === 0 ? '' : `; likewise on ${namesIn(status, others)}`
          const { facts, subject, detail } = some[0]!
          const abandoned = OF_CALLS.has(facts.symptom)
            ? explainAbandoned(status, subject.version!, [first!, ...others])
            : ''
          return `${nameIn(status, first!)} ${detail}${patched}${likewise}${abandoned}`
        })
        .join('; '),
    remedy: (problem, { status, peers }) => {
      const remedy = chooseRemedy(status, versionIn(problem), peers, !OF_CALLS.has(problem.facts.symptom))
      // A restart does not help a host with older secrets, so this comes right after the usual option.
      const secrets = problem.facts.well > 0 ? suspectSecrets(status, versionIn(problem).version, peers) : []
      const ofHost = withRestore(withPatch(remedy.toSpliced(1, 0, ...secrets), problem, status), problem, status)
      return withAbsentMembers(withTimeoutAdvice(ofHost, problem, status), problem, status)
    },
    affectsClients: () => true,
    example: {
      subject: { peer: 'PEER', object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { className: 'Cart', symptom: 'crashing', run: 3, well: 2 },
      detail: 'crashed 3 times in a row: out of memory'
    }
  }),

  /** If the guard blames the version and its peers are unhealthy, the text of `unhealthy` mentions the halt instead. */
  halted: derivedKind<{ className: string }>({
    title: 'a guard has halted the roll-out',
    concern: 'halt',
    find: ({ status }) =>
      listVersions(status).flatMap(({ object, className, version, cases, failed }) => {
        const halt = haltOf(status, { object, version })
        if (halt === undefined || isExplained(status, halt, cases.length, failed)) return []
        const { peers, text } = halt
        const detail = text + explainAbandoned(status, version, peers)
        return [{ subject: { object, version }, severity: 'bad', facts: { className }, peers, detail }]
      }),
    text: ({ subject, facts }) => `the roll-out of ${facts.className} ${subject.version} is halted`,
    remedy: (problem, { status, peers }) => {
      if (isAcceptable(haltOf(status, versionIn(problem)))) return acceptOrLeave(status, versionIn(problem))
      const [absent] = listAbsent(status, peers)
      const isStored = haltOf(status, versionIn(problem))?.unconfirmed !== undefined
      if (absent === undefined && (isStored || isFailureLost(status, versionIn(problem))))
        return retryOrLeave(status, versionIn(problem))
      if (absent === undefined) return chooseRemedy(status, versionIn(problem), peers)
      return repairOrLeave(status, versionIn(problem).version, [
        option(
          'repair',
          'if the fault has passed',
          step('start the host that reported it', null, hostOf(status, absent))
        ),
        isStored
          ? option(
              'retry',
              'if that host was at fault',
              step('end its report', upstart`retry ${versionIn(problem).version}`)
            )
          : removePeer(status, absent, 'if that host was at fault and does not come back')
      ])
    },
    affectsClients: () => true,
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { className: 'Cart' },
      peers: ['PEER'],
      detail: '9 % of the calls fail'
    }
  }),

  'long-migration': derivedKind({
    title: 'the service is down during a long migration or first start',
    concern: 'version',
    find: ({ status }) =>
      status.peers
        .filter((one) => !isGone(one) && !one.missed)
        .flatMap(({ peer, objects }) =>
          Object.entries(objects)
            .filter(([, record]) => isDownForLong(status, record))
            .map(([object, { target: version }]) => ({
              subject: { peer, object, version },
              severity: 'poor',
              facts: {}
            }))
        ),
    groupBy: byVersion,
    text: (problem, { status, peers }) => describeLongMigration(status, versionIn(problem), peers),
    remedy: (problem, { status, peers }) => remedyForLongMigration(status, versionIn(problem), peers[0]),
    example: { subject: { peer: 'PEER', object: 'Cart', version: 2 }, severity: 'poor', facts: {} }
  }),

  killed: derivedKind({
    title: 'a server was killed when it was stopped for an upgrade, so the roll-out is halted',
    concern: 'halt',
    find: ({ status }) =>
      findKills(status).map(({ reason, ...subject }) => ({ subject, severity: 'bad', facts: {}, detail: reason })),
    groupBy: byVersion,
    text: ({ subject }, { status, peers }) =>
      `${subject.object} was killed on ${namesIn(status, peers)} when it was stopped for version ${subject.version}, so the roll-out is halted`,
    remedy: (problem, { status }) => remedyForKill(status, versionIn(problem).version),
    example: { subject: { peer: 'PEER', object: 'Cart', version: 2 }, severity: 'bad', facts: {} }
  }),

  'rolled-back': derivedKind<{ className: string; count: number; isOfHosts: boolean }>({
    title: 'peers have failed to install the version',
    concern: 'failed',
    find: ({ status }) =>
      listVersions(status).flatMap(({ object, className, version, failed: known, suspect }) => {
        // In a large fleet the census also counts peers whose records are not known here.
        const tally = status.tally.objects.find((one) => one.object === object)?.versions ?? []
        const rehearsed = status.peers.filter((one) => !isGone(one) && isHaltedByRehearsal(one, object, version))
        const count = Math.max(known, tally.find((one) => one.version === version)?.failed ?? 0) - rehearsed.length
        if (count <= 0 || !status.log.some((one) => one.version === version && !one.aborted)) return []
        const failures = listRollbacks(status, { object, version })
        return [
          {
            subject: { object, version },
            severity: 'bad',
            facts: { className, count, isOfHosts: suspect === 'host' && count === known },
            peers: failures.map(({ peer }) => peer),
            ...(failures[0] === undefined ? {} : { detail: failures[0].reason })
          }
        ]
      }),
    text: ({ subject, facts }) =>
      `${formatCount(facts.count, 'peer')} failed to install ${facts.className} ${subject.version}`,
    cause: ({ detail }, { status, peers: [first, ...others] }) => {
      if (first === undefined) return null
      const also = others.length === 0 ? '' : `; it also failed on ${namesIn(status, others)}`
      return `${nameIn(status, first)}: ${detail}${also}`
    },
    remedy: (problem, { status, peers: [first], findHostFix }) => {
      const { object, version } = versionIn(problem)
      const isGood = mayStay(status, version)
      const isOfHosts = problem.facts.isOfHosts || isGood
      if (first === undefined || !isOfHosts)
        return [
          seeOutput(status, object, first),
          ...leaveVersion(status, version, IF_FAULTY),
          option('retry', 'if the cause is fixed', step('retry', upstart`retry ${version}`))
        ]
      const known = findHostFix(first, object)
      const repair = known?.[0]?.steps ?? [step('fix that cause', null, hostOf(status, first))]
      const retry =
        problem.facts.count === 1 ? upstart`retry ${version} --host ${first.slice(-8)}` : upstart`retry ${version}`
      // The data differs between peers, and so does the migration if they come from different versions.
      const when = 'if its migration fails on this data'
      const otherCode = isGood ? leaveVersion(status, version, when) : [replaceVersion(status, version, when)]
      return [
        option(
          'retry',
          known === undefined ? 'since other peers run this version' : null,
          ...repair,
          step('retry', retry)
        ),
        ...(known === undefined ? [...suspectSecrets(status, version, [first]), ...otherCode] : []),
        ...offerOtherCanary(status, version)
      ]
    },
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { className: 'Cart', count: 1, isOfHosts: false },
      peers: ['PEER'],
      detail: 'the health check failed'
    }
  })
}

function isDownForLong(status: Known, record: PeerStatus['objects'][string]): boolean {
  const upgrade = findLogged(status, record.target)
  if (upgrade === undefined || upgrade.aborted) return false
  if (!isLongMigration(record, upgrade.version, Date.parse(status.at))) return false
  if (readKind(upgrade) === undefined) return false
  // A first start may well be slow if the version works elsewhere.
  const { object } = upgrade.classes[0]!
  return (
    record.version > 0 || findMembers(status, object).every(({ objects }) => objects[object]!.version < upgrade.version)
  )
}

/** The status does not tell whether a first start includes a `migrate`, so the text claims none. */
function describeLongMigration(status: Known, { object, version }: OfVersion, peers: string[]): string {
  const isFirst = status.peers.some(({ peer, objects }) => peers.includes(peer) && objects[object]?.version === 0)
  const cause = isFirst
    ? `version ${version} has not finished starting`
    : `the migration to version ${version} is still running`
  return `${object} does not serve on ${namesIn(status, peers)}, because ${cause}`
}

/** A peer abandons a version that is aborted or replaced. A correction is certain to replace only the newest version, and only a faulty one. */
function remedyForLongMigration(status: Known, { object, version }: OfVersion, peer: string | undefined): Remedy {
  if (mayStay(status, version)) {
    const end = step('end the process of "migrate", which keeps the earlier data', null, hostOf(status, peer!))
    return [
      seeOutput(status, object, peer),
      option('retry', 'if it hangs', end, step('retry', upstart`retry ${version}`))
    ]
  }
  const newest = status.log.at(-1)
  const abort = option('abort', 'if it hangs', step('stop it, which keeps the earlier data', upstart`abort ${version}`))
  const corrections =
    newest?.version === version && standingOf(status, version) === 'faulty'
      ? [stepToDeploy(status, newest, 'deploy a correction')]
      : []
  return [
    seeOutput(status, object, peer),
    abort,
    ...corrections.map((one) => option('replace', 'if the fix is ready', one))
  ]
}

const listRollbacks = ({ peers }: Known, { object, version }: OfVersion): { peer: string; reason: string }[] =>
  peers
    .filter((peer) => !isGone(peer) && !isHaltedByRehearsal(peer, object, version))
    .flatMap(({ peer, objects }) => {
      const failure = findFailure(objects[object], version)
      return failure === undefined ? [] : [{ peer, reason: failure.reason }]
    })

/** A host that was restored from a backup no longer shows the failure that the other peers remember (S58). */
const isFailureLost = (status: Known, subject: OfVersion): boolean =>
  haltOf(status, subject)?.cause === 'rolled-back' &&
  status.peers.every(({ objects }) => findFailure(objects[subject.object], subject.version) === undefined)

/** The usual option comes first, which for a good version is the one about its hosts. */
function repairOrLeave(status: Known, version: number, repairs: Remedy): Remedy {
  const leave = leaveVersion(status, version, IF_FAULTY)
  return mayStay(status, version) ? [...repairs, ...leave] : [...leave, ...repairs]
}

const acceptOrLeave = (status: Known, { version }: OfVersion): Remedy =>
  repairOrLeave(status, version, [
    option('retry', 'if those failures are acceptable', step('let the roll-out go on', upstart`retry ${version}`))
  ])

const retryOrLeave = (status: Known, { version }: OfVersion): Remedy =>
  repairOrLeave(status, version, [option('retry', 'if the cause is fixed', step('retry', upstart`retry ${version}`))])

/** Returns the options for an alarm that only waits for a route, as long as a restart would not end it (S62). */
function awaitRoute({ peers }: Known, { object, version }: OfVersion, peer: string | undefined): Remedy | undefined {
  const { awaitsOnlyRoute, route } = peers.find((one) => one.peer === peer)?.traffic?.[object] ?? {}
  const isGuarding = peers.some((one) => !isGone(one) && (one.objects[object]?.version || version) < version)
  if (awaitsOnlyRoute !== true || !isGuarding) return undefined
  const text = `request ${route ?? 'the failed route'} again, because a restart ends this alarm only once no host runs an older version`
  return [
    option('repair', 'if the cause is fixed', step(text)),
    option('retry', 'if that route is not meant to work', step('stop waiting for it', upstart`retry ${version}`))
  ]
}

/**
 * @param peers the peers on which the version is unhealthy
 * @param hasExited whether its process has exited there, in which case the cause quotes only a part of its output
 */
function chooseRemedy(status: Known, subject: OfVersion, [peer]: readonly string[], hasExited = false): Remedy {
  const { object, version } = subject
  const isApplication = belongsToApplication(status.log, version)
  const search = (evidence: string | null): Remedy =>
    searchHost(status, object, peer, evidence, isApplication, awaitRoute(status, subject, peer))
  const ground = groundOf(status, subject) ?? 'only this version'
  if (ground === 'running migration') return remedyForRun(status, subject, peer)
  if (ground === 'outage') return remedyForSharedOutage(status, subject, peer)
  const host = status.peers.find((one) => one.peer === peer && one.objects[object]?.version === version)
  if (host && findFrontPageFault(host, object) !== undefined) return remedyForFrontPage(status, subject, host.peer)
  const otherwise = leaveVersion(status, version, 'if the version is at fault')
  switch (ground) {
    case 'several versions': {
      const check = step('check the dependencies that both versions share, such as a database')
      return [
        option('repair', 'since another version is affected too', check),
        ...search(null),
        ...correctBoth(status, object)
      ]
    }
    case 'host problem':
    case 'works elsewhere':
      return [
        ...search('since other peers run this version without the fault'),
        ...leaveRecipe(status, subject),
        ...offerOtherCanary(status, version),
        ...correctObstructing(status, findLogged(status, version), 'if the version is at fault')
      ]
    case 'no witness':
      return [...search('since only one peer has the fault'), ...otherwise]
    case 'worked before':
      return [...search('since this version has worked before'), ...otherwise]
    case 'only this version':
      return [
        ...leaveVersion(status, version, null),
        ...restartIfHung(status, object, peer),
        ...(isApplication && !hasExited ? [restartIfDead(object)] : []),
        ...(hasExited ? [seeOutput(status, object, peer)] : [])
      ]
    default:
      return [...search(null), ...otherwise]
  }
}

/** A migration that holds a lock makes queries time out. Only the operator can tell whether it is about to end. */
function remedyForRun(status: Known, { object, version }: OfVersion, peer: string | undefined): Remedy {
  const run = findRunAfter(status, object, version)!
  return [
    stopMigration(status, object, run.version, 'if clients cannot wait for the migration'),
    option('wait', 'otherwise', step('let it finish', upstart`wait ${run.version}`)),
    seeOutput(status, object, peer)
  ]
}

/** The peer sees only the process that it has started, and not one behind it, such as php-fpm behind nginx. */
const restartIfDead = (object: string): RemedyOption =>
  option('repair', 'if one of its own processes has died', step('restart it', upstart`restart ${object}`))

function remedyForSharedOutage(status: Known, { object, version }: OfVersion, peer: string | undefined): Remedy {
  const check = step('check what its hosts share, such as a database; the problem ends by itself once that works')
  return [
    option('repair', null, check),
    ...(belongsToApplication(status.log, version) ? [restartIfDead(object)] : []),
    ...leaveVersion(status, version, 'if the version is at fault').filter(({ action }) => action !== 'wait'),
    seeOutput(status, object, peer)
  ]
}

function remedyForFrontPage(status: Known, { object, version }: OfVersion, peer: string): Remedy {
  return [
    replaceVersion(status, version, 'if the version is at fault'),
    option('repair', 'if you have fixed another cause', step('check again', upstart`restart ${object}`)),
    option('replace', 'if / is not meant to work', step('set "healthPath" in the service file')),
    seeOutput(status, object, peer)
  ]
}

/** A release may have inherited its bug from the one before it. No repair of a dependency ends that, and neither does a rollback. */
function correctBoth(status: Known, object: string): Remedy {
  const newest = findNewestOf(status, object)
  if (newest === undefined || !isCorrectedByDeploy(status, newest)) return []
  return [replaceVersion(status, newest.version, 'if both versions have the same bug')]
}

/** A rollback or a correction that changes only the hooks keeps the running process, so neither of them ends a hang. */
function restartIfHung({ peers }: Known, object: string, peer: string | undefined): Remedy {
  const condition = peers.find((one) => one.peer === peer)?.conditions?.[object]
  if (condition === undefined || condition === 'stopped') return []
  return [option('repair', 'if the server hangs', step('restart it', upstart`restart ${object}`))]
}

/** The recipe of a server can be wrong for a single member, which then holds up its whole group. */
function leaveRecipe(status: Known, { object, version }: OfVersion): Remedy {
  const isServer = status.log.find((one) => one.version === version)?.servers?.some((one) => one.object === object)
  return isServer ? leaveVersion(status, version, 'if its recipe is wrong for that host') : []
}
