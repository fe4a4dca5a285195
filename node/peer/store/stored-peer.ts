/** Reads what a peer has stored, for commands that run on its host. The peer may be stopped or running. */

import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import type { ObjectState } from '../../../src/overlay/protocol/lifecycle.ts'
import { endedObjects, entriesUnder, entryKey, keptBytes, keptObjects } from '../../../src/overlay/protocol/snapshot.ts'
import type { Adoption } from '../../../src/overlay/rollout/objects/adoptions.ts'
import { isAwayIn } from '../../../src/overlay/rollout/permits/departure.ts'
import { type DirectiveBody, hostRemovalOf, removedBy } from '../../../src/statements/statement.ts'
import { parseDirective, parseEntry, parseStatement } from '../../../src/trust/signed-metadata.ts'
import type { Entry } from '../../../src/upgrade/manifest.ts'
import { type LineageVersion, Schema } from '../../../src/upgrade/version-schema.ts'
import { move } from '../../base/files/directories.ts'
import { copyTree } from '../../base/files/mirror.ts'
import { emptyDirectory } from '../../base/files/removed-trees.ts'
import { withTemporaryDirectory } from '../../base/files/temporary-directories.ts'
import { storeFile } from './data-directory.ts'
import { convertValues } from './earlier-releases.ts'
import { HINTS_KEY, type PeerHints } from './peer-hints.ts'
import { changeCopy, readCopy } from './store.ts'

/** A copy taken during a commit is inconsistent and is retried. A commit takes only a few milliseconds. */
const COPY_TRIES = 50
const COPY_RETRY_MS = 20

/** An object that has state on the peer. */
export type InstalledObject = ObjectState & { current: NonNullable<ObjectState['current']> }

/** A typed view of one commit of a peer's store. Outside of the daemon, only this class knows the keys of the store. */
export class StoredPeer {
  /** The IDs of the peer and its fleet. They are empty if the peer's first start failed before it stored them. */
  readonly peer: string
  readonly fleet: string
  /** The incarnation stays the same while the peer is out of its fleet, and increases as soon as it rejoins. */
  readonly incarnation: number
  /** Whether the peer has left its fleet. Such a peer starts no objects. */
  readonly isAway: boolean
  /** All objects, including those whose first installation is not complete. */
  readonly objects: readonly ObjectState[]
  readonly adoptions: ReadonlyMap<string, Adoption>
  readonly #snapshot: ReadonlyMap<string, unknown>

  constructor(values: ReadonlyMap<string, unknown>) {
    const snapshot = convertValues(values, Date.now())
    this.#snapshot = snapshot
    this.peer = String(snapshot.get('identity') ?? '')
    this.fleet = String(snapshot.get('fleet') ?? '')
    this.incarnation = (snapshot.get('peer') as { incarnation: number } | undefined)?.incarnation ?? 0
    this.isAway = isAwayIn(snapshot)
    this.objects = [...keptObjects(snapshot).values()]
    this.adoptions = new Map(snapshot.get('adoptions') as [string, Adoption][] | undefined)
  }

  /** The objects that the peer runs. The data of a removed service stays on disk, but no longer belongs to any of them. */
  get installed(): InstalledObject[] {
    const { ended } = this
    return this.objects.filter((one): one is InstalledObject => one.current !== null && !ended.includes(one.object))
  }

  get #directives(): DirectiveBody[] {
    const texts = entriesUnder(this.#snapshot, 'directive/').map(([, text]) => text as string)
    return texts.map((text) => parseDirective(new TextEncoder().encode(text)).content)
  }

  /** The objects whose removal the peer has received, whether from the fleet or from this peer only. */
  get removed(): string[] {
    return [...this.#directives.flatMap((body) => removedBy(body) ?? []), ...this.takenOff]
  }

  get takenOff(): string[] {
    const removals = this.#directives.flatMap((body) => hostRemovalOf(body) ?? [])
    return removals.filter(({ peer }) => peer === this.peer).map(({ object }) => object)
  }

  /** The removed objects whose processes have ended. */
  get ended(): readonly string[] {
    return endedObjects(this.#snapshot)
  }

  /** The peer's hints, or undefined if it has never run release 0.2.0 or later. */
  get hints(): PeerHints | undefined {
    return this.#snapshot.get(HINTS_KEY) as PeerHints | undefined
  }

  /** The entries of the upgrade log, on all branches. */
  get entries(): ReturnType<typeof parseEntry>[] {
    return keptBytes(this.#snapshot, 'entry/').map((bytes) => parseEntry(bytes))
  }

  get statements(): ReturnType<typeof parseStatement>[] {
    return keptBytes(this.#snapshot, 'statement/').map((bytes) => parseStatement(bytes))
  }

  /** Whether the peer has received a command to leave but has not carried it out yet. */
  get isLeaving(): boolean {
    const obeyed = (this.#snapshot.get('left') as string[] | undefined) ?? []
    return this.statements.some(
      ({ hash, content }) => content.what === 'leave' && content.peer === this.peer && !obeyed.includes(hash)
    )
  }

  /**
   * The peer's group, or an empty string if there is none. The store does not contain the peer's settings, so the group is
   * taken from the newest roster that lists the peer.
   */
  get group(): string {
    const rosters = this.statements.flatMap(({ content }) =>
      content.what === 'roster' && content.members.includes(this.peer) ? [content] : []
    )
    return rosters.toSorted((a, b) => b.sequence - a.sequence)[0]?.group ?? ''
  }

  /**
   * Finds the class that an object runs. The upgrade log may have forked, so the search follows parent hashes from the object's
   * own entry.
   * @returns undefined if an entry is missing from the store
   */
  findClass({ object, current }: InstalledObject): LineageVersion | undefined {
    const chain: Entry[] = []
    for (let hash = current.entry, version = current.version; version > 0; version--) {
      const bytes = this.#snapshot.get(entryKey({ version, hash })) as Uint8Array | undefined
      if (bytes === undefined) return undefined
      const { content } = parseEntry(bytes)
      chain.unshift({ version, hash, parent: content.parent, manifest: content, bytes })
      hash = content.parent
    }
    return chain.reduce((schema, one) => schema.after(one), new Schema()).at(object, current.version)
  }
}

/** Replaces the record of one object in a copy that `readStoredPeer` has kept. */
export const replaceObjectIn = (copy: string, state: ObjectState): void =>
  changeCopy(copy, { put: [[`object/${state.object}`, state]], delete: [] })

/**
 * Reads a peer's store through a copy, because opening the original would lock it and write to it. The peer may commit during
 * the copy, so the copy is verified with the store's checksums and retried if necessary.
 * @param keptIn a directory in which to keep the copy. By default the copy is deleted.
 * @throws Refusal DamagedStore
 */
export async function readStoredPeer(data: string, keptIn?: string): Promise<StoredPeer> {
  return await withTemporaryDirectory(join(keptIn ?? tmpdir(), 'upstart-store-'), async (directory) => {
    for (let tries = 1; ; tries++) {
      await emptyDirectory(directory)
      for (const suffix of ['', '-journal'])
        await copyTree(storeFile(data) + suffix, storeFile(directory) + suffix, { isFollowed: () => true })
      try {
        const stored = new StoredPeer(readCopy(directory))
        if (keptIn !== undefined) move(storeFile(directory), storeFile(keptIn))
        return stored
      } catch (error) {
        if (!(error instanceof Refusal) || error.code !== 'DamagedStore' || tries === COPY_TRIES) throw error
        await delay(COPY_RETRY_MS)
      }
    }
  })
}
