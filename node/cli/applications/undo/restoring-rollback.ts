/** Finds or builds the version with which `undo --restore-data` returns to the old code (SPEC L31). */

import { Refusal } from '../../../../src/errors.ts'
import { advise, upstart } from '../../../../src/remedy.ts'
import { withRestore } from '../../../../src/upgrade/application/restore.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion, isFromServiceFile } from '../../../../src/upgrade/version-facts.ts'
import { readRecord } from '../../../authoring/application/packed-release.ts'
import { readPackedRollback } from '../../../authoring/pack/rollback/rollback-file.ts'
import { adviseOnLostRollback } from '../../../peer/status/remedies/lost-code.ts'
import { listVersionsOf } from '../../../peer/status/remedies/rollback-choice.ts'
import { findMembers } from '../../../peer/status/remedies/server-rollback.ts'
import { findNewestOf, replaceVersion } from '../../../peer/status/remedies/version-remedies.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../../peer/status/report/status.ts'
import { originOf } from '../../../peer/status/report/status-evidence.ts'
import type { FleetCode } from '../../authoring/fleet-code.ts'
import { checkAppended, findUndone, type UndoOptions } from '../../authoring/undo.ts'
import type { Terminal } from '../../command-output.ts'
import type { Connection } from '../../connection.ts'
import { type FetchedUpgrade, streamBundle } from '../../rollout/inject.ts'
import { withRecord } from './prepared-rollback.ts'
import { isBuiltRollback } from './undo-outlook.ts'
import { checkAppendable, checkRestorable, refuseUnpackedRestore } from './undo-target.ts'

export interface RestoringRollback {
  object: string
  manifest: Manifest
  /** The version whose code and data it restores. */
  restored: number
  /** The hosts that have run a later version than that. */
  hosts: PeerStatus[]
  /** The version that already runs the old code on the newer data, if there is one. Its hosts do not wait. */
  plainRollback?: number
  /** The hash of its entry if the fleet has that, and otherwise its bundle. */
  source: { hash: string } | { bundle(): AsyncIterable<Uint8Array> | Iterable<Uint8Array> }
}

const listBetween = (status: Status, object: string, restored: number, rollback: number): PeerStatus[] =>
  findMembers(status, object).filter(({ objects }) => {
    const { version } = objects[object]!
    return restored < version && version < rollback
  })

/** Returns the rollback at which some host waits, even if other hosts have gone on to later releases. */
function findAwaited(status: Status, object: string): LoggedUpgrade | undefined {
  const records = findMembers(status, object).map(({ objects }) => objects[object]!)
  return status.log.find(({ version }) =>
    records.some(({ why, target }) => why?.kind === 'restore' && target === version)
  )
}

export async function findRestoringRollback(
  connection: Connection,
  code: FleetCode,
  status: Status,
  name: string | undefined,
  options: UndoOptions,
  terminal: Terminal
): Promise<RestoringRollback> {
  const { undone: newest, named } = findUndone(status, name, options.to)
  const { object } = newest.classes[0]!
  const logged = findAwaited(status, object) ?? newest
  const upgrade = code.open((await connection.upgrade(logged.hash)).envelope, adviseOnLostRollback(status, logged))
  const trust = await connection.trust()
  trust.openEntry(upgrade.envelope.bytes)
  const { content } = upgrade.envelope
  const { kind, repeats } = decodeVersion(content.classes[0]!)
  const bundle = () => streamBundle(upgrade, terminal)
  const build = (manifest: Manifest, restored: number, source: RestoringRollback['source']): RestoringRollback => {
    const hosts = listBetween(status, object, restored, manifest.version)
    return { object, manifest, restored, hosts, source }
  }
  const restored = decodeVersion(content.classes[0]!).restoreTo
  if (restored !== undefined) return build(content, restored, { hash: logged.hash })
  if (content.classes.length > 1 || !isFromServiceFile(kind)) throw refuseOtherKind(status, logged)
  if (kind === 'rollback') {
    await checkRepeatable(connection, code, status, logged, named)
    const manifest = withRestore(repeatRollback(status, logged, upgrade), repeats!)
    return { ...build(manifest, repeats!, { bundle }), plainRollback: logged.version }
  }
  const isLast = logged === status.log.at(-1)
  const after = isLast ? undefined : { ...status.head, classes: [content.classes[0]!.to] }
  const packed = await readPackedRollback({ upgrade: upgrade.envelope, bundle: bundle(), after })
  const earlier = packed && decodeVersion(packed.manifest.classes[0]!).repeats
  if (packed === undefined || earlier === undefined) throw refuseOtherKind(status, logged)
  // The status knows what the rollback restores only if its peer has the bundle.
  const log = status.log.map((one) => (one === logged ? { ...one, supersedes: earlier + 1 } : one))
  const choice = checkRestorable({ ...status, log }, object, earlier, { named, force: options.force })
  if (!isLast && named === undefined) checkAppended(status, logged, name!, options)
  // A host that waits for kept data has no way around the undone release.
  if (!isLast) checkAppendable(status, object, choice, true)
  return build(withRestore(packed.manifest, earlier), earlier, { bundle: () => [packed.code] })
}

/** @throws Refusal unless a rollback that has been sent is the packed one, and can be sent again with the kept data */
async function checkRepeatable(
  connection: Connection,
  code: FleetCode,
  status: Status,
  rollback: LoggedUpgrade,
  named: number | undefined
): Promise<void> {
  const { object } = rollback.classes[0]!
  const undone = listVersionsOf(status, object).findLast(({ version }) => version < rollback.version)!
  const upgrade = code.open((await connection.upgrade(undone.hash)).envelope)
  const record = (await upgrade.isLost()) ? undefined : await readRecord(upgrade)
  const known = withRecord(status, undone.version, record)
  if (named !== undefined && originOf(status, named) !== originOf(status, rollback.version))
    throw refuseUnpackedRestore(status, named)
  if (isBuiltRollback(known, rollback)) throw refuseUnpackedRestore(status, rollback.version)
}

function refuseOtherKind(status: Status, { version }: LoggedUpgrade): Refusal {
  const problem = `version ${version} is no release from a service file with a rollback, so its data cannot be restored`
  return new Refusal('NoKeptData', problem, { fix: [replaceVersion(status, version, 'if it is faulty')] })
}

/**
 * Returns a version that replaces a plain rollback with the same code. An operator often learns only from that rollback that the
 * old code needs the old data, and hosts may have installed it, have failed to, or not have seen it yet.
 */
function repeatRollback(status: Status, logged: LoggedUpgrade, { envelope }: FetchedUpgrade): Manifest {
  const { hash, content } = envelope
  const { object } = logged.classes[0]!
  if (logged !== status.log.at(-1)) {
    const problem = `version ${logged.version} has already rolled ${object} back, and another service has a later version`
    throw new Refusal('NoKeptData', problem, {
      fix: advise('repair', 'copy the kept data by hand, or restore a backup', upstart`restore BACKUP`)
    })
  }
  const undone = findNewestOf({ log: status.log.slice(0, -1) }, object)!
  const classes = content.classes.map((one) => ({
    ...one,
    // A host that has installed the rollback needs no migration, and its clients need no adapter.
    ...{ from: one.to, transform: null, past: 'subtype' as const, future: null },
    ways: [...(one.ways ?? []), { entry: undone.hash, transform: one.transform }]
  }))
  return {
    ...content,
    version: content.version + 1,
    parent: hash,
    replaces: [...(content.replaces ?? []), hash],
    classes
  }
}
