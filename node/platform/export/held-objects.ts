/**
 * Reads the objects of a peer from its store (SPEC Z12): their versions, their state directories and their code. It reads a
 * copy of the store, so the peer may be running.
 */

import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { type InstalledObject, readStoredPeer, type StoredPeer } from '../../peer/store/stored-peer.ts'
import { checkNothingDeleted } from '../backups/whole-state.ts'

export interface HeldObject {
  /** The name of the object, which is the name that its class had in version 1. */
  object: string
  className: string
  version: number
  /** The number of its state directory. */
  attempt: number
  /** The path of its state directory. */
  directory: string
  /** The directory of the unpacked bundle. `module` is the path of the class's module within it. */
  bundle: string
  module: string
  isServer: boolean
  isReplicated: boolean
  /** The files and directories of the host that the code reads. */
  neededFiles: readonly string[]
}

export type HeldData = Pick<StoredPeer, 'peer' | 'fleet' | 'group' | 'isAway' | 'incarnation' | 'isLeaving'> & {
  objects: HeldObject[]
  /** The `--proxy` listeners that the peer had when it last ran. Earlier releases did not store them. */
  proxies: readonly string[]
  /** The labels that it had then. */
  labels: Readonly<Record<string, string>>
}

/** @throws Refusal if an export would lack files that were deleted */
export async function checkExportable(data: string): Promise<void> {
  const [doubt] = (await checkNothingDeleted(data, await readStoredPeer(data))).unjudged
  if (doubt !== undefined)
    throw new Refusal('DamagedStore', doubt, { fix: 'copy any that matter from /proc/PID/fd, and stop the peer first' })
}

export async function readHeld(data: string): Promise<HeldData> {
  const stored = await readStoredPeer(data)
  const { peer, fleet, group, isAway, incarnation, isLeaving } = stored
  // A server that its own unit runs has no data here, so there is nothing to export or to return.
  const held = stored.installed.filter((one) => decodeVersion(stored.findClass(one)?.upgrade)?.unit === undefined)
  const objects = held.map((one) => locate(data, stored, one))
  const { proxy: proxies = [], labels = {} } = stored.hints ?? {}
  return { peer, fleet, group, isAway, incarnation, isLeaving, objects, proxies, labels }
}

function locate(data: string, stored: StoredPeer, installed: InstalledObject): HeldObject {
  const { object, current } = installed
  if (stored.adoptions.get(object)?.step === 'returned')
    throw new Refusal('Usage', `the data of ${object} is being returned to its original service`, {
      fix: advise('repair', 'first finish returning the data', upstart`adopt ${object} --data ${data} --undo`)
    })
  const found = stored.findClass(installed)
  if (found === undefined) throw lacksEntry(object, current.version)
  const { className, upgrade, entry } = found
  return {
    ...{ object, className, version: current.version, attempt: current.attempt },
    directory: join(data, 'objects', object, String(current.attempt)),
    bundle: join(data, 'bundles', entry.manifest.bundle.sha256),
    module: upgrade.object,
    isServer: decodeVersion(upgrade).server !== undefined,
    isReplicated: Object.hasOwn(upgrade.interface.methods, 'replicaVote'),
    neededFiles: upgrade.needs?.files ?? []
  }
}

const lacksEntry = (object: string, version: number): Refusal =>
  new Refusal('DamagedStore', `the store does not have the upgrade that introduced version ${version} of ${object}`, {
    fix: 'start the peer so that it fetches the upgrade from its neighbours, or restore a backup'
  })
