/** The kinds of problem of `migrateOnce`, which migrates a database that all hosts share. */

import { option, type Remedy, type RemedyOption, step, upstart } from '../../../../src/remedy.ts'
import { propertiesOf } from '../../../../src/wait-kinds.ts'
import {
  describeStop,
  END_STATEMENT,
  findMigrated,
  findReachableHost,
  findUnknownRun,
  isOldCodeCrashing,
  listAwaitedRuns,
  listMissingHandOvers,
  listRunning
} from '../applications/migration-runs.ts'
import type { RunStatus } from '../applications/run-status.ts'
import { findCase, healthOfVersion, suspectOf } from '../health/fleet-health.ts'
import { hostOf, seeOutput } from '../remedies/peer-remedies.ts'
import {
  correctObstructing,
  goOnAtOnce,
  IF_OLD_CODE_WORKS,
  passStranded,
  replaceVersion,
  signAsCorrection
} from '../remedies/version-remedies.ts'
import { findAwaitedFaulty, standingOf } from '../report/logged-standing.ts'
import { findLogged } from '../report/logged-versions.ts'
import { isGone, isHalted, nameIn, namesIn } from '../report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../report/status.ts'
import { endOf, listOpen } from '../rollout/upgrade-end.ts'
import { derivedKind, type Known } from './kind-definition.ts'

/** No peer can tell a slow run from one that hangs. After this long, the operator learns how to end it. */
const LONG_RUN_MS = 60_000

const migrateAgain = (when: string | null, version: number): RemedyOption =>
  option('retry', when, step('run it again', upstart`migrate-again ${version}`))

export const stopMigration = (status: Known, object: string, version: number, when: string): RemedyOption =>
  option(
    'force',
    when,
    step(`end it, which ${describeStop(status, object, version)}`, upstart`stop-migration ${version}`)
  )

function isWorthReporting(status: Known, { id, version, since }: RunStatus): boolean {
  const upgrade = status.log.find((one) => one.version === version)
  const isUnwanted = upgrade === undefined || endOf(status, upgrade) !== undefined
  const { open } = status.migrationRuns!
  const isAwaited = !open.some((one) => one.id === id) || open.some(({ waitsFor }) => waitsFor?.includes(id))
  return isUnwanted || isAwaited || Date.parse(status.at) - Date.parse(since!) >= LONG_RUN_MS
}

/** The old code goes away when the roll-out ends, so the remedy is to end it soon, provided that the new version is sound. */
function remedyForOldCode(status: Known, version: number): Remedy {
  const upgrade = listOpen(status).find((one) => one.version === version)
  const isUnsound = standingOf(status, version) === 'faulty' || suspectOf(status, version) === 'version'
  if (upgrade === undefined || isUnsound)
    return [replaceVersion(status, version, 'to get code that works on the new schema')]
  if (upgrade.ordered.includes('hasten'))
    return [option('wait', null, step('wait for the hastened roll-out', upstart`wait ${version}`))]
  return [
    option(
      'proceed',
      null,
      step('hasten the roll-out, so that no host stays on the old code', upstart`hasten ${version}`)
    )
  ]
}

function describeOldCodeFault(status: Known, host: PeerStatus, object: string): string | undefined {
  const failures = host.oldCodeFailures?.[object]
  const record = host.objects[object]!
  if (failures?.version === record.version)
    return `${failures.failed} of ${failures.calls} requests failed on ${nameIn(status, host.peer)}`
  if (!isOldCodeCrashing(status, host, object)) return undefined
  return `${nameIn(status, host.peer)} ${findCase(host, object, record)?.reason ?? 'keeps crashing'}`
}

/** The waits that end by themselves, but may last for hours. */
const LONG_WAITS: ReadonlySet<string | undefined> = new Set([
  'task',
  'database',
  'lock',
  'window',
  'at',
  'notWhile',
  'not',
  'any',
  'quiet',
  'custom'
])

/** Whether a reachable host does not get to a version in the normal course of its roll-out. */
function isHeldBefore(host: PeerStatus, object: string, version: number): boolean {
  const { why, failed, target } = host.objects[object]!
  if (host.missed) return false
  if (target === 0) return failed.some((one) => one.version === version)
  return LONG_WAITS.has(why?.kind) || propertiesOf(why).endedBy === 'operator'
}

/** Whether a host that lacks the preceding release keeps a migration waiting for longer than a roll-out takes. */
export function staysBehind(
  status: Pick<Status, 'halts' | 'log' | 'peers'>,
  host: PeerStatus,
  object: string,
  preceding: number
): boolean {
  if (isHalted(status, object, preceding)) return true
  return isHeldBefore(host, object, preceding)
}

interface MigrationWait {
  facts: { preceding: number; isFaulty?: boolean }
  peers: string[]
  detail?: string
}

/** Returns why a release waits for the preceding one, unless that wait ends in the normal course of the roll-out. */
function findMigrationWait(status: Known, upgrade: LoggedUpgrade): MigrationWait | undefined {
  const { object } = upgrade.classes[0]!
  const { preceding = 0, peers: lagging = [] } = upgrade.release?.lagging ?? {}
  const faulty = findAwaitedFaulty(status, upgrade)
  if (faulty !== undefined) return { facts: { preceding: faulty, isFaulty: true }, peers: lagging }
  const held = status.peers.filter((one) => lagging.includes(one.peer) && staysBehind(status, one, object, preceding))
  if (upgrade.migrateOnce?.state !== 'pending' || held.length === 0) return undefined
  const detail = `${nameIn(status, held[0]!.peer)}: ${held[0]!.objects[object]!.reason}`
  return { facts: { preceding }, peers: held.map(({ peer }) => peer), detail }
}

/** A release without `migrateOnce` can wait too, because it builds on the schema of the one before it. */
function listWaitingReleases(status: Known): LoggedUpgrade[] {
  if (status.migrationRuns === undefined) return []
  const awaited = listAwaitedRuns(status).map(({ upgrade }) => upgrade)
  return listOpen(status).filter((one) => one.standing === 'on trial' || awaited.includes(one))
}

export const MIGRATION_KINDS = {
  'migration-failed': derivedKind<{ state: string }>({
    title: '"migrateOnce" has not succeeded, so no host starts the version',
    concern: 'failed',
    find: ({ status }) =>
      listAwaitedRuns(status)
        .filter(({ run }) => ['failed', 'stopped', 'skipped'].includes(run.state))
        .map(({ run: { object, version, peer, state, reason } }) => ({
          subject: { object, version },
          severity: 'bad',
          facts: { state },
          peers: [peer],
          ...(state === 'failed' && reason !== undefined && { detail: reason })
        })),
    text: ({ subject: { object, version }, facts: { state } }, { status, peers }) => {
      const ending = state === 'failed' ? 'has failed' : `was ${state}`
      return `"migrateOnce" of ${object} ${version} ${ending} on ${namesIn(status, peers)}, so no host starts that version`
    },
    remedy: ({ subject: { object, version }, facts: { state } }, { status, peers: [peer] }) =>
      state === 'skipped'
        ? [option('retry', null, step('run it', upstart`migrate-again ${version!}`))]
        : [
            ...(state === 'stopped'
              ? [option('repair', 'if its statement still holds locks', step(END_STATEMENT))]
              : []),
            seeOutput(status, object!, peer),
            replaceVersion(status, version!, 'if the migration is faulty'),
            migrateAgain('if the cause is fixed', version!)
          ],
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { state: 'failed' },
      peers: ['PEER'],
      detail: 'python3 exited with code 1: column "price" contains null values'
    }
  }),

  /** The subject is the release that waits. `runVersion` is the release of the unknown run, which may be an earlier one. */
  'migration-unknown': derivedKind<{ runVersion: number; isUnreachable: boolean }>({
    title: 'the outcome of "migrateOnce" is unknown, so no host starts the version',
    concern: 'failed',
    find: ({ status }) =>
      listAwaitedRuns(status).flatMap(({ run }) => {
        const unknown = findUnknownRun(status, run)
        if (unknown === undefined) return []
        const isUnreachable = unknown.state !== 'unknown'
        const detail = isUnreachable ? 'that host cannot be reached, and may be running the command' : unknown.reason
        return [
          {
            subject: { object: run.object, version: run.version },
            severity: 'bad',
            facts: { runVersion: unknown.version, isUnreachable },
            peers: [unknown.peer],
            ...(detail !== undefined && { detail })
          }
        ]
      }),
    text: ({ subject: { object, version }, facts: { runVersion } }, { status, peers }) =>
      `the outcome of "migrateOnce" of ${object} ${runVersion} on ${namesIn(status, peers)} is unknown, so no host starts version ${version}`,
    remedy: ({ subject: { version }, facts: { isUnreachable } }, { status, peers: [peer] }) => [
      ...(isUnreachable
        ? [option('repair', 'if you can', step('bring the peer back', null, hostOf(status, peer!)))]
        : []),
      migrateAgain('once you have checked that no migration is running in the database', version!)
    ],
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { runVersion: 2, isUnreachable: false },
      peers: ['PEER'],
      detail: 'its peer has restarted'
    }
  }),

  'migration-hand-over': derivedKind({
    title: '"migrateOnce" waits for the unreachable host of the previous run',
    concern: 'failed',
    find: ({ status }) =>
      listAwaitedRuns(status).flatMap(({ run }) => {
        const { object, version } = run
        const peers = listMissingHandOvers(status, run)
        return peers.length === 0 ? [] : [{ subject: { object, version }, severity: 'bad', facts: {}, peers }]
      }),
    text: ({ subject: { object, version } }, { status, peers }) =>
      `"migrateOnce" of ${object} ${version} does not begin, because the previous one ran on ${namesIn(status, peers)}, which cannot be reached and may be running that of another deploy`,
    remedy: ({ subject: { version } }, { status, peers: [peer] }) => [
      option('repair', 'if you can', step('bring the peer back', null, hostOf(status, peer!))),
      option('proceed', 'if nobody else is deploying', step('run it anyway', upstart`migrate-again ${version!}`))
    ],
    example: { subject: { object: 'Cart', version: 2 }, severity: 'bad', facts: {}, peers: ['PEER'] }
  }),

  'migration-waits': derivedKind<MigrationWait['facts']>({
    title: '"migrateOnce" waits for a host that is two releases behind',
    concern: 'held',
    find: ({ status }) =>
      listWaitingReleases(status).flatMap((upgrade) => {
        const wait = findMigrationWait(status, upgrade)
        const subject = { object: upgrade.classes[0]!.object, version: upgrade.version }
        return wait === undefined ? [] : [{ subject, severity: 'asks', ...wait }]
      }),
    text: ({ subject: { object, version }, facts: { preceding, isFaulty } }, { status, peers }) =>
      isFaulty === true
        ? `${object} ${version} waits for the faulty version ${preceding}, because only a correction may pass it on a shared database`
        : `"migrateOnce" of ${object} ${version} waits until version ${preceding} has reached ${namesIn(status, peers)}, because older code may still use what the migration drops`,
    remedy: ({ subject: { version }, facts: { preceding, isFaulty } }, { status }) => [
      option('wait', null, step(`see what holds version ${preceding} back`, upstart`wait ${preceding}`)),
      ...(isFaulty === true
        ? [signAsCorrection(status, findLogged(status, version!)!, IF_OLD_CODE_WORKS)]
        : [
            ...passStranded(status, findLogged(status, version!)),
            goOnAtOnce(IF_OLD_CODE_WORKS, version!),
            ...correctObstructing(status, findLogged(status, version!)!, `if version ${preceding} is at fault`)
          ])
    ],
    example: { subject: { object: 'Cart', version: 3 }, severity: 'asks', facts: { preceding: 2 }, peers: ['PEER'] }
  }),

  /** The subject has no `migrateOnce`, so `migrate-again` does not apply to it. */
  'earlier-migration-unknown': derivedKind<{ runVersion: number }>({
    title: 'an earlier "migrateOnce" may still be running, so no host starts the version',
    concern: 'failed',
    find: ({ status }) =>
      listRunning(status)
        .filter((run) => findReachableHost(status, run) === undefined)
        .flatMap(({ id, object, peer, version: runVersion }) => {
          const version = listOpen(status).findLast(({ release }) => release?.earlierRun === id)?.version
          if (version === undefined) return []
          return [{ subject: { object, version }, severity: 'bad', facts: { runVersion }, peers: [peer] }]
        }),
    text: ({ subject: { object, version }, facts: { runVersion } }, { status, peers }) =>
      `${namesIn(status, peers)} cannot be reached, and may still be running "migrateOnce" of ${object} ${runVersion}, so no host starts version ${version}`,
    remedy: ({ subject: { version } }, { status, peers: [peer] }) => [
      option('repair', 'if you can', step('bring the peer back', null, hostOf(status, peer!))),
      goOnAtOnce('once you have checked that no migration is running in the database', version!)
    ],
    example: { subject: { object: 'Cart', version: 3 }, severity: 'bad', facts: { runVersion: 2 }, peers: ['PEER'] }
  }),

  /** The subject is the release that has migrated the database. */
  'outdated-code': derivedKind({
    title: 'a host serves code that is at least two releases behind the database',
    concern: 'host',
    find: ({ status }) =>
      status.peers
        .filter((one) => !one.missed && !isGone(one))
        .flatMap(({ peer, objects, outdatedBy = {} }) =>
          Object.entries(outdatedBy)
            .filter(([object]) => object in objects)
            .map(([object, version]) => ({ subject: { peer, object, version }, severity: 'poor', facts: {} }))
        ),
    groupBy: ({ subject }) => `${subject.object} ${subject.version}`,
    text: ({ subject: { object, version } }, { status, peers }) =>
      `the code of ${object} on ${namesIn(status, peers)} is at least two releases behind the database, which version ${version} has migrated`,
    remedy: () => [option('wait', null, step('follow its upgrade, or see what holds it back', upstart`wait`))],
    example: { subject: { peer: 'PEER', object: 'Cart', version: 3 }, severity: 'poor', facts: {} }
  }),

  'migration-running': derivedKind({
    title: '"migrateOnce" is still running',
    concern: 'version',
    find: ({ status }) =>
      listRunning(status)
        .filter((run) => findReachableHost(status, run) !== undefined)
        .filter((run) => isWorthReporting(status, run))
        .map(({ object, version, peer, since }) => ({
          subject: { peer, object, version },
          severity: 'poor',
          facts: {},
          since: since!
        })),
    text: ({ subject: { object, version, peer } }, { status }) =>
      `"migrateOnce" of ${object} ${version} is still running on ${nameIn(status, peer!)}, and no other run begins until it has ended`,
    remedy: ({ subject: { object, version, peer } }, { status }) => [
      seeOutput(status, object!, peer),
      stopMigration(status, object!, version!, 'if it hangs')
    ],
    example: { subject: { peer: 'PEER', object: 'Cart', version: 2 }, severity: 'poor', facts: {} }
  }),

  /** The subject is the version that would replace the old code. */
  'old-code-fails': derivedKind<{ oldVersion: number; migrated: number; crashes?: boolean }>({
    title: 'the old code fails on the new schema',
    concern: 'version',
    find: ({ status }) =>
      status.peers
        .filter((one) => !one.missed && !isGone(one))
        .flatMap((host) =>
          Object.entries(host.objects).flatMap(([object, { version: oldVersion, target }]) => {
            const detail = describeOldCodeFault(status, host, object)
            const migrated = detail && findMigrated(status, object, oldVersion)?.version
            if (detail === undefined || !migrated) return []
            if (healthOfVersion(status.health, object, oldVersion)?.ground !== 'new schema') return []
            const subject = { peer: host.peer, object, version: Math.max(migrated, target) }
            const facts = {
              oldVersion,
              migrated,
              ...(host.oldCodeFailures?.[object] === undefined && { crashes: true })
            }
            return [{ subject, severity: 'bad', facts, detail }]
          })
        ),
    groupBy: ({ subject }) => `${subject.object} ${subject.version}`,
    text: ({ subject: { object }, facts: { oldVersion, migrated, crashes } }, { status, peers }) =>
      `${crashes === true ? 'the old code crashes' : 'requests to the old code fail'} on the new schema: ${object} ${oldVersion} has been failing on ${namesIn(status, peers)} since "migrateOnce" of version ${migrated} began`,
    remedy: ({ subject }, { status }) => remedyForOldCode(status, subject.version!),
    affectsClients: ({ facts }) => facts.crashes !== true,
    example: {
      subject: { peer: 'PEER', object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { oldVersion: 1, migrated: 2 },
      detail: '48 of 50 requests failed on web-1'
    }
  })
}
