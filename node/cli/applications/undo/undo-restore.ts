/**
 * Implements `undo --restore-data` (SPEC L31), which returns to the old code with the data that the hosts have kept. It signs a
 * rollback for which hosts wait, and directives that name each covered host with its copy.
 */

import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { attempt, Refusal, toRefusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { advise, formatOption, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import type { Signer } from '../../../../src/trust/keys.ts'
import { signDirective, signEntry } from '../../../../src/trust/signed-metadata.ts'
import type { Trust } from '../../../../src/trust/trust.ts'
import { MAX_RESTORED_COPIES } from '../../../../src/upgrade/application/restore.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { writeWhole } from '../../../base/files/whole-file.ts'
import { unwritable } from '../../../base/os/system-errors.ts'
import { openUpgradeFile, readEntry, writeUpgradeFile } from '../../../peer/bundles/upgrade-file.ts'
import { passWithCurrentData } from '../../../peer/status/applications/kept-copies.ts'
import { offerDiscard } from '../../../peer/status/remedies/peer-remedies.ts'
import { nameRelease } from '../../../peer/status/remedies/rollback-choice.ts'
import { findMembers } from '../../../peer/status/remedies/server-rollback.ts'
import { replaceVersion } from '../../../peer/status/remedies/version-remedies.ts'
import type { Status } from '../../../peer/status/report/status.ts'
import { FleetCode } from '../../authoring/fleet-code.ts'
import { withNextSteps } from '../../authoring/next-steps.ts'
import { expiresAt, lacksSignatures, type UndoOptions } from '../../authoring/undo.ts'
import { type Answer, askYesOrNo, printMessage, type Terminal, withNotes } from '../../command-output.ts'
import { type Connect, type Connection, checkDocument, connected } from '../../connection.ts'
import { conflict, readRoot, readSigners } from '../../options.ts'
import { checkRoom } from '../../rollout/directive-room.ts'
import { findUpgradeObstacles, withObstacles } from '../../rollout/obstacles.ts'
import { sequenceAt } from '../../rollout/statement.ts'
import { keptUpgradePath } from '../kept-upgrades.ts'
import {
  type AskHost,
  askingHosts,
  describeOrdered,
  describeSurvey,
  describeUncovered,
  type HostSurvey,
  mayBeOrdered,
  surveyHosts
} from './restore-survey.ts'
import { findRestoringRollback, type RestoringRollback } from './restoring-rollback.ts'
import { describeKeptSchema } from './undo-notes.ts'

const DAY_SECONDS = 86_400

/** One host's part of the work is in exactly one directive. */
interface SignedOrder {
  peers: string[]
  bytes: Uint8Array
}

interface Signed {
  hash: string
  /** The upgrade file. It is undefined if the fleet already has the rollback. */
  path: string | undefined
  orders: SignedOrder[]
  /** Says which signatures are missing. */
  missing: string | undefined
}

export async function restoreData(
  connect: Connect,
  name: string | undefined,
  options: UndoOptions,
  terminal: Terminal
): Promise<Answer> {
  if (options.append === true && name === undefined) throw conflict('--append needs the name of a service')
  const root = await readRoot(options.root)
  const ask = askingHosts(connect, root, options.peer ?? [])
  return await connected(connect, root, options.peer, async (connection) => {
    const status = await connection.status()
    await using code = new FleetCode(connect, options, status)
    const rollback = await findRestoringRollback(connection, code, status, name, options, terminal)
    const survey = await surveyCoverage(ask, status, rollback)
    // The refusal comes before the confirmation, and before only some hosts have been covered.
    checkRoom(status, { what: 'restore', role: 'targets' }, Math.ceil(survey.covered.length / MAX_RESTORED_COPIES))
    for (const line of [...describeSurvey(survey), ...describeOlder(status, rollback)]) printMessage(terminal, line)
    if (options.yes !== true) await confirm(terminal, name, options)
    const signed = await sign(await connection.trust(), rollback, survey, options)
    const json = describeJson(rollback, survey, signed)
    if (signed.missing !== undefined) return await leaveForSigning(signed, json, rollback, status)
    await sendOrders(connection, ask, rollback, signed.orders)
    const answer = signed.path === undefined ? null : await sendRollback(connection, signed.path, terminal)
    if (signed.path !== undefined && options.out === undefined) removeFile(signed.path)
    const { manifest, object, restored } = rollback
    const hosts = formatSome(survey.covered.map((one) => one.name))
    const text = `version ${manifest.version} restores the code of ${nameRelease(status, restored)} for ${object}, with the kept data on ${hosts}`
    const covered = survey.covered.map(({ peer }) => peer)
    const notes = [
      ...describeKeptSchema(status, object, restored),
      `each host keeps the data that it gives up; ${formatOption(offerDiscard(status, covered, object, 'given up'))}`,
      ...(survey.ordered ?? []).map(describeOrdered),
      ...survey.uncovered.map(describeUncovered)
    ]
    const noted = withNotes({ json: { ...json, injected: true, answer }, text }, notes)
    const advised = withNextSteps(noted, advise('wait', 'see its progress', upstart`wait ${manifest.version}`))
    if (signed.path === undefined) return advised
    return withObstacles(advised, await findUpgradeObstacles(connection, { hash: signed.hash, content: manifest }))
  })
}

/** @throws Refusal NoKeptData if no host can be covered */
export async function surveyCoverage(ask: AskHost, status: Status, rollback: RestoringRollback): Promise<HostSurvey> {
  const { hosts, object, restored, plainRollback, source } = rollback
  const { covered, uncovered: others } = await surveyHosts(ask, hosts, object, restored)
  const ordered = others.filter(({ peer }) => 'hash' in source && mayBeOrdered(status, source.hash, peer))
  const uncovered = others.filter((one) => !ordered.includes(one))
  if (covered.length === 0) {
    const reasons = [...ordered.map(describeOrdered), ...uncovered.map(({ name, reason }) => `on ${name}, ${reason}`)]
    const problem =
      hosts.length === 0
        ? `no host runs ${object} on the data of an undone version, so there is nothing to restore`
        : `no ${ordered.length > 0 ? 'further ' : ''}host can return to the data of version ${restored} of ${object}: ${formatSome(reasons)}`
    throw new Refusal('NoKeptData', problem, {
      fix: [...offerOlder(status, rollback), ...adviseWithoutData(status, rollback)]
    })
  }
  const staysOnOldCode = (peer: string): boolean =>
    hosts.some((one) => one.peer === peer && one.objects[object]!.version === plainRollback)
  const settled = uncovered.filter(({ peer }) => staysOnOldCode(peer))
  return { covered, uncovered: uncovered.filter((one) => !settled.includes(one)), settled, ordered }
}

/** The damage may be older than the version that is restored. */
function offerOlder(status: Status, { object, restored }: RestoringRollback): Remedy {
  const states = findMembers(status, object).flatMap(({ previousStates = [] }) => previousStates)
  const older = states.filter((one) => one.object === object && one.version < restored)
  return [...new Set(older.map(({ version }) => version))]
    .sort((a, b) => b - a)
    .map((version) =>
      option(
        'roll-back',
        `for the older data of ${nameRelease(status, version)}`,
        step('run', upstart`undo --to ${version} --restore-data`)
      )
    )
}

function describeOlder(status: Status, rollback: RestoringRollback): string[] {
  const offers = offerOlder(status, rollback).map((one) => `  ${formatOption(one)}`)
  return offers.length === 0
    ? []
    : [`If the data of version ${rollback.restored} is already damaged, older data is kept too:`, ...offers]
}

function adviseWithoutData(status: Status, { hosts, object, manifest, source }: RestoringRollback): Remedy {
  const isSent = 'hash' in source
  const newest = isSent
    ? manifest.version
    : status.log.findLast(({ classes }) => classes[0]!.object === object)!.version
  if (hosts.length === 0)
    return isSent
      ? advise('wait', 'see the progress of the rollback', upstart`wait ${newest}`)
      : advise('roll-back', 'to withdraw the release, run', upstart`undo ${object}`)
  const restoreBackup = option('repair', 'otherwise', step('restore a backup'))
  if (isSent) return [passWithCurrentData(newest), restoreBackup]
  return [replaceVersion(status, newest, 'to keep the current data'), restoreBackup]
}

/** A script cannot be asked, so it has to pass the flag. @throws Refusal NotConfirmed */
async function confirm(
  terminal: Terminal,
  name: string | undefined,
  { append, to, force }: UndoOptions
): Promise<void> {
  if ((await askYesOrNo(terminal, 'Give up these writes?')) === true) return
  const words = [
    ...(name === undefined ? [] : [name]),
    ...(to === undefined ? [] : ['--to', to]),
    ...(append === true ? ['--append'] : []),
    ...(force === true ? ['--force'] : [])
  ]
  throw new Refusal('NotConfirmed', 'nothing was sent, because giving up these writes was not confirmed', {
    fix: advise('roll-back', 'to give them up, run', upstart`undo ${words} --restore-data --yes`)
  })
}

/**
 * The expiry differs from run to run, and so does the hash of the rollback. If a run has sent its directives but not its rollback,
 * those directives therefore never apply to the rollback of a later run, which may have shown other hosts.
 */
export const expiresUniquelyAt = (now: number): number => expiresAt(now) + 1000 * (Math.floor(now / 1000) % DAY_SECONDS)

async function sign(
  trust: Trust,
  rollback: RestoringRollback,
  survey: HostSurvey,
  options: UndoOptions
): Promise<Signed> {
  const signers = await readSigners(options)
  const { manifest, source } = rollback
  const finish = (hash: string, path?: string, missing?: string): Signed => {
    const orders = signOrders(trust, rollback.object, hash, survey, signers)
    return { hash, path, orders, missing: missing ?? findMissing(trust, orders[0]!) }
  }
  if ('hash' in source) return finish(source.hash)
  const entry = signEntry(manifest, expiresUniquelyAt(Date.now()), signers)
  const missing = lacksSignatures(trust, entry)
  const path = options.out ?? keptUpgradePath(trust.fleet, `restore-${manifest.version}`)
  await mkdir(dirname(path), { recursive: true, mode: 0o700 }).catch(unwritable(dirname(path)))
  await writeUpgradeFile(path, entry, source.bundle(), manifest.bundle.length)
  return finish((await readEntry(path)).hash, path, missing)
}

function signOrders(trust: Trust, object: string, target: string, { covered }: HostSurvey, signers: readonly Signer[]) {
  const now = Date.now()
  const groups = Map.groupBy(covered, (_, at) => Math.floor(at / MAX_RESTORED_COPIES))
  return [...groups].map(([at, hosts]): SignedOrder => {
    const copies = Object.fromEntries(hosts.map(({ peer, copy }) => [peer, copy]))
    const common = { format: 1, fleet: trust.fleet, sequence: sequenceAt(now + at), note: '' } as const
    const body = { ...common, what: 'restore', role: 'targets', target, object, copies } as const
    return { peers: Object.keys(copies), bytes: signDirective(body, expiresAt(now), signers) }
  })
}

function findMissing(trust: Trust, { bytes }: SignedOrder): string | undefined {
  const refusal = attempt(() => checkDocument(trust, 'directive', bytes))
  if (!(refusal instanceof Refusal)) return undefined
  if (refusal.code === 'UnderThreshold' || refusal.code === 'Unsigned') return refusal.problem
  throw refusal
}

function describeJson({ manifest }: RestoringRollback, { covered, uncovered }: HostSurvey, { hash, path }: Signed) {
  return {
    path: path ?? null,
    version: manifest.version,
    hash,
    replaces: manifest.replaces === undefined ? null : manifest.version - 1,
    classes: manifest.classes.map(({ from, to }) => ({ from, to })),
    restores: covered,
    waiting: uncovered
  }
}

async function leaveForSigning(
  signed: Signed,
  json: object,
  { manifest }: RestoringRollback,
  { fleet }: Status
): Promise<Answer> {
  const stem = (signed.path ?? keptUpgradePath(fleet, `restore-${manifest.version}`)).replace(/\.upgrade$/, '')
  await mkdir(dirname(stem), { recursive: true, mode: 0o700 }).catch(unwritable(dirname(stem)))
  const files = signed.orders.map((_, at) => `${stem}-hosts-${at + 1}.json`)
  for (const [at, file] of files.entries()) await writeWhole(file, signed.orders[at]!.bytes)
  if (signed.path !== undefined) files.push(signed.path)
  const steps = files.flatMap((file) => [
    step('add the missing signatures', upstart`sign ${file} --key KEYFILE`),
    step('send it', upstart`inject ${file}`)
  ])
  const text = `written: ${files.join(', ')}\nnot sent yet: ${signed.missing}`
  return withNextSteps({ json: { ...json, injected: false, answer: null }, text }, [option('proceed', null, ...steps)])
}

/**
 * The directives have no effect without the rollback, so they go first. Each covered host gets its directive directly, because
 * gossip may be slower than the rollback, and the host would report in between that it needs an operator.
 */
async function sendOrders(
  connection: Connection,
  ask: AskHost,
  { hosts }: RestoringRollback,
  orders: readonly SignedOrder[]
) {
  for (const { peers, bytes } of orders) {
    await connection.injectDirective(bytes)
    const covered = hosts.filter(({ peer }) => peers.includes(peer))
    // A host that has become unreachable gets the directive from the other peers.
    await Promise.all(covered.map((host) => ask(host, (own) => own.injectDirective(bytes)).catch(toRefusal)))
  }
}

async function sendRollback(connection: Connection, path: string, terminal: Terminal): Promise<string> {
  await using file = await openUpgradeFile(path)
  await file.verify()
  const title = `sending version ${file.envelope.content.version}`
  return await connection.injectUpgrade(file, (done, of) => terminal.progress?.(title, done / of))
}
