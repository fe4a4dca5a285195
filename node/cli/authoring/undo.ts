/**
 * Implements `undo` (SPEC C37), which replaces the newest version with the previous code. It uses the rollback that was packed
 * with that version (SPEC U12).
 */

import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { attempt, Refusal, toRefusal, UsageRefusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { advise, formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { formatTime } from '../../../src/schedule/duration.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { readRecord } from '../../authoring/application/packed-release.ts'
import { isRollback, writeRollback } from '../../authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile } from '../../bundles/upgrade-file.ts'
import { removeFile } from '../../files/removed-trees.ts'
import { isRelease } from '../../operator/applications/logged-kind.ts'
import { firstTakenBack } from '../../operator/applications/served-releases.ts'
import { withProblems } from '../../operator/problems/earlier-releases.ts'
import { adviseOnLostRollback } from '../../operator/remedies/lost-code.ts'
import {
  findIrreversible,
  findMembers,
  forbidRollback,
  listRefusingGroups
} from '../../operator/remedies/server-rollback.ts'
import {
  appendRollback,
  findNewestOf,
  isCorrectedByDeploy,
  isStopped,
  needsReplacement,
  replaceVersion,
  stepsToRepeat,
  stepToDeploy
} from '../../operator/remedies/version-remedies.ts'
import type { Obstacle } from '../../operator/rollout/peer-obstacles.ts'
import { isTakingTurns, skipTurns } from '../../operator/rollout/rollback-turns.ts'
import { findOpenAbort, findRemovedName, isRemoved, listAbortsOf } from '../../operator/rollout/upgrade-end.ts'
import { nameOf } from '../../operator/status/peer-status.ts'
import type { LoggedUpgrade, Status } from '../../operator/status/status.ts'
import { unwritable } from '../../os/system-errors.ts'
import { keptUpgradePath } from '../applications/kept-upgrades.ts'
import {
  describeDroppedData,
  describeStayingHosts,
  describeUnrehearsed,
  objectToUnattended,
  offerRestore,
  predictUndo,
  type UndoneRelease,
  type UndoOutlook
} from '../applications/undo/undo-outlook.ts'
import { checkOldCode, describeKeptSchema } from '../applications/undo/undo-schema.ts'
import { checkRestoredCode } from '../applications/undo/undo-target.ts'
import { type Answer, askYesOrNo, printMessage, type Terminal, withNotes } from '../command-output.ts'
import { type Connect, type Connection, type ConnectionOptions, refuseLapsed, withConnection } from '../connection.ts'
import { conflict, readSigners, type SigningOptions } from '../options.ts'
import { type FetchedUpgrade, streamBundle } from '../rollout/inject.ts'
import { findUpgradeObstacles, withObstacles } from '../rollout/obstacles.ts'
import { describeUncheckedReplacement } from '../rollout/server-summary.ts'
import { FleetCode } from './fleet-code.ts'
import { adviseSigning, withNextSteps } from './next-steps.ts'
import { announceTurns, divideKeys, planTurns, signHasten } from './undo-turns.ts'

export interface UndoOptions extends ConnectionOptions, SigningOptions {
  out?: string
  append?: boolean
  /** Set by `deploy`, which cannot ask whether data may be dropped. */
  undoOnFailure?: boolean
  /** It is false for `--no-turns`. */
  turns?: boolean
  restoreData?: boolean
  yes?: boolean
  /** Whether to restore code that has failed on the schema of the shared database, or that is older than the last release that ran. */
  force?: boolean | undefined
}

export type UndoResult = { version: number; hash: string; injected: boolean; obstacles?: Obstacle[] }

const namesOf = ({ classes }: LoggedUpgrade): string => classes.map(({ name }) => name).join(', ')

/** Returns the newest version of the class that has, or once had, this name. */
function findVersionOf(status: Status, name: string): LoggedUpgrade {
  const classes = status.log.flatMap((one) => one.classes)
  const found = classes.findLast((one) => one.name === name)
  if (found !== undefined) return findNewestOf(status, found.object)!
  const known = [...new Set(classes.map((one) => one.name))]
  throw new Refusal('UnknownClass', `the fleet has no service ${name}`, {
    fix: `name one of ${known.join(', ')}${didYouMean(name, known)}`
  })
}

/** Says where the state from before the migration of a version is kept. */
function describeKeptState(status: Status, object: string, version: number): string {
  const kept = findMembers(status, object).flatMap((peer) => {
    const state = peer.previousStates?.findLast((one) => one.object === object && one.version < version)
    return state === undefined ? [] : [{ ...state, host: nameOf(peer) }]
  })
  if (kept.length === 0) return 'no peer keeps the state from before the migration'
  const hosts = `${formatSome(kept.map(({ host }) => host))} ${kept.length === 1 ? 'keeps' : 'keep'}`
  const until = formatTime(1000 * Math.min(...kept.map((one) => one.until)))
  const path = `previous/${object}/version-${kept[0]!.version}-until-*`
  return `${hosts} the state from before the migration in ${path} of the data directory until ${until}`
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
      fix: advise('roll-back', 'to roll back another service, name it', upstart`undo SERVICE`)
    })
  if (version === 1)
    throw new UsageRefusal('NoRollback', 'version 1 cannot be rolled back, because there is no earlier version', {
      fix: [replaceVersion(status, 1, 'if it is faulty')]
    })
  return undone
}

/** Returns the version to roll back. @throws Refusal if that version cannot be rolled back */
export function findVersionToUndo(status: Status, name: string | undefined): LoggedUpgrade {
  const undone = findNewestVersion(status, name)
  checkReversible(status, undone)
  return undone
}

/** @throws Refusal if the previous version is known not to work on the current data */
function checkReversible(status: Status, undone: LoggedUpgrade): void {
  const { version } = undone
  const first = firstTakenBack(undone)
  const forbidden = forbidRollback(status, undone)
  if (forbidden === undefined) return
  const migrated = findIrreversible(status, undone)
  const kept = migrated === undefined ? '' : `; ${describeKeptState(status, migrated, first)}`
  throw new UsageRefusal('NoRollback', `version ${version} cannot be undone: ${forbidden}${kept}`, {
    fix: [
      replaceVersion(status, version, 'to keep the current data'),
      ...(migrated === undefined
        ? []
        : offerRestore(status, { ...undone, version: first }, 'to give up the writes since the migration')),
      option('repair', 'otherwise', step('restore a backup'))
    ]
  })
}

/** Warns about the services that are in trouble and that the rollback does not touch, since the operator may have meant those. */
function warnOfOthers(status: Status, undone: LoggedUpgrade): string[] {
  const troubles = (status.concerns ?? []).filter(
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

/** The status lacks these facts if its peer runs an earlier release, or does not have the bundle. */
async function withRecord(undone: LoggedUpgrade, upgrade: FetchedUpgrade): Promise<UndoneRelease> {
  const {
    corrects,
    supersedes,
    irreversible,
    droppedData,
    data = []
  } = (undone.fromServiceFile && (await readRecord(upgrade))) ?? {}
  return { ...undone, corrects, supersedes, irreversible, droppedData, hasData: data.length > 0 }
}

/** Returns the warnings other than that of `revert` which an operator has to confirm. */
function listRisks(status: Status, undone: LoggedUpgrade, manifest: Manifest, outlook: UndoOutlook): string[] {
  const unchecked = manifest.replaces === undefined ? [] : describeUncheckedReplacement(status, manifest.classes)
  const withRestore = (risk: string | undefined, when: string): string[] => {
    if (risk === undefined) return []
    const restore = offerRestore(status, { ...undone, version: outlook.first }, when)
    return [restore.length === 0 ? risk : `${risk}; ${formatRemedy(restore)}`]
  }
  return [
    ...unchecked,
    ...withRestore(describeDroppedData(outlook), 'if it needs them'),
    ...withRestore(describeUnrehearsed(outlook, undone.version), 'if it needs the old data')
  ]
}

export async function undo(
  connect: Connect,
  name: string | undefined,
  options: UndoOptions,
  terminal: Terminal
): Promise<Answer<UndoResult>> {
  if (options.yes === true) throw conflict('--yes needs --restore-data')
  if (options.append === true && name === undefined) throw conflict('--append needs the name of a service')
  return await withConnection(connect, options, async (connection) => {
    const status = withProblems(await connection.status())
    const undone = findVersionToUndo(status, name)
    await using code = new FleetCode(connect, options, status)
    const upgrade = code.open((await connection.upgrade(undone.hash)).envelope, adviseOnLostRollback(status, undone))
    const trust = await connection.trust()
    trust.openEntry(upgrade.envelope.bytes)
    const recorded = await withRecord(undone, upgrade)
    checkReversible(status, recorded)
    checkOldCode(status, recorded, options.force === true)
    checkRestoredCode(status, recorded, options.force === true)
    const earlier = status.log.filter(({ version }) => version < undone.version)
    const before = await fetchIfKept(
      earlier.slice(-1).find(({ hash }) => undone.replaces.includes(hash)),
      connection
    )
    const open = (one: FetchedUpgrade) => ({ upgrade: one.envelope, bundle: streamBundle(one, terminal) })
    const isNewest = undone === status.log.at(-1)
    const classes = undone.classes
      .filter(({ object }) => findNewestOf(status, object) === undone)
      .map((one) => one.name)
    // An application's repository gets no file, which could be as large as the application.
    const isKeptAside = options.out === undefined && undone.fromServiceFile === true
    const stem = `undo-${undone.version}`
    const path = isKeptAside ? keptUpgradePath(trust.fleet, stem) : (options.out ?? `${stem}.upgrade`)
    if (isKeptAside) await mkdir(dirname(path), { recursive: true, mode: 0o700 }).catch(unwritable(dirname(path)))
    let hasteningKeys: Signer[] = []
    const manifest = await writeRollback({
      ...open(upgrade),
      replaced: before && open(before),
      after: isNewest ? undefined : { ...status.head, classes },
      out: path,
      expiresMs: expiresAt(Date.now()),
      signers: async (rollback) => {
        // Only now is it certain that there is a rollback, on which the advice of the refusal relies.
        if (!isNewest) checkAppended(status, undone, name!, options)
        const turns = planTurns(status, upgrade.envelope, rollback, options.turns !== false)
        if (turns !== undefined) await announceTurns(turns, terminal, { ...options, name })
        if (options.turns !== false) return await readSigners(options)
        const keys = divideKeys(trust, await readSigners(options), turns)
        hasteningKeys = keys.operator
        return keys.release
      },
      check: (entry) => lacksSignatures(trust, entry)
    })
    if (manifest === undefined) {
      const previous =
        before ?? (await fetchIfKept(findNewestOf({ log: earlier }, undone.classes[0]!.object), connection))
      const isRepeated = previous !== undefined && (await isRollback(upgrade.envelope, open(previous)))
      throw isRepeated
        ? refuseRepetition(status, undone, previous.envelope.content.version)
        : refuseWithoutRollback(status, undone, upgrade.envelope.content)
    }
    const outlook = predictUndo(status, recorded, manifest.classes[0]!)
    const objection = options.undoOnFailure === true ? objectToUnattended(status, recorded, outlook) : undefined
    if (objection !== undefined) {
      removeFile(path)
      throw objection
    }
    const risks = listRisks(status, undone, manifest, outlook)
    const prepared = { path, manifest, undone: undone.version, outlook, risks, isUnattended: options.undoOnFailure }
    const answer = await send(connection, trust, prepared, terminal)
    if (isKeptAside && answer.json.injected) removeFile(path)
    const others = name === undefined ? warnOfOthers(status, undone) : []
    const noted = withNotes(answer, [
      ...describeKeptSchema(status, undone.classes[0]!.object, outlook.first - 1),
      ...others,
      ...listRefusingGroups(status, undone),
      ...describeReturningCallers(manifest)
    ])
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
  if (isRelease(status.log, faulty)) fix.push(...offerRestore(status, rollback, 'if the old code needs the old data'))
  return new UsageRefusal('NoRollback', `version ${version} is itself a rollback, so it has no rollback of its own`, {
    fix
  })
}

function refuseWithoutRollback(status: Status, undone: LoggedUpgrade, { classes }: Manifest): Refusal {
  const { version, replaces, aborted, servers = [] } = undone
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

interface PreparedRollback {
  path: string
  manifest: Manifest
  undone: number
  outlook: UndoOutlook
  /** The warnings of servers that it stops without their `beforeStop` hook, and of data that the old code lacks or may not work on. */
  risks: string[]
  isUnattended: boolean | undefined
}

async function send(
  connection: Connection,
  trust: Trust,
  { path, manifest, undone, outlook, risks, isUnattended }: PreparedRollback,
  terminal: Terminal
): Promise<Answer<UndoResult & { answer: string | null }>> {
  await using file = await openUpgradeFile(path)
  const { hash, bytes } = file.envelope
  const { version, classes } = manifest
  const { first, mayRevert } = outlook
  const { kind, repeats } = decodeVersion(classes[0]!)
  const code = kind === 'rollback' ? `of version ${repeats}` : `from before version ${first}`
  const effect = `restores the code ${code} (${classes.map(({ to }) => to).join(', ')})`
  const json = {
    path,
    version,
    hash,
    replaces: manifest.replaces === undefined ? null : undone,
    classes: classes.map(({ from, to }) => ({ from, to })),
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
  const isConfirmed = isUnattended === true && outlook.unrehearsed !== undefined
  if (!isConfirmed && (mayRevert || risks.length > 0)) await confirmLoss(terminal, path)
  const answer = await connection.injectUpgrade(file, (done, of) =>
    terminal.progress?.(`sending version ${version}`, done / of)
  )
  const text = `sent version ${version}, which ${effect}`
  return { json: { ...json, injected: true, answer }, text }
}
