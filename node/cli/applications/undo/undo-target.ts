/** Finds the release that `undo --to` names, and turns the answer of `chooseRollback` into a rollback or a refusal (SPEC U41). */

import { Refusal, UsageRefusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { advise, option, type Remedy, type RemedyOption, step, system, upstart } from '../../../../src/remedy.ts'
import {
  type ChosenRollback,
  chooseRollback,
  type RollbackChoice,
  type RollbackObjection,
  type RollbackVersion
} from '../../../../src/upgrade/standing/rollback-target.ts'
import { readCommitOf } from '../../../authoring/application/release-contents.ts'
import { START_HOLDER } from '../../../peer/status/remedies/lost-code.ts'
import {
  type BundleFacts,
  listVersionsOf,
  nameRelease,
  offerEarlierRelease,
  offerRepeatedRollback,
  readRollbackEvidence,
  stepToReturn
} from '../../../peer/status/remedies/rollback-choice.ts'
import { findMembers, forbidRollback } from '../../../peer/status/remedies/server-rollback.ts'
import { isStopped, replaceVersion, stepToDeploy } from '../../../peer/status/remedies/version-remedies.ts'
import { standingOf } from '../../../peer/status/report/logged-standing.ts'
import { findLogged } from '../../../peer/status/report/logged-versions.ts'
import { nameOf } from '../../../peer/status/report/peer-status.ts'
import { hasOldCodeFailed, removesNames } from '../../../peer/status/report/rehearsal-status.ts'
import { formatStanding } from '../../../peer/status/report/service-summary.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../../peer/status/report/status.ts'
import { originOf } from '../../../peer/status/report/status-evidence.ts'
import { listAbortsOf } from '../../../peer/status/rollout/upgrade-end.ts'
import { describeKeptState, offerRestore } from './undo-outlook.ts'

export interface UndoRequest {
  /** The version that `--to` names. */
  named?: number | undefined
  force?: boolean | undefined
  /** Whether the hosts return to their earlier data too. */
  restoresData?: boolean
}

const SEE_HISTORY: Remedy = advise('inspect', 'see which releases can be returned to', upstart`history`)
const FURTHER_BACK = 'to go further back'

const objectOf = ({ classes }: LoggedUpgrade): string => classes[0]!.object

/** @param given a commit's hash, or at least four of its first digits */
export function isFromCommit({ description, application }: LoggedUpgrade, given: string): boolean {
  const commit = application === 'release' && given.length >= 4 ? readCommitOf(description) : undefined
  return commit?.hash.startsWith(given.toLowerCase().slice(0, commit.hash.length)) === true
}

/**
 * Returns the version that `--to` names by its number or by its commit.
 * @param object the service that the command is about, or undefined if it may be any
 * @throws Refusal unless exactly one version fits
 */
export function findNamedVersion(status: Status, object: string | undefined, given: string): LoggedUpgrade {
  const own = object === undefined ? status.log : listVersionsOf(status, object)
  const numbered = /^[1-9]\d*$/.test(given) ? findLogged(status, Number(given)) : undefined
  if (numbered !== undefined && own.includes(numbered)) return numbered
  if (numbered !== undefined)
    throw new Refusal('Usage', `version ${given} belongs to ${numbered.classes[0]!.name}, and not to ${object}`, {
      fix: SEE_HISTORY
    })
  if (!/^(\d+|[0-9a-f]{4,64})$/i.test(given))
    throw new Refusal('Usage', `--to ${given}: this is neither the number of a version nor the hash of a commit`, {
      fix: 'pass one that "upstart history" shows. "git rev-parse" prints the hash of a tag or a branch'
    })
  const found = own.filter((one) => isFromCommit(one, given))
  const clean = found.filter(({ description }) => !readCommitOf(description)!.hasUncommitted)
  const [only, ...others] = clean.length > 0 ? clean : found
  if (only === undefined)
    throw new Refusal('Usage', `--to ${given}: ${object ?? 'the fleet'} has no version with this number or commit`, {
      fix: SEE_HISTORY
    })
  if (others.length === 0) return only
  const all = [only, ...others].reverse()
  const versions = formatSome(all.map(({ version }) => String(version)))
  throw new Refusal('Usage', `--to ${given}: versions ${versions} were all deployed from such a commit`, {
    fix: all.map(({ version, classes }) =>
      option('roll-back', `for ${classes[0]!.name}`, stepToReturn(status, version))
    )
  })
}

/** Says which code the hosts serve, such as "version 2 (1a2b3c4 Add a cart) serves on web-1, web-2". */
export function describeServing(status: Status, object: string): string {
  const byCode = Map.groupBy(findMembers(status, object), (host) => originOf(status, host.objects[object]!.version))
  const parts = [...byCode]
    .sort(([a], [b]) => b - a)
    .map(([origin, hosts]) => `${nameRelease(status, origin)} serves on ${formatSome(hosts.map(nameOf).sort())}`)
  return parts.join('; ') || 'no host serves any version'
}

export const offerFurtherBack = (status: Status, object: string, version: number): Remedy =>
  offerEarlierRelease(status, object, version, FURTHER_BACK)

/** A migration tool may refuse a database that has migrations of which it has no file, so those files have to stay. */
function revertInGit(status: Status, newest: LoggedUpgrade, target: number, when: string | null): RemedyOption {
  const commit = readCommitOf(findLogged(status, originOf(status, target))!.description)?.hash
  const revert =
    commit === undefined
      ? step(`put the files of version ${originOf(status, target)} back`)
      : step('revert the later commits', system`git revert --no-commit ${`${commit}..HEAD`}`)
  const keep = step('keep their migrations', system`git checkout ${'HEAD'} -- MIGRATIONS`)
  return option('roll-back', when, revert, keep, stepToDeploy(status, newest, 'commit and deploy'))
}

export function refuseLostCode(status: Status, newest: LoggedUpgrade, target: number): Refusal {
  const problem = `nothing was sent, because no reachable peer has the code of ${nameRelease(status, target)} any more`
  return new Refusal('CodeUnavailable', problem, { fix: [revertInGit(status, newest, target, null), START_HOLDER] })
}

/** The operator has probably run the command twice, or a colleague has run it too. */
function refuseRepetition(status: Status, rollback: LoggedUpgrade): Refusal {
  const { version } = rollback
  const object = objectOf(rollback)
  const isDone = findMembers(status, object).every((host) => host.objects[object]!.version === version)
  const isUnderWay = !isDone && !isStopped(status, rollback)
  const fix: Remedy = [
    ...(isUnderWay ? advise('wait', 'see its progress', upstart`wait ${version}`) : []),
    ...offerRepeatedRollback(status, rollback),
    ...offerFurtherBack(status, object, version),
    option('replace', 'to ship a correction', stepToDeploy(status, rollback)),
    ...offerRestore(status, rollback, 'if the old code needs the old data')
  ]
  const problem = `version ${version} is itself a rollback, so it has no rollback of its own. Now ${describeServing(status, object)}`
  return new UsageRefusal('NoRollback', problem, { fix })
}

function refuseChoice(status: Status, newest: LoggedUpgrade, choice: Exclude<RollbackChoice, ChosenRollback>): Refusal {
  const object = objectOf(newest)
  const refuse = (cause: string, fix: Remedy): Refusal =>
    new UsageRefusal('NoRollback', `nothing was sent, because ${cause}`, { fix })
  const orHistory = (remedy: Remedy): Remedy => (remedy.length > 0 ? remedy : SEE_HISTORY)
  if (choice.outcome === 'repeated') return refuseRepetition(status, newest)
  if (!('target' in choice))
    return refuse(`no earlier release of ${object} has served without a fault`, [
      replaceVersion(status, newest.version, null),
      ...offerEarlierRelease(status, object, newest.version, 'to use a release that is still on trial')
    ])
  const { version } = choice.target
  const release = nameRelease(status, version)
  switch (choice.outcome) {
    case 'is newest':
    case 'is restored':
      return refuse(`${release} is the newest code of ${object}`, orHistory(offerFurtherBack(status, object, version)))
    case 'never served':
      return refuse(
        `no known host has ever served ${release}`,
        orHistory(offerEarlierRelease(status, object, version, null))
      )
    case 'hand-written':
      return refuse(`${release} is from before the service file`, [revertInGit(status, newest, version, null)])
    case 'other API':
      return refuse(`a breaking change of the API lies between ${release} and version ${newest.version}`, [
        option(
          'replace',
          null,
          step('ship the old code with an adapter for the newer clients', upstart`deploy --past FILE`)
        ),
        ...SEE_HISTORY
      ])
    case 'code gone':
      return refuseLostCode(status, newest, version)
  }
}

/** Says why a target is faulty or withdrawn. The standing "withdrawn" takes precedence, but must not hide a known fault. */
function describeUnsound(status: Status, { version, standing }: RollbackVersion): string {
  const upgrade = findLogged(status, version)!
  const release = nameRelease(status, version)
  if (standing === 'faulty') return `${release} is ${formatStanding({ ...upgrade, standing })}`
  if (upgrade.wasAborted === true) return `${release} is withdrawn, and was faulty: it was aborted`
  const isCorrection = (one: LoggedUpgrade): boolean =>
    one.version > version && (one.corrects ?? one.version) <= version
  if (upgrade.corrected === true || listVersionsOf(status, objectOf(upgrade)).some(isCorrection))
    return `${release} is withdrawn, and was faulty: a later release corrects it`
  return `${release} is withdrawn: it has been undone or replaced`
}

/** An operator who names code that is newer than the current code does not want to go further back. */
function offerInsteadOf(status: Status, newest: LoggedUpgrade, target: RollbackVersion): Remedy {
  if (target.origin < originOf(status, newest.version))
    return offerEarlierRelease(status, objectOf(newest), target.version, null)
  return [option('replace', 'to go forward again', stepToDeploy(status, newest, 'deploy a commit that works'))]
}

function refuseUnforced(
  status: Status,
  newest: LoggedUpgrade,
  choice: ChosenRollback,
  { named, restoresData }: UndoRequest
): Refusal {
  const { target, isPacked } = choice
  const [objection] = choice.objections as [RollbackObjection]
  const { name, object } = newest.classes[0]!
  const release = nameRelease(status, target.version)
  const flags = restoresData === true ? ['--restore-data', '--force'] : ['--force']
  const to = restoresData === true ? named : target.origin
  const command = named === undefined ? upstart`undo ${name} ${flags}` : upstart`undo --to ${to!} ${flags}`
  const force = (when: string): RemedyOption => option('force', when, step('roll back', command))
  const isAboutStanding = ({ cause }: RollbackObjection): boolean => cause === 'faulty' || cause === 'withdrawn'
  if (isAboutStanding(objection))
    return new UsageRefusal('NoRollback', `nothing was sent, because ${describeUnsound(status, target)}`, {
      fix: [...offerInsteadOf(status, newest, target), force('to return to it anyway')]
    })
  // One --force overrides all objections, so the operator has to see them all.
  const also = choice.objections.some(isAboutStanding) ? `. Also, ${describeUnsound(status, target)}` : ''
  const after = objection.cause === 'failed in rehearsal' ? findLogged(status, objection.after)! : undefined
  if (after === undefined || after.migrateOnce !== undefined) {
    const where = after === undefined ? '' : ` in the rehearsal of version ${after.version}`
    const isUnproven =
      after !== undefined && removesNames(status, after.version) && !hasOldCodeFailed(status, after.version)
    const fault = isUnproven
      ? `the old code may use names that version ${after.version} has removed from the schema`
      : `the old code has failed on the new schema${where}`
    const problem = `the rollback would restore the code of ${release}, but ${fault}, and the database keeps that schema${also}`
    const correct = replaceVersion(status, newest.version, 'to get code that works on the new schema')
    return new Refusal('OldCodeFails', problem, { fix: [correct, force('if you restore the old schema yourself')] })
  }
  const finding =
    (isPacked ? forbidRollback(status, newest) : undefined) ??
    `the rehearsal of version ${after.version} showed that a rollback fails on the migrated data`
  const first = listVersionsOf(status, object).find(({ version }) => version > target.version)!
  const kept = isPacked ? `; ${describeKeptState(status, object, first.version)}` : ''
  return new UsageRefusal('NoRollback', `version ${newest.version} cannot be undone: ${finding}${kept}${also}`, {
    fix: [
      replaceVersion(status, newest.version, 'to keep the current data'),
      ...offerRestore(status, first, 'if you need the old code', !isPacked),
      force(`if the rollback to ${release}, with any "revert" command, works on that data after all`),
      option('repair', 'otherwise', step('restore a backup'))
    ]
  })
}

/**
 * Returns the rollback to send, or undefined if the newest version is already the rollback that `--to` asks for.
 * @throws Refusal that tells the operator what to do instead
 */
export function decideUndo(
  status: Status,
  object: string,
  request: UndoRequest,
  facts?: BundleFacts
): ChosenRollback | undefined {
  const newest = listVersionsOf(status, object).at(-1)!
  const choice = chooseRollback(readRollbackEvidence(status, object, facts), request.named)
  if (choice.outcome === 'is restored') return undefined
  if (choice.outcome !== 'chosen') throw refuseChoice(status, newest, choice)
  // The finding of a rehearsal concerns the data that a restore gives up. A shared database stays as it is.
  const isAboutGivenUpData = (one: RollbackObjection): boolean =>
    one.cause === 'failed in rehearsal' && findLogged(status, one.after)!.migrateOnce === undefined
  const objections = choice.objections.filter((one) => request.restoresData !== true || !isAboutGivenUpData(one))
  if (objections.length > 0 && request.force !== true)
    throw refuseUnforced(status, newest, { ...choice, objections }, request)
  return choice
}

/**
 * A rollback cannot replace a release that another service's version follows. A host that has no direct way to it would first install
 * that release, unless it is aborted.
 * @param isIndirect whether the rollback has an adapter or restores data, so that only the undone release leads to it
 * @throws Refusal if that could happen
 */
export function checkAppendable(status: Status, object: string, { target }: ChosenRollback, isIndirect: boolean): void {
  const newest = listVersionsOf(status, object).at(-1)!
  if (listAbortsOf(status, newest).length > 0) return
  const hasWay = (host: PeerStatus): boolean => {
    const { version } = host.objects[object]!
    if (version === newest.version) return true
    if (isIndirect) return false
    // A host that is further behind installs the target first.
    return version >= target.origin || standingOf(status, target.origin) !== 'withdrawn'
  }
  const behind = findMembers(status, object).filter((host) => !hasWay(host))
  if (behind.length === 0) return
  const problem = `version ${newest.version} has not been rolled out completely, and ${formatSome(behind.map(nameOf).sort())} would have to install it to get to the rollback`
  const abort = step(`stop version ${newest.version}`, upstart`abort ${newest.version}`)
  throw new Refusal('Usage', problem, { fix: [option('roll-back', null, abort, stepToReturn(status, target.version))] })
}
