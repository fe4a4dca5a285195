/**
 * Tells the operator what will keep an upgrade, a statement or a root from taking effect (SPEC C12). An obstacle never stops a
 * command or changes its exit code, because the document stays valid and applies as soon as the obstacle is gone.
 */

import { isDeepStrictEqual } from 'node:util'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, formatRemedy, option, type RemedyOption, step, upstart } from '../../../src/remedy.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { findApplicationRole } from '../../../src/upgrade/version-facts.ts'
import { independenceOf } from '../../peer/status/applications/offline-hosts.ts'
import { predictLostMajority } from '../../peer/status/health/lost-majority.ts'
import { removePeer } from '../../peer/status/remedies/peer-remedies.ts'
import { findRepairObstacle, forceRestart } from '../../peer/status/remedies/repairs.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import { mayStay } from '../../peer/status/remedies/version-remedies.ts'
import { isAcceptable, isGone, isSwitching, namesIn } from '../../peer/status/report/peer-status.ts'
import type { Forecast, LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { forecast } from '../../peer/status/rollout/forecast.ts'
import { isHeldBy, listInstallations } from '../../peer/status/rollout/installations.ts'
import { findLastingHalts } from '../../peer/status/rollout/lasting-halts.ts'
import {
  findOutage,
  findUnreachable,
  type Obstacle,
  type ObstacleKind,
  warnOfLostMajority
} from '../../peer/status/rollout/peer-obstacles.ts'
import { skipTurns } from '../../peer/status/rollout/rollback-turns.ts'
import { findNewestInUse } from '../../peer/status/rollout/upgrade-end.ts'
import { findEnd, findVersionObstacles, schedulesOf } from '../../peer/status/rollout/version-obstacles.ts'
import type { Answer } from '../command-output.ts'
import type { Connection } from '../connection.ts'
import { type Command, type Content, findAccepted, findFinished } from './command-effect.ts'

type Source = Pick<Connection, 'status' | 'upgrade'>
type Signed = { hash: string; content: Manifest }

/** Adds a warning for each obstacle to the text, and the field `obstacles` to the JSON. The field is omitted if there are none. */
export function withObstacles(answer: Answer, found: readonly Obstacle[]): Answer {
  if (found.length === 0) return answer
  const obstacles = found.map((one) => ({ ...one, fix: formatRemedy(one.remedy) }))
  const lines = obstacles.map(({ text, fix }) => `${text}; ${fix}`)
  // The reference of `inject` promises programs that `notes` lists the obstacles too.
  const notes = [...((answer.json['notes'] as string[] | undefined) ?? []), ...lines]
  const text = [answer.text, ...lines.map((line) => `warning: ${line}`)].join('\n')
  return { ...answer, json: { ...answer.json, notes, obstacles }, text }
}

/** A private fleet accepts signed documents from anyone, but shows its status only to ticket holders. */
const unchecked = (what: string, { message }: Refusal): Obstacle => ({
  kind: 'unchecked',
  text: `could not check ${what}: ${message}`,
  peers: [],
  remedy: advise('inspect', 'check the fleet', upstart`status`)
})

/** @param known the status after the injection, if the caller has already asked for it */
export async function findUpgradeObstacles(
  source: Source,
  { hash, content }: Signed,
  known?: Status | Refusal
): Promise<Obstacle[]> {
  const status = known ?? (await source.status().catch(toRefusal))
  if (status instanceof Refusal) return [unchecked('whether peers will start the upgrade', status)]
  const repaired = content.replaces === undefined ? [] : selectUpgrades(status, hash).flatMap(({ classes }) => classes)
  return [
    ...(await findOnTheWay(source, status, hash, { hash, content })),
    ...repaired.flatMap(({ object }) => findAgainstRepair(status, object))
  ]
}

/** Says how the members whose servers are not ready will take a replacing version (SPEC X5). */
function findAgainstRepair(status: Status, object: string): Obstacle[] {
  const members = findMembers(status, object).filter(({ missed, group }) => !missed && group !== null)
  const unready = members.filter(({ conditions }) => (conditions?.[object] ?? 'stopped') !== 'stopped')
  if (unready.length < 2 && unready.every((one) => findRepairObstacle(status, one, object) === undefined)) return []
  const peers = unready.map(({ peer }) => peer)
  const text = `${object} may still be serving on ${namesIn(status, peers)}, so each needs the permit, and keeps it until it is ready`
  return [{ kind: 'repair-blocked', text, peers, remedy: [forceRestart(object)] }]
}

/** @param hash the entry that peers should reach, or null for every version */
async function findOnTheWay(source: Source, told: Status, hash: string | null, known?: Signed): Promise<Obstacle[]> {
  const { status, failures } = await withSchedules(source, told, hash, known)
  const end = findEnd(status, hash ?? status.fork[0]?.hash ?? (findNewestInUse(status) ?? status.head).hash)
  const found = findVersionObstacles(status, listInstallations(status, selectUpgrades(status, hash)))
  return [
    ...(end === undefined ? [] : [end]),
    ...failures,
    ...found.map(({ cause, ...one }) => (cause ? { ...one, text: `${one.text}: ${cause}` } : one))
  ]
}

/** Fetches the schedules that the status lacks, because no peer has the service yet. */
async function withSchedules(source: Source, told: Status, hash: string | null, known?: Signed) {
  const status = { ...told, log: told.log.map((one) => ({ ...one })) }
  for (const { upgrade } of listInstallations(status, selectUpgrades(status, hash))) {
    if (upgrade.schedules !== undefined) continue
    const signed =
      upgrade.hash === known?.hash ? { envelope: known } : await source.upgrade(upgrade.hash).catch(toRefusal)
    if (signed instanceof Refusal)
      return { status, failures: [unchecked(`the schedule of version ${upgrade.version}`, signed)] }
    upgrade.schedules = schedulesOf(signed.envelope.content)
  }
  return { status, failures: [] }
}

/** Returns the upgrade log with one more version, unless it already has that version. */
function extendLog(log: readonly LoggedUpgrade[], { hash, content }: Signed): LoggedUpgrade[] {
  if (log.some((one) => one.hash === hash)) return [...log]
  const { version, description, replaces = [], classes } = content
  const known = log.flatMap((one) => one.classes)
  const upgrade: LoggedUpgrade = {
    ...{ version, hash, description, replaces, aborted: false, retired: false, rehearsed: [], evidence: null },
    ...{ ordered: [], servers: [], migrates: [] },
    schedules: schedulesOf(content),
    application: findApplicationRole(classes),
    ...independenceOf(content),
    classes: classes.map(({ from, to }) => ({
      name: to,
      object: known.findLast(({ name }) => name === from)?.object ?? to,
      calls: {}
    }))
  }
  return [...log.map((one) => (replaces.includes(one.hash) ? { ...one, aborted: true } : one)), upgrade]
}

/**
 * Forecasts the roll-out of a version that has not been injected, as if it had just reached the queried peer.
 * @param preceding the versions that are injected just before it
 */
export async function forecastDeployment(
  source: Source,
  told: Status,
  signed: Signed,
  preceding: readonly Signed[] = []
): Promise<Forecast> {
  const log = [...preceding, signed].reduce(extendLog, told.log)
  return forecast((await withSchedules(source, { ...told, log }, signed.hash, signed)).status, signed.hash)
}

const selectUpgrades = ({ log }: Status, hash: string | null): LoggedUpgrade[] =>
  log.filter((one) => hash === null || one.hash === hash)

const NOT_RECEIVED = 'so the command does not apply there until the connection is back'

/** @param status the status before the document was sent. Afterwards the peer may have left, or may no longer admit the operator. */
export async function findObstacles(
  source: Source,
  command: Content | { what: 'root' },
  status: Status | Refusal
): Promise<Obstacle[]> {
  if (status instanceof Refusal) return [unchecked('whether the command will take effect', status)]
  switch (command.what) {
    case 'accept':
    case 'approve':
    case 'hasten':
    case 'retry':
      return await findAfterDecision(source, command, status)
    case 'resume': {
      const target = status.pauses.find(({ hash }) => hash === command.lifts)?.target ?? null
      const pauses = status.pauses.filter(({ hash }) => hash !== command.lifts)
      return await findOnTheWay(source, { ...status, pauses }, target)
    }
    case 'pause':
      return findUnpaused(command, status)
    case 'roster':
      return findAgainstRoster(command, status)
    case 'exclude':
    case 'leave': {
      const group =
        command.what === 'exclude'
          ? command.group
          : (status.peers.find(({ peer }) => peer === command.peer)?.group ?? undefined)
      const others = status.peers.filter((one) => one.group === group && one.peer !== command.peer)
      const unreachable = findUnreachable(status, others, NOT_RECEIVED)
      const found = command.what === 'exclude' ? findAgainstExclusion(command, status, unreachable) : unreachable
      return [...found, ...findLastingHalts(status, command.peer)]
    }
    case 'revoke': {
      const others = status.peers.filter(({ peer }) => peer !== command.peer)
      return [...findUnreachable(status, others, NOT_RECEIVED), ...findLastingHalts(status, command.peer)]
    }
    // A peer that is unreachable obeys when it returns, and `remove` says so itself.
    case 'remove':
    case 'remove-from':
    case 'restore':
    case 'recover':
    case 'download':
    case 'stop-migration':
      return []
    case 'migrate-again': {
      const found = await findOnTheWay(source, status, command.target)
      return found.filter(({ kind }) => !MIGRATED_AGAIN.has(kind))
    }
    case 'abort':
    case 'retire':
    case 'forget':
    case 'root':
      return findUnreachable(status, status.peers, NOT_RECEIVED)
  }
}

/** The kinds of failures that `accept` either clears or reports by itself. */
const ACCEPTED = new Set<ObstacleKind>([
  'rehearsal-finding',
  'rehearsal-incomplete',
  'comparison-incomplete',
  'blanked'
])
/** The kinds of failures that `migrate-again` clears. */
const MIGRATED_AGAIN = new Set<ObstacleKind>(['migration-failed', 'migration-unknown', 'migration-hand-over'])
/** The kinds of failures that a retry clears. */
const RETRIED = new Set<ObstacleKind>(['rolled-back', ...ACCEPTED, 'killed', 'smoke-test'])

/** Finds what still holds a version back, apart from what the decision itself clears. */
async function findAfterDecision(
  source: Source,
  command: Extract<Content, { target: string }>,
  status: Status
): Promise<Obstacle[]> {
  const finished = findFinished(command, status)
  if (finished !== undefined) return findUnready(finished, status)
  const accepted = findAccepted(command, status)
  if (accepted !== undefined) {
    const found = await findOnTheWay(source, status, accepted.hash)
    return found.filter(({ kind, version }) => !ACCEPTED.has(kind) || version !== accepted.version)
  }
  const { what, target } = command
  if (what === 'retry') {
    const addressed = status.peers.filter(({ peer }) => (command.peer ?? peer) === peer)
    if (command.discardFuture === true) return findUnreachable(status, addressed, NOT_RECEIVED)
    const retried = selectUpgrades(status, target)[0]?.version
    const halts = status.halts.filter(({ version }) => version === retried)
    const dismissed = halts.flatMap((halt) => (isAcceptable(halt) ? halt.peers : (halt.unconfirmed ?? [])))
    const isCleared = ({ kind, version, peers }: Obstacle): boolean => {
      if (version !== retried || peers.some((peer) => (command.peer ?? peer) !== peer)) return false
      return RETRIED.has(kind) || (peers.length > 0 && peers.every((peer) => dismissed.includes(peer)))
    }
    return (await findOnTheWay(source, status, target)).filter((one) => !isCleared(one))
  }
  const order: 'hasten' | 'approve' = what === 'hasten' ? what : 'approve'
  const log = status.log.map((one) => (one.hash === target ? { ...one, ordered: [...one.ordered, order] } : one))
  const found = await findOnTheWay(source, { ...status, log }, target)
  // The remedies in the status date from before this command, so they may recommend it.
  const version = log.find(({ hash }) => hash === target)?.version ?? 0
  const isFollowed = (one: RemedyOption): boolean => order === 'hasten' && isDeepStrictEqual(one, skipTurns(version))
  return found.map((one) => ({ ...one, remedy: one.remedy.filter((choice) => !isFollowed(choice)) }))
}

/** Finds the members for which the `finish` hooks of a version have to wait. */
function findUnready({ servers, version }: LoggedUpgrade, status: Status): Obstacle[] {
  const rule = 'and the hook runs only when all members are ready'
  return servers.flatMap(({ object, finish }) => {
    const members = findMembers(status, object).filter(({ objects }) => objects[object]!.version === version)
    const isDone = members.every((one) => one.finish[object]?.version === version && one.finish[object].step === 'done')
    if (!finish || isDone) return []
    const outages = members.flatMap((peer) => findOutage(status, peer, object) ?? [])
    return [
      ...findUnreachable(status, members, rule),
      ...outages.map((one) => ({ ...one, text: `${one.text}, ${rule}` }))
    ]
  })
}

/** A pause stops neither a peer that does not receive it, nor an upgrade that has already stopped the old version. */
function findUnpaused({ target, of }: Command<'pause'>, status: Status): Obstacle[] {
  const held = listInstallations(status, selectUpgrades(status, target)).filter((one) =>
    isHeldBy({ target, of: of ?? null }, one)
  )
  const begun = held.filter(({ peer, object, upgrade }) => {
    const record = peer.objects[object]
    return (
      !peer.missed &&
      record?.target === upgrade.version &&
      isSwitching(record) &&
      !['warming', 'returning'].includes(record.phase)
    )
  })
  return [
    ...[...Map.groupBy(begun, ({ upgrade }) => upgrade.version)].map(([version, some]): Obstacle => {
      const peers = [...new Set(some.map(({ peer }) => peer.peer))]
      const text = `the upgrade to version ${version} has already begun on ${namesIn(status, peers)}, and continues there`
      const abort = option('abort', 'if the version is faulty', step('stop it permanently', upstart`abort ${version}`))
      const remedy = mayStay(status, version) ? advise('inspect', 'follow it', upstart`status`) : [abort]
      return { kind: 'begun', text, peers, remedy }
    }),
    ...findUnreachable(status, [...new Set(held.map(({ peer }) => peer))], NOT_RECEIVED)
  ]
}

/** The status is from before the exclusion, so its remedies may advise one exclusion more than the group can bear. */
function findAgainstExclusion(
  { group, peer, roster }: Command<'exclude'>,
  status: Status,
  unreachable: Obstacle[]
): Obstacle[] {
  const newest = status.rosters.find((one) => one.group === group)
  if (newest === undefined || roster < newest.number)
    return [...warnOfLostMajority(status, group, newest?.lostMajority), ...unreachable]
  const after = { peers: status.peers, rosters: [{ ...newest, excluded: [...newest.excluded, peer] }] }
  const revised = unreachable.map((one) => ({
    ...one,
    remedy: one.remedy.map((way) => (way.action === 'remove-peer' ? removePeer(after, one.peers[0]!) : way))
  }))
  return [...warnOfLostMajority(status, group, predictLostMajority(status, group, { failed: [peer] })), ...revised]
}

function findAgainstRoster({ group, members }: Command<'roster'>, status: Status): Obstacle[] {
  const listed = status.peers.filter(({ peer }) => members.includes(peer))
  const peers = listed.filter((one) => one.group !== group || isGone(one)).map(({ peer }) => peer)
  const text = `no permits will be granted by ${namesIn(status, peers)}, which the fleet does not count in group ${group}`
  const remedy = [
    option('repair', 'if they belong to the group', step(`start them with --group ${group}`)),
    option('repair', 'if they do not', step('sign a roster without them', upstart`roster --group ${group}`))
  ]
  return [
    ...warnOfLostMajority(status, group, status.rosters.find((one) => one.group === group)?.lostMajority),
    ...(peers.length === 0 ? [] : [{ kind: 'group' as const, text, peers, remedy }]),
    ...findUnreachable(status, listed, NOT_RECEIVED)
  ]
}
