/**
 * The objects of a peer as its store has them (SPEC Z12): their versions, where their state lies, and the code that runs on it. A copy of the
 * store is read, so that the peer may run.
 */
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import type { ObjectState } from '../../../src/overlay/protocol/lifecycle.ts'
import type { Adoption } from '../../../src/overlay/rollout/adoptions.ts'
import { isAwayIn } from '../../../src/overlay/rollout/departure.ts'
import { parseStatement } from '../../../src/trust/signed-metadata.ts'
import { findServer } from '../../../src/upgrade/server.ts'
import { withTemporaryDirectory } from '../../files/temporary-directories.ts'
import { copyStore } from '../backup/backup.ts'
import { findStoredClass } from '../backup/stored-class.ts'

export interface HeldObject {
  /** The name of its class in version 1. */
  object: string
  className: string
  version: number
  /** Number of the directory with its state. */
  attempt: number
  /** The same as a path. */
  directory: string
  /** The unpacked bundle with its code, and the module of its class there. */
  bundle: string
  module: string
  isServer: boolean
}

export interface HeldData {
  peer: string
  fleet: string
  /** Empty if no roster has listed the peer. */
  group: string
  /** The peer has left its fleet, and starts no object. */
  isAway: boolean
  /** Of its last process. It stays while the peer is away, and grows as soon as the peer takes part again. */
  incarnation: number
  /** It has the order to leave, and obeys it. */
  isLeaving: boolean
  objects: HeldObject[]
}

export async function readHeld(data: string): Promise<HeldData> {
  return await withTemporaryDirectory(join(tmpdir(), 'upstart-store-'), async (directory) => {
    const snapshot = await copyStore(data, directory)
    return {
      peer: String(snapshot.get('identity') ?? ''),
      fleet: String(snapshot.get('fleet') ?? ''),
      group: groupIn(snapshot),
      isAway: isAwayIn(snapshot),
      incarnation: (snapshot.get('peer') as { incarnation: number } | undefined)?.incarnation ?? 0,
      isLeaving: isLeavingIn(snapshot),
      objects: objectsIn(data, snapshot)
    }
  })
}

function isLeavingIn(snapshot: ReadonlyMap<string, unknown>): boolean {
  const obeyed = (snapshot.get('left') as string[] | undefined) ?? []
  return [...snapshot].some(([key, bytes]) => {
    if (!key.startsWith('statement/') || obeyed.includes(key.slice('statement/'.length))) return false
    const { content } = parseStatement(bytes as Uint8Array)
    return content.what === 'leave' && content.peer === snapshot.get('identity')
  })
}

function objectsIn(data: string, snapshot: ReadonlyMap<string, unknown>): HeldObject[] {
  const adoptions = new Map(snapshot.get('adoptions') as [string, Adoption][] | undefined)
  const found: HeldObject[] = []
  for (const [key, value] of snapshot) {
    if (!key.startsWith('object/')) continue
    const { object, current } = value as ObjectState
    if (current === null) continue
    if (adoptions.get(object)?.step === 'returned')
      throw new Refusal('Usage', `the data of ${object} is on its way back to the service that had it`, {
        fix: `complete that first: upstart adopt ${object} --data ${data} --undo`
      })
    const stored = findStoredClass(snapshot, object, current)
    if (stored === undefined) throw lacksEntry(object, current.version)
    const { className, upgrade, entry } = stored
    found.push({
      ...{ object, className, version: current.version, attempt: current.attempt },
      directory: join(data, 'objects', object, String(current.attempt)),
      bundle: join(data, 'bundles', entry.manifest.bundle.sha256),
      module: upgrade.object,
      isServer: findServer(upgrade) !== undefined
    })
  }
  return found
}

const lacksEntry = (object: string, version: number): Refusal =>
  new Refusal('DamagedStore', `the store does not have the upgrade that brought version ${version} of ${object}`, {
    fix: 'start the peer, which fetches it from its neighbours, or restore a backup'
  })

/** The store does not have the peer's settings, so its group is that of the newest roster that lists it. */
function groupIn(snapshot: ReadonlyMap<string, unknown>): string {
  const rosters = [...snapshot].flatMap(([key, bytes]) => {
    const said = key.startsWith('statement/') ? parseStatement(bytes as Uint8Array).content : undefined
    return said?.what === 'roster' && said.members.includes(String(snapshot.get('identity'))) ? [said] : []
  })
  return rosters.toSorted((a, b) => b.sequence - a.sequence)[0]?.group ?? ''
}
