/**
 * Predicts the effect of an operator command from the status of one peer (SPEC C12). The command either changes something, has
 * already taken effect, or cannot have any effect. It is signed and sent only if it changes something, because peers keep
 * statements forever.
 */

import type { z } from 'zod'
import { shortHash } from '../../../src/names.ts'
import { advise, formatRemedy, type Remedy, upstart } from '../../../src/remedy.ts'
import type { DownloadOrder, RecoveryOrder } from '../../../src/statements/recovery-order.ts'
import type { HostRemoval, RunOrder, RunStop, statementBodySchema } from '../../../src/statements/statement.ts'
import { finishTarget } from '../../../src/statements/statement.ts'
import type { RestoreOrder } from '../../../src/upgrade/application/restore.ts'
import { type AcceptanceBody, isAcceptance } from '../../../src/upgrade/peer-rehearsal.ts'
import { isRunHalted } from '../../peer/status/applications/migration-runs.ts'
import { listBlankings } from '../../peer/status/problems/blanking-kinds.ts'
import { peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { findNewestOf, replaceVersion } from '../../peer/status/remedies/version-remedies.ts'
import { isAcceptable, isGone, nameIn, nameOf } from '../../peer/status/report/peer-status.ts'
import { listHalting } from '../../peer/status/report/rehearsal-status.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { endOf, findStoppedRollback } from '../../peer/status/rollout/upgrade-end.ts'
import { findEnd } from '../../peer/status/rollout/version-obstacles.ts'
import type { Answer } from '../command-output.ts'

type Removal = { what: 'remove'; role: 'operator'; object: string }
type RemovalFromHost = { what: 'remove-from'; role: 'operator' } & HostRemoval
type Restore = { what: 'restore'; role: 'targets' } & RestoreOrder
type Recover = { role: 'targets' } & (({ what: 'recover' } & RecoveryOrder) | ({ what: 'download' } & DownloadOrder))
type RunCommand = { role: 'operator' } & (
  | ({ what: 'migrate-again' } & RunOrder)
  | ({ what: 'stop-migration' } & RunStop)
)

/** A command without the fields that all commands share. If `note` is omitted, the value of `--note` is used. */
export type Content =
  | z.input<typeof statementBodySchema>
  | AcceptanceBody
  | Removal
  | RemovalFromHost
  | Restore
  | Recover
  | RunCommand extends infer Body
  ? Body extends unknown
    ? Omit<Body, 'format' | 'fleet' | 'sequence' | 'note'> & { note?: string }
    : never
  : never

/**
 * The reason why a command is not sent, as a clause. `already` means that it has already taken effect, and `none` means that it
 * cannot have any effect. If neither field is set, the command changes something.
 */
export interface CommandEffect {
  already?: string
  none?: string
  remedy?: Remedy
}

export type Command<What extends Content['what']> = Extract<Content, { what: What }>
type UpgradeCommand = Exclude<Extract<Content, { target: string | null }>, { what: 'restore' | 'migrate-again' }>

const ACTS: CommandEffect = {}
/** The exit code of a command that cannot have any effect. */
const NO_EFFECT = 3

export function predictEffect(command: Content, status: Status): CommandEffect {
  switch (command.what) {
    case 'resume':
      return resumeEffect(command, status)
    case 'roster':
      return rosterEffect(command, status)
    case 'exclude':
      return exclusionEffect(command, status)
    case 'leave':
      return departureEffect(command, status)
    case 'revoke':
    case 'restore':
    case 'migrate-again':
    case 'stop-migration':
    case 'download':
      return ACTS
    case 'recover':
      return recoveryEffect(command, status)
    case 'remove-from':
      return hostRemovalEffect(command, status)
    case 'remove':
      return removalEffect(command, status)
    default:
      return upgradeEffect(command, status)
  }
}

/**
 * If the statement is the special `approve` that `upstart finish` sends, returns the upgrade that it finishes. Otherwise
 * returns undefined.
 */
export const findFinished = (command: Content, { log }: Pick<Status, 'log'>): LoggedUpgrade | undefined =>
  command.what === 'approve' ? log.find(({ hash }) => finishTarget(hash) === command.target) : undefined

/** Like `findFinished`, but for what `upstart accept` sends. */
export const findAccepted = (command: Content, { log }: Pick<Status, 'log'>): LoggedUpgrade | undefined =>
  log.find(({ hash }) =>
    command.what === 'accept' ? command.target === hash : command.what === 'approve' && isAcceptance(command, hash)
  )

function effectUnlessEnded(status: Status, { hash }: LoggedUpgrade): CommandEffect {
  const end = findEnd(status, hash)
  return end === undefined ? ACTS : { none: end.text, remedy: end.remedy }
}

/**
 * The only case in which `finish` has no effect is when the version has been replaced. Members that run an aborted version can
 * still finish it.
 */
function finishEffect(upgrade: LoggedUpgrade, status: Status): CommandEffect {
  const { version, ordered } = upgrade
  if (ordered.includes('finish')) return { already: `"upstart finish ${version}" has already been run` }
  const end = endOf(status, upgrade)
  return end?.by === 'replacement' ? { none: `version ${version} has been replaced by version ${end.version}` } : ACTS
}

function upgradeEffect(command: UpgradeCommand, status: Status): CommandEffect {
  const { target, what } = command
  if (target === null) return ACTS
  const finished = findFinished(command, status)
  if (finished !== undefined) return finishEffect(finished, status)
  const { log, fork, peer } = status
  const accepted = findAccepted(command, status)
  const upgrade = accepted ?? log.find(({ hash }) => hash === target)
  // Values stay blank after their version has ended, and these two commands end that problem.
  const isBlanked = upgrade !== undefined && listBlankings(status, upgrade.version).ids.length > 0
  if (isBlanked && (what === 'accept' || what === 'retry')) return ACTS
  if (accepted !== undefined) return effectUnlessEnded(status, accepted)
  // An emergency abort may reach this peer before the upgrade does, so the abort is always sent.
  if (upgrade === undefined)
    return what === 'abort' || fork.some(({ hash }) => hash === target)
      ? ACTS
      : {
          none: `${nameOf({ peer })} does not know upgrade ${shortHash(target)}`,
          remedy: advise('inspect', 'list the upgrades that it knows', upstart`history`)
        }
  const done = findDone(command, upgrade, status)
  if (done !== undefined) return done
  // `retire` and `forget` still apply after the roll-out has ended, because they affect what peers serve and store.
  if (what === 'retire' || what === 'forget') return ACTS
  // A withheld adapter of a version that has ended still blocks the version that replaces it.
  if (command.what === 'retry' && command.discardFuture === true) return ACTS
  const end = endOf(status, upgrade)
  // A version can be aborted even if an earlier aborted version already blocks it, because its own abort stays in effect after
  // the earlier version is replaced.
  if (end !== undefined && !(what === 'abort' && end.by === 'abort')) return effectUnlessEnded(status, upgrade)
  const rollback = what === 'abort' ? findStoppedRollback(status, upgrade) : undefined
  if (rollback !== undefined)
    return {
      none: `version ${upgrade.version} has been undone by version ${rollback.version}, and an abort would stop that rollback`,
      remedy: advise('inspect', 'see which versions still stand', upstart`history`)
    }
  const supersededBy = upgrade.release?.supersededBy
  const advances = what === 'approve' || what === 'hasten'
  if (supersededBy !== undefined && advances) {
    const { version: newest } = findNewestOf(status, upgrade.classes[0]!.object)!
    return {
      none: `version ${upgrade.version} has been superseded by version ${supersededBy}, so no host will install it`,
      remedy: advise(
        'proceed',
        'to release its changes with the newest version, run',
        what === 'approve' ? upstart`approve ${newest}` : upstart`hasten ${newest}`
      )
    }
  }
  return what === 'retry' ? retryEffect(command as Command<'retry'>, upgrade, status) : ACTS
}

/** Says that a command has already taken effect, if it has. */
function findDone(command: UpgradeCommand, upgrade: LoggedUpgrade, status: Status): CommandEffect | undefined {
  const { what } = command
  const { version, ordered } = upgrade
  const isOrdered = ordered.some((one) => one === what)
  if (what === 'approve' && isOrdered) return { already: `version ${version} is already approved` }
  if (what === 'hasten' && isOrdered) return { already: `version ${version} is already hastened` }
  if (what === 'forget' && isOrdered)
    return { already: `peers are already allowed to delete the bundle of version ${version}` }
  const end = endOf(status, upgrade)
  if (what === 'abort' && end?.by === 'abort' && end.version === version)
    return {
      already: `version ${version} is already aborted`,
      remedy: [replaceVersion(status, version, 'to continue')]
    }
  if (what !== 'retire') return undefined
  const covers = (one: LoggedUpgrade) => one.version >= version && (command.callers || one.ordered.includes('retire'))
  return status.log.some((one) => one.retired && covers(one))
    ? { already: `version ${version} is already retired` }
    : undefined
}

/**
 * A retry applies only to failures that have already happened, because each failure records how many retries had been issued
 * when it occurred.
 */
function retryEffect({ peer }: Command<'retry'>, upgrade: LoggedUpgrade, status: Status) {
  const { version, classes } = upgrade
  const names = new Set(classes.map(({ object }) => object))
  const known = status.peers.filter((one) => !isGone(one) && (peer === null || one.peer === peer))
  const hasFailed = known.some(({ objects }) =>
    Object.entries(objects).some(
      ([object, { failed }]) => names.has(object) && failed.some((one) => one.version === version)
    )
  )
  // A host that could not compare its data reports no failure, and waits for a retry all the same.
  if (listHalting({ peers: known }, version).length > 0) return ACTS
  // In a large fleet, the census also counts failures on peers whose records this peer does not have.
  const isCounted =
    peer === null &&
    status.tally.objects.some(
      ({ object, versions }) => names.has(object) && versions.some((one) => one.version === version && one.failed > 0)
    )
  // The other peers remember the fault of a host that is absent, was removed, or was restored from a backup.
  const isRemembered = status.halts.some((one) => {
    if (one.version !== version) return false
    if (one.unconfirmed?.some((reporter) => (peer ?? reporter) === reporter)) return true
    const isRetriable = one.cause === 'rolled-back' || isAcceptable(one)
    return isRetriable && (peer === null || one.peers.includes(peer))
  })
  if (hasFailed || isCounted || isRemembered === true || (peer !== null && known.length === 0)) return ACTS
  // Such a report also keeps a version faulty when it holds no host back.
  const isAbsent = (id: string): boolean => !status.peers.some((one) => one.peer === id && !one.missed && !isGone(one))
  const hasLeft = (id: string): boolean =>
    status.peers.some(
      (one) => one.peer === id && [...names].some((name) => (one.objects[name]?.version ?? 0) > version)
    )
  const reporters = upgrade.fault?.peers.filter((id) => (peer ?? id) === id) ?? []
  if (reporters.some((id) => isAbsent(id) || hasLeft(id))) return ACTS
  if (isRunHalted(status, upgrade)) {
    const remedy = advise('retry', 'run that command again', upstart`migrate-again ${version}`)
    return { none: `version ${version} waits for its "migrateOnce", which a retry does not run`, remedy }
  }
  const where = peer === null ? 'any known peer' : nameOf(known[0]!)
  const text = `version ${version} has not failed on ${where}`
  return { none: `${text}, so there is nothing to retry` }
}

function resumeEffect({ lifts }: Command<'resume'>, { pauses }: Status): CommandEffect {
  if (pauses.some(({ hash }) => hash === lifts)) return ACTS
  return {
    none: `no pause ${shortHash(lifts)} is active: it was lifted, it has expired, or its upgrade has ended`
  }
}

/** A lapsed removal no longer reaches the peers that lack it, so it is signed again. */
function removalEffect({ object }: Command<'remove'>, { directives = [] }: Status): CommandEffect {
  const isDone = directives.some((one) => one.object === object && !one.isLapsed)
  return isDone ? { already: `${object} has already been removed` } : ACTS
}

function recoveryEffect(
  { object, peer, incarnation, version, until }: Command<'recover'>,
  status: Status
): CommandEffect {
  const host = status.peers.find((one) => one.peer === peer)
  const name = nameIn(status, peer)
  const remedy = advise(
    'retry',
    'create a new order with',
    upstart`recover ${object} --host ${peerArgument(status, peer)}`
  )
  if (host === undefined || host.missed) return { none: `${name} cannot be reached`, remedy }
  if (host.incarnation !== incarnation) return { none: `${name} has restarted since the order was made`, remedy }
  if (host.objects[object]?.version !== version) return { none: `${name} no longer runs version ${version}`, remedy }
  return Date.parse(status.at) < 1000 * until ? ACTS : { none: 'the order has expired', remedy }
}

function hostRemovalEffect({ object, peer }: Command<'remove-from'>, status: Status): CommandEffect {
  const version = status.peers.find((one) => one.peer === peer)?.objects[object]?.version ?? 0
  return version > 0 ? ACTS : { already: `${nameIn(status, peer)} does not run ${object}` }
}

function rosterEffect({ group, number, members }: Command<'roster'>, { rosters }: Status): CommandEffect {
  const newest = rosters.find((one) => one.group === group)
  // Even with the same members, a new roster resolves a conflict between rosters and readmits excluded members.
  if (newest === undefined || newest.disputed || newest.excluded.length > 0) return ACTS
  const isSame = members.length === newest.members.length && members.every((one) => newest.members.includes(one))
  if (!isSame || number !== newest.number + 1) return ACTS
  return { already: `roster ${newest.number} of group ${group} already lists these members` }
}

function exclusionEffect({ group, peer, roster }: Command<'exclude'>, { rosters }: Status): CommandEffect {
  const newest = rosters.find((one) => one.group === group)
  if (newest?.excluded?.includes(peer) !== true || roster > newest.number) return ACTS
  return { already: `${nameOf({ peer })} is already excluded from group ${group}, up to roster ${newest.number}` }
}

function departureEffect({ peer }: Command<'leave'>, { peers, peer: asked, leaving }: Status): CommandEffect {
  const known = peers.find((one) => one.peer === peer)
  if (known?.leaving !== true && !(peer === asked && leaving !== null)) return ACTS
  return { already: `${nameOf(known ?? { peer })} has already been told to leave${leaving ? `: it ${leaving}` : ''}` }
}

/** Returns the result to print instead of sending a statement that would change nothing, or undefined if the statement should be sent. */
export function settledAnswer(command: Content, { already, none, remedy }: CommandEffect): Answer | undefined {
  const reason = already ?? none
  if (reason === undefined) return undefined
  const fix = remedy === undefined ? '' : `; ${formatRemedy(remedy)}`
  const json = { what: command.what, statement: command, notes: [`${reason}${fix}`], ...(remedy && { remedy }) }
  const text = `${reason}; nothing was sent${fix}`
  if (already !== undefined) return { json: { ...json, already: true }, text }
  return { json: { ...json, injected: false }, text: `no effect: ${text}`, code: NO_EFFECT }
}
