/** Finds or builds the version with which `undo --restore-data` returns to the old code (SPEC L31). */

import { Refusal } from '../../../../src/errors.ts'
import { advise, upstart } from '../../../../src/remedy.ts'
import { withoutRestore, withRestore } from '../../../../src/upgrade/application/restore.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion, isFromServiceFile } from '../../../../src/upgrade/version-facts.ts'
import { keepsDataOf } from '../../../peer/status/applications/kept-copies.ts'
import { adviseOnLostRollback } from '../../../peer/status/remedies/lost-code.ts'
import { findMembers } from '../../../peer/status/remedies/server-rollback.ts'
import { findNewestOf, replaceVersion } from '../../../peer/status/remedies/version-remedies.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../../peer/status/report/status.ts'
import { originOf } from '../../../peer/status/report/status-evidence.ts'
import type { FleetCode } from '../../authoring/fleet-code.ts'
import { checkAppended, findUndone, type UndoOptions } from '../../authoring/undo.ts'
import type { Terminal } from '../../command-output.ts'
import type { Connection } from '../../connection.ts'
import { type FetchedUpgrade, streamBundle } from '../../rollout/inject.ts'
import { prepareRollback } from './prepared-rollback.ts'
import { checkAppendable } from './undo-target.ts'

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

/**
 * Several versions may have the same code, and each has its own data. The named one is restored if a host has its data.
 * @param chosen the version that stands for that code otherwise
 */
function chooseRestored(status: Status, object: string, named: number | undefined, chosen: number): number {
  if (named === undefined) return chosen
  const isKept = findMembers(status, object).some((host) => keepsDataOf(host, object, named))
  return isKept || originOf(status, named) !== originOf(status, chosen) ? named : chosen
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
  const trust = await connection.trust()
  const open = async (logged: LoggedUpgrade) => {
    const upgrade = code.open((await connection.upgrade(logged.hash)).envelope, adviseOnLostRollback(status, logged))
    trust.openEntry(upgrade.envelope.bytes)
    return upgrade
  }
  const build = (manifest: Manifest, restored: number, source: RestoringRollback['source']): RestoringRollback => {
    const hosts = listBetween(status, object, restored, manifest.version)
    return { object, manifest, restored, hosts, source }
  }
  const sent = await open(findAwaited(status, object) ?? newest)
  const { restoreTo } = decodeVersion(sent.envelope.content.classes[0]!)
  if (restoreTo !== undefined && chooseRestored(status, object, named, restoreTo) === restoreTo)
    return build(sent.envelope.content, restoreTo, { hash: sent.envelope.hash })

  const upgrade = sent.envelope.hash === newest.hash ? sent : await open(newest)
  const { classes } = upgrade.envelope.content
  const { kind, repeats } = decodeVersion(classes[0]!)
  if (classes.length > 1 || !isFromServiceFile(kind)) throw refuseOtherKind(status, newest)
  if (kind === 'rollback' && originOf(status, named ?? newest.version) === originOf(status, newest.version)) {
    const restored = chooseRestored(status, object, named === newest.version ? undefined : named, repeats!)
    const manifest = withRestore(withoutRestore(repeatRollback(status, newest, upgrade)), restored)
    const rollback = build(manifest, restored, { bundle: () => streamBundle(upgrade, terminal) })
    return restored === repeats ? { ...rollback, plainRollback: newest.version } : rollback
  }
  const request = { named, force: options.force, restoresData: true }
  const prepared = (await prepareRollback({ connection, trust, code, terminal }, status, upgrade, request))!
  const isLast = newest === status.log.at(-1)
  if (!isLast && named === undefined) checkAppended(status, newest, name!, options)
  // A host that waits for kept data has no way around the undone release.
  if (!isLast) checkAppendable(status, object, prepared.choice, true)
  const chosen = prepared.choice.isPacked
    ? decodeVersion(prepared.manifest.classes[0]!).repeats
    : prepared.choice.target.version
  if (chosen === undefined) throw refuseOtherKind(status, newest)
  const restored = chooseRestored(status, object, named, chosen)
  return build(withRestore(prepared.manifest, restored), restored, { bundle: () => [prepared.code] })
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
