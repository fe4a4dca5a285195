/** Reads what a peer has stored, for commands that run on its host. The peer may be stopped or running. */

import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../src/errors.ts'
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import { entryKey, keptBytes, keptObjects } from '../../src/overlay/protocol/snapshot.ts'
import type { Adoption } from '../../src/overlay/rollout/adoptions.ts'
import { isAwayIn } from '../../src/overlay/rollout/departure.ts'
import { parseEntry, parseStatement } from '../../src/trust/signed-metadata.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import { type LineageVersion, Schema } from '../../src/upgrade/version-schema.ts'
import { move } from '../files/directories.ts'
import { copyTree } from '../files/mirror.ts'
import { emptyDirectory } from '../files/removed-trees.ts'
import { withTemporaryDirectory } from '../files/temporary-directories.ts'
import { storeFile } from './data-directory.ts'
import { HINTS_KEY, type PeerHints } from './peer-hints.ts'
import { readCopy } from './store.ts'

/** A commit takes a few milliseconds, and a copy that was made during one is tried again. */
const COPY_TRIES = 50
const COPY_RETRY_MS = 20

/** An object that has state on the peer. */
export type InstalledObject = ObjectState & { current: NonNullable<ObjectState['current']> }

/** A typed view of one commit of a peer's store. Outside of the daemon, only this class knows the keys of the store. */
export class StoredPeer {
  /** The ids of the peer and of its fleet. They are empty if the first start of the peer did not get that far. */
  readonly peer: string
  readonly fleet: string
  /** The incarnation stays the same while the peer is away, and grows as soon as it takes part again. */
  readonly incarnation: number
  /** Whether the peer has left its fleet, and so starts no object. */
  readonly isAway: boolean
  /** All objects, including those whose first installation is not complete. */
  readonly objects: readonly ObjectState[]
  readonly adoptions: ReadonlyMap<string, Adoption>
  readonly #snapshot: ReadonlyMap<string, unknown>

  constructor(snapshot: ReadonlyMap<string, unknown>) {
    this.#snapshot = snapshot
    this.peer = String(snapshot.get('identity') ?? '')
    this.fleet = String(snapshot.get('fleet') ?? '')
    this.incarnation = (snapshot.get('peer') as { incarnation: number } | undefined)?.incarnation ?? 0
    this.isAway = isAwayIn(snapshot)
    this.objects = [...keptObjects(snapshot).values()]
    this.adoptions = new Map(snapshot.get('adoptions') as [string, Adoption][] | undefined)
  }

  get installed(): InstalledObject[] {
    return this.objects.filter((one): one is InstalledObject => one.current !== null)
  }

  /** They are missing until the peer has run with release 0.2.0. */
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

  /** Whether the peer has a command to leave that it has not carried out yet. */
  get isLeaving(): boolean {
    const obeyed = (this.#snapshot.get('left') as string[] | undefined) ?? []
    return this.statements.some(
      ({ hash, content }) => content.what === 'leave' && content.peer === this.peer && !obeyed.includes(hash)
    )
  }

  /** The store does not have the peer's settings, so this is the group of the newest roster that lists the peer. It is empty if none does. */
  get group(): string {
    const rosters = this.statements.flatMap(({ content }) =>
      content.what === 'roster' && content.members.includes(this.peer) ? [content] : []
    )
    return rosters.toSorted((a, b) => b.sequence - a.sequence)[0]?.group ?? ''
  }

  /**
   * Finds the class that an object runs. The object may be on one branch of a fork, so the search goes backwards from its own entry.
   *
   * @returns undefined if the store lacks an entry
   */
  findClass({ object, current }: InstalledObject): LineageVersion | undefined {
    const chain: Entry[] = []
    for (let [hash, version] = [current.entry, current.version]; version > 0; version--) {
      const bytes = this.#snapshot.get(entryKey({ version, hash })) as Uint8Array | undefined
      if (bytes === undefined) return undefined
      const { content } = parseEntry(bytes)
      chain.unshift({ version, hash, parent: content.parent, manifest: content, bytes })
      hash = content.parent
    }
    return chain.reduce((schema, one) => schema.after(one), new Schema()).at(object, current.version)
  }
}

/**
 * Reads a copy of a peer's store, because opening a store locks it and writes to it. The peer may commit while the copy is made. The
 * checksums of the store show whether the copy is exactly one commit.
 *
 * @param keptIn a directory that gets the copy. @default the copy is removed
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
