/** Prepares what `undo` sends for an application: the rollback that was packed with the newest release, or one that it builds (SPEC U41, U42). */

import { type Refusal, UsageRefusal } from '../../../../src/errors.ts'
import { option } from '../../../../src/remedy.ts'
import type { Trust } from '../../../../src/trust/trust.ts'
import { listApis } from '../../../../src/upgrade/application/api-versions.ts'
import { type ChosenRollback, chooseRollback } from '../../../../src/upgrade/standing/rollback-target.ts'
import { buildRollback, readNewestApplication } from '../../../authoring/application/built-rollback.ts'
import { type ReleaseRecord, readRecord } from '../../../authoring/application/packed-release.ts'
import { isLost, ReleaseHistory, type ServiceVersion } from '../../../authoring/application/release-history.ts'
import { openRemoteBundle } from '../../../authoring/application/remote-bundle.ts'
import { listRemovedData } from '../../../authoring/application/removed-entries.ts'
import { readPackedRollback } from '../../../authoring/pack/rollback/rollback-file.ts'
import type { RemoteUpgrade } from '../../../peer/bundles/remote-upgrade.ts'
import { ROLLBACK_MANIFEST } from '../../../peer/bundles/rollback.ts'
import type { FoundRollback } from '../../../peer/bundles/rollback-code.ts'
import { findRestoredBy } from '../../../peer/status/applications/served-releases.ts'
import {
  type BundleFacts,
  nameRelease,
  readRollbackEvidence,
  stepToReturn
} from '../../../peer/status/remedies/rollback-choice.ts'
import { replaceVersion } from '../../../peer/status/remedies/version-remedies.ts'
import { findLogged } from '../../../peer/status/report/logged-versions.ts'
import type { LoggedUpgrade, Status } from '../../../peer/status/report/status.ts'
import type { FleetCode } from '../../authoring/fleet-code.ts'
import { fetchEntries } from '../../authoring/fleet-parents.ts'
import type { Terminal } from '../../command-output.ts'
import type { Connection } from '../../connection.ts'
import { streamBundle } from '../../rollout/inject.ts'
import type { UndoneRelease } from './undo-outlook.ts'
import { decideUndo, refuseLostCode, type UndoRequest } from './undo-target.ts'

export interface UndoSession {
  connection: Connection
  trust: Trust
  code: FleetCode
  terminal: Terminal
}

export interface PreparedReturn extends FoundRollback {
  choice: ChosenRollback
  /** The status, with what the bundles add to it. */
  status: Status
  undone: UndoneRelease
}

/** The status lacks these facts if its peer does not have the bundle. */
export function withRecord(status: Status, version: number, record: ReleaseRecord | undefined): Status {
  if (record === undefined) return status
  const { corrects, supersedes, followsUnserved, irreversible, earlierIrreversible } = record
  const facts = { corrects, supersedes, followsUnserved, irreversible, earlierIrreversible }
  const log = status.log.map((one) => (one.version === version ? { ...one, ...facts } : one))
  return { ...status, log }
}

async function readHistory({ connection, trust, code }: UndoSession, status: Status, name: string) {
  const open = (envelope: RemoteUpgrade['envelope']): RemoteUpgrade => {
    const remote = code.open(envelope)
    const piece = (index: number): Promise<Uint8Array> => {
      // This code is about to be signed again, so the fleet's keys must have signed it before.
      trust.openEntry(envelope.bytes)
      return remote.piece(index)
    }
    return { ...remote, piece }
  }
  const chain = (await fetchEntries(connection, status.log)).map(open)
  return new ReleaseHistory({ status, chain, rivals: [], firstFaulty: undefined }, name)
}

/** Lists the files of the target that a later release has stopped keeping, or has moved to a volume. */
async function listDropped(history: ReleaseHistory, target: ServiceVersion): Promise<string[] | undefined> {
  const dropped = new Set<string>()
  for (const one of history.versions) {
    if (one.version <= target.version || history.originOf(one) !== one) continue
    const { data, droppedData = [], volumes = [] } = (await history.recordOf(one)) ?? {}
    const removed = data === undefined ? [] : ((await listRemovedData(history, target, data)) ?? [])
    for (const path of [...removed, ...droppedData.filter((each) => volumes.includes(each))]) dropped.add(path)
  }
  return dropped.size === 0 ? undefined : [...dropped]
}

/** @param foreseen the target by the status alone */
async function prepareBuilt(
  session: UndoSession,
  known: Status,
  newest: LoggedUpgrade,
  foreseen: number,
  request: UndoRequest,
  facts: BundleFacts
): Promise<PreparedReturn> {
  const { name, object } = newest.classes[0]!
  const history = await readHistory(session, known, name)
  const target = history.versions.find(({ version }) => version === foreseen)
  if (target === undefined) throw refuseLostCode(known, newest, foreseen)
  const apis = listApis(history.versions)
  const withApis = { ...known, log: known.log.map((one) => ({ ...one, api: apis.get(one.version) })) }
  const latest = await history.findReadable(history.versions.filter((one) => history.originOf(one) === one))
  const records = [await history.recordOf(target), latest && (await history.recordOf(latest))]
  const status = withRecord(withApis, latest?.version ?? 0, records[1])
  const hasCode = !(await isLost(target))
  // Without a record, nothing shows that the application keeps no data.
  const hasData = records.some((record) => record?.data?.length !== 0)
  const choice = decideUndo(status, object, request, { ...facts, hasData, hasCode: () => hasCode })!
  const hasRevert = (await readNewestApplication(history))?.revert !== undefined
  const undone = { ...findLogged(status, newest.version)!, droppedData: await listDropped(history, target), hasRevert }
  return { ...(await buildRollback(history, target)), choice, status, undone }
}

/** `deploy --no-undo` may mean that the old code cannot work any more, so the operator has to name the target. */
function refuseWithoutPacked(status: Status, newest: LoggedUpgrade, { target }: ChosenRollback): Refusal {
  const when = `if ${nameRelease(status, target.version)} works on the current data`
  return new UsageRefusal(
    'NoRollback',
    `version ${newest.version} (${newest.classes[0]!.name}) was packed without a rollback`,
    {
      fix: [
        replaceVersion(status, newest.version, 'if it is faulty'),
        option('roll-back', when, stepToReturn(status, target.version))
      ]
    }
  )
}

/**
 * Returns undefined if the newest version is already the rollback that `--to` asks for.
 * @param upgrade the newest version of the application
 * @throws Refusal that tells the operator what to do instead
 */
export async function prepareRollback(
  session: UndoSession,
  reported: Status,
  upgrade: Required<RemoteUpgrade>,
  asked: UndoRequest
): Promise<PreparedReturn | undefined> {
  const { version, classes } = upgrade.envelope.content
  const isReadable = findLogged(reported, version)!.application === 'release' && !(await upgrade.isLost())
  const record = isReadable ? await readRecord(upgrade) : undefined
  const status = withRecord(reported, version, record)
  const newest = findLogged(status, version)!
  const { object } = newest.classes[0]!
  const hasPacked = isReadable && (await openRemoteBundle(upgrade).listFiles()).has(ROLLBACK_MANIFEST)
  const hasData = (record?.data ?? []).length > 0
  // A forced restore takes back only the newest release, even if the one before it is faulty, so that it gives up no further writes.
  const takesPacked = asked.restoresData === true && asked.force === true && hasPacked
  const request = {
    ...asked,
    named: asked.named ?? (takesPacked ? findRestoredBy(status, newest)?.version : undefined)
  }
  // Only the other peers can tell whether the code of the target is lost, so they are asked once the target is known.
  const facts: BundleFacts = { hasPacked, hasData, hasCode: () => true }
  const foreseen = chooseRollback(readRollbackEvidence(status, object, facts), request.named)
  if (foreseen.outcome === 'chosen' && !foreseen.isPacked) {
    const isUnpacked = isReadable && !hasPacked && findRestoredBy(status, newest) !== undefined
    if (isUnpacked && request.named === undefined && request.restoresData !== true)
      throw refuseWithoutPacked(status, newest, foreseen)
    return await prepareBuilt(session, status, newest, foreseen.target.origin, request, facts)
  }
  const choice = decideUndo(status, object, request, facts)
  if (choice === undefined) return undefined
  const after = newest === status.log.at(-1) ? undefined : { ...status.head, classes: [classes[0]!.to] }
  const bundle = streamBundle(upgrade, session.terminal)
  const packed = (await readPackedRollback({ upgrade: upgrade.envelope, bundle, after }))!
  return { ...packed, choice, status, undone: { ...newest, droppedData: record?.droppedData, hasData } }
}
