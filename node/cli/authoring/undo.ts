/**
 * Implements `undo` (SPEC C37), which replaces the newest version with earlier code. A class or a server gets the rollback that was
 * packed with that version (SPEC U12). An application can return to any release that the peers have kept (SPEC U41).
 */

import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { attempt, Refusal, toRefusal, UsageRefusal } from '../../../src/errors.ts'
import { advise, formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { isRollback, readPackedRollback, signRollback } from '../../authoring/pack/rollback/rollback-file.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import type { RemoteUpgrade } from '../../peer/bundles/remote-upgrade.ts'
import type { FoundRollback } from '../../peer/bundles/rollback-code.ts'
import { openUpgradeFile } from '../../peer/bundles/upgrade-file.ts'
import { readKind } from '../../peer/status/applications/logged-kind.ts'
import { adviseOnLostRollback } from '../../peer/status/remedies/lost-code.ts'
import { findRemovedCallee } from '../../peer/status/remedies/removed-callees.ts'
import { nameRelease } from '../../peer/status/remedies/rollback-choice.ts'
import { forbidRollback, listRefusingGroups } from '../../peer/status/remedies/server-rollback.ts'
import {
  appendRollback,
  findNewestOf,
  isCorrectedByDeploy,
  isStopped,
  needsReplacement,
  replaceVersion,
  stepsToRepeat,
  stepToDeploy
} from '../../peer/status/remedies/version-remedies.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import type { Obstacle } from '../../peer/status/rollout/peer-obstacles.ts'
import { isTakingTurns, skipTurns } from '../../peer/status/rollout/rollback-turns.ts'
import { findOpenAbort, findRemovedName, isRemoved, listAbortsOf } from '../../peer/status/rollout/upgrade-end.ts'
import { keptUpgradePath } from '../applications/kept-upgrades.ts'
import { type PreparedReturn, prepareRollback, type UndoSession } from '../applications/undo/prepared-rollback.ts'
import { describeChoice } from '../applications/undo/undo-notes.ts'
import {
  describeStayingHosts,
  listDataRisks,
  listSchemaChanges,
  objectToUnattended,
  predictUndo,
  type UndoOutlook
} from '../applications/undo/undo-outlook.ts'
import { checkAppendable, describeServing, findNamedVersion, isFromCommit } from '../applications/undo/undo-target.ts'
import { type Answer, askYesOrNo, printMessage, type Terminal, withNotes } from '../command-output.ts'
import { type Connect, type Connection, type ConnectionOptions, refuseLapsed, withConnection } from '../connection.ts'
import { conflict, readSigners, type SigningOptions } from '../options.ts'
import { type FetchedUpgrade, streamBundle } from '../rollout/inject.ts'
import { findUpgradeObstacles, withObstacles } from '../rollout/obstacles.ts'
import { describeUncheckedReplacement } from '../rollout/server-summary.ts'
import { FleetCode } from './fleet-code.ts'
import { adviseSigning, withNextSteps } from './next-steps.ts'
import { announceTurns, divideKeys, planTurns, signHasten, type TurnsPlan } from './undo-turns.ts'

export interface UndoOptions extends ConnectionOptions, SigningOptions {
  out?: string
  append?: boolean
  /** Set by `deploy`, which cannot ask whether data may be dropped. */
  undoOnFailure?: boolean
  /** It is false for `--no-turns`. */
  turns?: boolean
  restoreData?: boolean
  yes?: boolean
  /** The number or the commit of the release to return to. */
  to?: string | undefined
  /** Set by `deploy` to the version that has failed. */
  failed?: number
  /** Whether to restore code that is faulty or withdrawn, or that has failed on the current data or schema. */
  force?: boolean | undefined
}

export type UndoResult = { version: number; hash: string; injected: boolean; obstacles?: Obstacle[] }

const namesOf = ({ classes }: LoggedUpgrade): string => classes.map(({ name }) => name).join(', ')

/** Returns the newest version of the class that has, or once had, this name. */
function findVersionOf(status: Status, name: string): LoggedUpgrade {
  const classes = status.log.flatMap((one) => one.classes)
  const found = classes.findLast((one) => one.name === name)
  if (found !== undefined) return findNewestOf(status, found.object)!
  if (findLogged(status, Number(name))?.application !== undefined || status.log.some((one) => isFromCommit(one, name)))
    throw new Refusal('UnknownClass', `the fleet has no service ${name}`, {
      fix: advise('roll-back', 'to return to that release, run', upstart`undo --to ${name}`)
    })
  const known = [...new Set(classes.map((one) => one.name))]
  throw new Refusal('UnknownClass', `the fleet has no service ${name}`, {
    fix: `name one of ${known.join(', ')}${didYouMean(name, known)}`
  })
}

/**
 * Returns the newest version of the class or of the fleet.
 * @throws Refusal if there is no earlier version, or if the upgrade log has forked
 */
export function findNewestVersion(status: Status, name: string | undefined): LoggedUpgrade {
  const [fork] = status.fork
  if (fork !== undefined)
    throw new Refusal(
      'Fork',
      `two conflicting upgrades claim version ${fork.version}, so no peer starts either of them`,
      { fix: [replaceVersion(status, fork.version, null)] }
    )
  if (status.log.length === 0)
    throw new UsageRefusal('NoRollback', 'the fleet has no upgrade yet, so there is nothing to undo')
  const undone = name === undefined ? status.log.at(-1)! : findVersionOf(status, name)
  const { version } = undone
  if (isRemoved(undone) || findRemovedName(status, name === undefined ? [] : [name]))
    throw new Refusal('UnknownClass', `${name ?? namesOf(undone)} has been removed, so there is nothing to roll back`, {
      fix: advise('inspect', 'see which services the fleet has', upstart`status`)
    })
  if (version === 1)
    throw new UsageRefusal('NoRollback', 'version 1 cannot be rolled back, because there is no earlier version', {
      fix: [replaceVersion(status, 1, 'if it is faulty')]
    })
  return undone
}

/** @throws Refusal if the previous version is known not to work on the current data */
function checkReversible(status: Status, undone: LoggedUpgrade): void {
  const forbidden = forbidRollback(status, undone)
  if (forbidden === undefined) return
  throw new UsageRefusal('NoRollback', `version ${undone.version} cannot be undone: ${forbidden}`, {
    fix: [
      replaceVersion(status, undone.version, 'to keep the current data'),
      option('repair', 'otherwise', step('restore a backup'))
    ]
  })
}

/** @throws Refusal if the restored code would call a service that no longer exists */
export function checkCallees(status: Status, undone: LoggedUpgrade, { classes }: Manifest): void {
  const kept = classes.filter(({ to }) => findRemovedName(status, [to]) === undefined)
  const callers = kept.map(({ to, interface: { calls } }) => ({ name: to, calls }))
  const cause = findRemovedCallee(status, callers)
  if (cause === undefined) return
  const force = step('roll back', upstart`undo ${undone.classes[0]!.name} --force`)
  throw new UsageRefusal('NoRollback', `version ${undone.version} cannot be undone: the earlier code of ${cause}`, {
    fix: [replaceVersion(status, undone.version, 'if it is faulty'), option('force', 'if those calls may fail', force)]
  })
}

function refuseNamedTarget(status: Status, undone: LoggedUpgrade): Refusal {
  const { name } = undone.classes[0]!
  const problem = `--to works only for an application, because ${namesOf(undone)} takes its versions in order`
  const isUndoable = undone.rollback !== false && forbidRollback(status, undone) === undefined
  const back = option('roll-back', 'to go back by one version', step('roll back', upstart`undo ${name}`))
  const generate = step('generate the next version', upstart`init --running --service ${name}`)
  const ship = stepToDeploy(
    status,
    undone,
    'give it the older code and a migration of the current state, and deploy it'
  )
  return new UsageRefusal('NoRollback', problem, {
    fix: [...(isUndoable ? [back] : []), option('replace', 'to go further back', generate, ship)]
  })
}

/** Returns the newest version of the service that the command is about, and the version that `--to` names. */
export function findUndone(status: Status, name: string | undefined, to: string | undefined) {
  if (to === undefined || status.fork.length > 0) return { undone: findNewestVersion(status, name), named: undefined }
  const meant = name === undefined ? status.log : [findVersionOf(status, name)]
  // No other value of --to would help, so its value is not checked.
  if (meant.every(({ application }) => application === undefined)) {
    const numbered = meant.find(({ version }) => String(version) === to)
    throw refuseNamedTarget(status, findNewestVersion(status, name ?? numbered?.classes[0]?.name))
  }
  const object = name && meant[0]!.classes.find((one) => one.name === name)?.object
  const named = findNamedVersion(status, object, to)
  const undone = findNewestVersion(status, name ?? named.classes[0]!.name)
  if (undone.application === undefined) throw refuseNamedTarget(status, undone)
  return { undone, named: named.version }
}

/** Warns about the services that are in trouble and that the rollback does not touch, since the operator may have meant those. */
function warnOfOthers(status: Status, undone: LoggedUpgrade): string[] {
  const troubles = status.concerns.filter(
    ({ kind, object }) =>
      ['version', 'failed', 'halt'].includes(kind) &&
      object !== null &&
      undone.classes.every((one) => one.object !== object)
  )
  return [...Map.groupBy(troubles, ({ object }) => object!)].map(([object, [first]]) => {
    const advice = formatRemedy(
      advise('roll-back', 'to see how to roll that service back, run', upstart`undo ${object}`)
    )
    return `this rolls back only ${namesOf(undone)}, but ${first!.text}; ${advice}`
  })
}

/** Refuses a rollback that is not the newest version's, unless it is asked for and cannot spread the faulty version. */
export function checkAppended(status: Status, undone: LoggedUpgrade, name: string, { append }: UndoOptions): void {
  const newest = status.log.at(-1)!
  const fix = [appendRollback(status, undone, name, null)]
  if (append !== true)
    throw new Refusal(
      'Usage',
      `the newest version, ${newest.version}, belongs to ${namesOf(newest)}, and replacing version ${undone.version} of ${name} would abort it`,
      { fix }
    )
  // The hosts of an application may have a way around the undone release, which `checkAppendable` knows.
  if (undone.application !== undefined) return
  const isAborted = listAbortsOf(status, undone).length > 0
  if (!isAborted && needsReplacement(status, undone))
    throw new Refusal(
      'Usage',
      `version ${undone.version} has not been rolled out completely, and an ordinary version cannot get past it`,
      { fix }
    )
}

const DAY_MS = 24 * 3_600_000

/**
 * The expiry is rounded up to a whole day, so that two operators who undo the same version produce identical upgrades. Two
 * different upgrades would fork the upgrade log, and no peer would start either upgrade.
 */
export const expiresAt = (now: number): number => (Math.ceil(now / DAY_MS) + 30) * DAY_MS

/** Returns a message if signatures are missing. That is not an error, because others can add their signatures to the file. */
export function lacksSignatures(trust: Trust, entry: Uint8Array): string | undefined {
  const opened = attempt(() => {
    trust.openEntry(entry)
    refuseLapsed(trust, 'entry', entry)
  })
  if (!(opened instanceof Refusal)) return undefined
  if (opened.code === 'UnderThreshold' || opened.code === 'Unsigned') return opened.problem
  throw opened
}

/** A rollback that has yet to be signed, with what the operator has to know about it. */
interface PlannedUndo extends FoundRollback {
  outlook: UndoOutlook
  /** Completes the sentence "version 4 …". */
  effect: string
  /** The warnings other than that of `revert` which an operator has to confirm. */
  risks: string[]
  notes: string[]
  /** For an application, the release whose code it restores. */
  target?: number
}

async function planClassUndo(
  { connection, terminal }: UndoSession,
  status: Status,
  undone: LoggedUpgrade,
  upgrade: FetchedUpgrade
): Promise<PlannedUndo> {
  const earlier = status.log.filter(({ version }) => version < undone.version)
  const before = await fetchIfKept(
    earlier.slice(-1).find(({ hash }) => undone.replaces.includes(hash)),
    connection
  )
  const open = (one: FetchedUpgrade) => ({ upgrade: one.envelope, bundle: streamBundle(one, terminal) })
  const classes = undone.classes.filter(({ object }) => findNewestOf(status, object) === undone).map((one) => one.name)
  const after = undone === status.log.at(-1) ? undefined : { ...status.head, classes }
  const found = await readPackedRollback({ ...open(upgrade), replaced: before && open(before), after })
  if (found === undefined) {
    const previous =
      before ?? (await fetchIfKept(findNewestOf({ log: earlier }, undone.classes[0]!.object), connection))
    const isRepeated = previous !== undefined && (await isRollback(upgrade.envelope, open(previous)))
    throw isRepeated
      ? refuseRepetition(status, undone, previous.envelope.content.version)
      : refuseWithoutRollback(status, undone, upgrade.envelope.content)
  }
  const { manifest } = found
  const outlook = predictUndo(status, undone, manifest.classes[0]!)
  const effect = `restores the code from before version ${outlook.first} (${manifest.classes.map(({ to }) => to).join(', ')})`
  const risks = manifest.replaces === undefined ? [] : describeUncheckedReplacement(status, manifest.classes)
  const notes = [...listRefusingGroups(status, undone), ...describeReturningCallers(manifest)]
  return { ...found, outlook, effect, risks, notes }
}

function planApplicationUndo({ status, undone, choice, ...found }: PreparedReturn): PlannedUndo {
  const rollback = found.manifest.classes[0]!
  const { target } = choice
  const outlook = predictUndo(status, undone, rollback, choice)
  const unchecked = found.manifest.replaces === undefined ? [] : describeUncheckedReplacement(status, [rollback])
  return {
    ...found,
    outlook,
    effect: `restores the code of ${nameRelease(status, target.version)} for ${rollback.to}`,
    risks: [...unchecked, ...listDataRisks(status, undone, outlook)],
    notes: [
      ...describeChoice(status, undone, choice),
      ...listSchemaChanges(status, undone, outlook, 'data'),
      ...describeReturningCallers(found.manifest)
    ],
    target: target.origin
  }
}

/** Returns undefined if the newest version is already the rollback that `--to` asks for. */
async function planUndo(
  session: UndoSession,
  status: Status,
  { undone, named }: ReturnType<typeof findUndone>,
  upgrade: Required<RemoteUpgrade>,
  options: UndoOptions & { name: string | undefined }
): Promise<PlannedUndo | undefined> {
  const { name = undone.classes[0]!.name } = options
  const { object } = undone.classes[0]!
  const isAppended = undone !== status.log.at(-1)
  if (undone.application === undefined) {
    const planned = await planClassUndo(session, status, undone, upgrade)
    // Only now is it certain that there is a rollback, on which the advice of the refusal relies.
    if (isAppended) checkAppended(status, undone, name, options)
    return planned
  }
  const prepared = await prepareRollback(session, status, upgrade, { named, force: options.force })
  if (prepared === undefined) return undefined
  if (isAppended && named === undefined) checkAppended(status, undone, name, options)
  if (isAppended) checkAppendable(status, object, prepared.choice, prepared.manifest.classes[0]!.past !== 'subtype')
  return planApplicationUndo(prepared)
}

/** Signs the rollback, and writes its file. Returns the operator keys with which `--no-turns` ends its turns. */
async function sign(
  { trust, terminal }: UndoSession,
  planned: PlannedUndo,
  turns: TurnsPlan | undefined,
  path: string,
  options: UndoOptions & { name: string | undefined }
): Promise<Signer[]> {
  if (turns !== undefined) await announceTurns(turns, terminal, options)
  const signers = await readSigners(options)
  const keys = options.turns === false ? divideKeys(trust, signers, turns) : { release: signers, operator: [] }
  await signRollback(planned, {
    out: path,
    expiresMs: expiresAt(Date.now()),
    signers: async () => keys.release,
    check: (entry) => lacksSignatures(trust, entry)
  })
  return keys.operator
}

/** Repeating a command that has already taken effect is safe. */
function answerUnchanged(status: Status, { version, hash, classes }: LoggedUpgrade): Answer<UndoResult> {
  const text = `nothing was sent, because version ${version} already restores the code of ${nameRelease(status, version)}`
  const noted = withNotes({ json: { version, hash, injected: true, unchanged: true }, text }, [
    describeServing(status, classes[0]!.object)
  ])
  return withNextSteps(noted, advise('wait', 'see its progress', upstart`wait ${version}`)) as Answer<UndoResult>
}

/** @throws Refusal if a later version of the service has been deployed, which `--undo-on-failure` must not take back */
function checkStillNewest(undone: LoggedUpgrade, { failed }: UndoOptions): void {
  if (failed === undefined || undone.version === failed) return
  throw new Refusal('StaleParent', `the fleet already has version ${undone.version}`, { fix: [] })
}

export async function undo(
  connect: Connect,
  name: string | undefined,
  options: UndoOptions,
  terminal: Terminal
): Promise<Answer<UndoResult>> {
  if (options.yes === true) throw conflict('--yes needs --restore-data')
  if (options.append === true && (name ?? options.to) === undefined)
    throw conflict('--append needs the name of a service')
  return await withConnection(connect, options, async (connection) => {
    const status = await connection.status()
    const found = findUndone(status, name, options.to)
    const { undone } = found
    checkStillNewest(undone, options)
    if (undone.application === undefined) checkReversible(status, undone)
    await using code = new FleetCode(connect, options, status)
    const upgrade = code.open((await connection.upgrade(undone.hash)).envelope, adviseOnLostRollback(status, undone))
    const trust = await connection.trust()
    trust.openEntry(upgrade.envelope.bytes)
    const session = { connection, trust, code, terminal }
    const planned = await planUndo(session, status, found, upgrade, { ...options, name })
    if (planned === undefined) return answerUnchanged(status, undone)
    const { manifest, outlook } = planned
    if (options.force !== true) checkCallees(status, undone, manifest)
    const isUnattended = options.undoOnFailure === true
    const objection = isUnattended ? objectToUnattended(status, undone, outlook) : undefined
    if (objection !== undefined) throw objection

    // An application's repository gets no file, which could be as large as the application.
    const isKeptAside = options.out === undefined && readKind(undone) !== undefined
    const stem = `undo-${undone.version}`
    const path = isKeptAside ? keptUpgradePath(trust.fleet, stem) : (options.out ?? `${stem}.upgrade`)
    if (isKeptAside) await mkdir(dirname(path), { recursive: true, mode: 0o700 }).catch(unwritable(dirname(path)))
    const turns = planTurns(status, upgrade.envelope, manifest, options.turns !== false)
    const hasteningKeys = await sign(session, planned, turns, path, { ...options, name })
    const answer = await send(session, planned, { path, undone: undone.version, isUnattended })
    if (isKeptAside && answer.json.injected) removeFile(path)

    const others = (name ?? options.to) === undefined ? warnOfOthers(status, undone) : []
    const noted = withNotes(answer, [...planned.notes, ...others])
    const skipsTurns = hasteningKeys.length > 0
    if (!answer.json.injected) return skipsTurns ? withNotes(noted, [describeLaterHasten(manifest)]) : noted
    if (skipsTurns) await connection.injectStatement(signHasten(trust, answer.json.hash, hasteningKeys))
    return await adviseAfterSending(connection, status, { undone, manifest, sent: answer.json }, noted)
  })
}

const describeLaterHasten = ({ version }: Manifest): string =>
  `--no-turns does not apply to the file; ${formatRemedy([skipTurns(version)])}`

async function adviseAfterSending(
  connection: Connection,
  status: Status,
  { undone, manifest, sent }: { undone: LoggedUpgrade; manifest: Manifest; sent: UndoResult },
  noted: Answer
): Promise<Answer<UndoResult>> {
  const obstacles = await findUpgradeObstacles(connection, { hash: sent.hash, content: manifest })
  // Waiting is pointless while an abort stops the rollback, and the obstacle says what to do instead.
  const aborted = findOpenAbort(status, { classes: undone.classes, application: undone.application && 'rollback' })
  const isAborted = aborted !== undefined && manifest.replaces?.includes(aborted.hash) !== true
  const next = isAborted ? [] : advise('wait', 'see its progress', upstart`wait ${manifest.version}`)
  const advised = withObstacles(withNextSteps(noted, next), obstacles)
  return { ...advised, json: { ...sent, ...advised.json } }
}

/**
 * Warns when a rollback turns a server back into a program. A server has no adapters, so calls to versions that are older than
 * the server cannot reach the restored program.
 */
function describeReturningCallers({ version, classes }: Manifest): string[] {
  return classes
    .filter((one) => decodeVersion(one).downgradeTo !== undefined && decodeVersion(one).server === undefined)
    .map(
      ({ to }) =>
        `${to} serves calls only at version ${version}; its callers and --proxy listeners must use ${to}@${version}`
    )
}

/** Fetches an earlier version, provided that its bundle is still available. */
async function fetchIfKept(
  before: LoggedUpgrade | undefined,
  connection: Connection
): Promise<FetchedUpgrade | undefined> {
  if (before === undefined) return undefined
  const found = await connection.upgrade(before.hash).catch(toRefusal)
  // Fetching one piece tests whether peers have deleted the bundle.
  if (found instanceof Refusal || (await found.piece(0).catch(toRefusal)) instanceof Refusal) return undefined
  return found
}

/** Builds the refusal for a version that is itself the result of `undo`. The user has probably run the command twice. */
function refuseRepetition(status: Status, rollback: LoggedUpgrade, faulty: number): Refusal {
  const { version } = rollback
  const fix: Remedy = isStopped(status, rollback)
    ? [replaceVersion(status, version, 'since it cannot reach all peers')]
    : [
        ...advise('wait', 'see its progress', upstart`wait ${version}`),
        ...(isTakingTurns(rollback) ? [skipTurns(version)] : []),
        option(
          'replace',
          `to ship a corrected version ${faulty}`,
          ...(isCorrectedByDeploy(status, rollback)
            ? [stepToDeploy(status, rollback)]
            : stepsToRepeat(faulty, stepToDeploy(status, rollback)))
        )
      ]
  return new UsageRefusal('NoRollback', `version ${version} is itself a rollback, so it has no rollback of its own`, {
    fix
  })
}

function refuseWithoutRollback(status: Status, undone: LoggedUpgrade, { classes }: Manifest): Refusal {
  const { version, replaces, aborted, servers } = undone
  const problem = `version ${version} (${namesOf(undone)}) was packed without a rollback`
  const hasOwnCode = classes.every((one) => one.from !== null && decodeVersion(one).repeats === undefined)
  const isLast = undone === status.log.at(-1) && listAbortsOf(status, undone).every((one) => one === undone)
  if (!isLast || !hasOwnCode || replaces.length > 0 || servers.length > 0)
    return new UsageRefusal('NoRollback', problem, { fix: [replaceVersion(status, version, 'if it is faulty')] })
  const steps = [
    ...(aborted ? [] : [step(`stop version ${version}`, upstart`abort ${version}`)]),
    step('generate a rollback', upstart`init --running --undo`),
    stepToDeploy(status, undone, 'complete it and deploy it')
  ]
  return new UsageRefusal('NoRollback', `${problem}, so its state cannot be converted back to the previous version`, {
    fix: [option('roll-back', null, ...steps)]
  })
}

/** Only each peer knows whether `migrate` has changed its data, so the warning states the condition. */
const describeRevert = (name: string, first: number, undone: number): string =>
  `warning: this rollback runs the "revert" command of ${name} on each host where version ${first}${first < undone ? ' or a later one' : ''} has migrated the data. Whatever was written to new tables and columns since then is dropped`

/** A script cannot be asked, and has asked for the rollback. @throws Refusal if the operator does not agree */
async function confirmLoss(terminal: Terminal, path: string): Promise<void> {
  if ((await askYesOrNo(terminal, 'Roll back anyway?')) !== false) return
  throw new UsageRefusal('NotConfirmed', 'the rollback was not sent', {
    fix: advise('roll-back', 'to send it later, run', upstart`inject ${path}`)
  })
}

async function send(
  { connection, trust, terminal }: UndoSession,
  { manifest, outlook, risks, effect, target }: PlannedUndo,
  { path, undone, isUnattended }: { path: string; undone: number; isUnattended: boolean }
): Promise<Answer<UndoResult & { answer: string | null }>> {
  await using file = await openUpgradeFile(path)
  const { hash, bytes } = file.envelope
  const { version, classes } = manifest
  const { first, mayRevert } = outlook
  const json = {
    path,
    version,
    hash,
    replaces: manifest.replaces === undefined ? null : undone,
    classes: classes.map(({ from, to }) => ({ from, to })),
    ...(target !== undefined && { target }),
    ...(outlook.hosts.stays && { staying: outlook.hosts.stays.map(({ peer }) => peer) }),
    ...(outlook.unrehearsed && { unrehearsed: outlook.unrehearsed.peers.map(({ peer }) => peer) })
  }
  const missing = lacksSignatures(trust, bytes)
  if (mayRevert) printMessage(terminal, describeRevert(classes[0]!.to, first, undone))
  for (const warning of [...describeStayingHosts(outlook, undone), ...risks])
    printMessage(terminal, `warning: ${warning}`)
  if (missing !== undefined) {
    const remedy = adviseSigning(path, step('send it', upstart`inject ${path}`))
    const text = `${path}: version ${version} ${effect}\nnot sent yet: ${missing}`
    return withNextSteps({ json: { ...json, injected: false, answer: null }, text }, remedy)
  }
  // `--undo-on-failure` has asked for any rollback of an application that drops no data, and must not wait for somebody to agree.
  const isConfirmed = isUnattended && target !== undefined
  if (!isConfirmed && (mayRevert || risks.length > 0)) await confirmLoss(terminal, path)
  const answer = await connection.injectUpgrade(file, (done, of) =>
    terminal.progress?.(`sending version ${version}`, done / of)
  )
  const text = `sent version ${version}, which ${effect}`
  return { json: { ...json, injected: true, answer }, text }
}
