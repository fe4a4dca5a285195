/**
 * Keeps an object's old state for a day after a hand-written migration, so that an operator can recover what the migration has
 * lost. The live service has priority, so a state is deleted early if the disk fills up.
 *
 * A marker file is written next to the old state before the migration runs. The state is therefore kept even if the peer crashes
 * between the commit and the cleanup.
 *
 * The day is counted on the monotonic clock while the peer runs, because a wall clock that jumps ahead must not delete the only
 * copy of lost rows. The count is stored with the state. A crash can lose some of the count, which only keeps the state longer.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { errorMessage, onCode, unlessCode } from '../../../src/error-codes.ts'
import { makeDirectories, moveDirectory } from '../../files/directories.ts'
import { syncOne } from '../../files/file-sync.ts'
import { removeFile, removeTree } from '../../files/removed-trees.ts'
import { freeBytes, INPUT, packagesIn, sizeOf } from '../../files/state-files.ts'
import { repeatWithoutOverlap } from '../../os/repeating.ts'
import { lacksSpace } from '../../os/system-errors.ts'

const KEEP_MS = 24 * 3_600_000
const SWEEP_MS = 5_000
/** The space that must stay free, in addition to the two copies of the state that the next migration needs. */
const RESERVE_BYTES = 256 * 1024 * 1024
const MARKER = '.migrated'
/**
 * The suffix of the file that says for how many milliseconds a state has been kept. The file lies next to the state, because hosted
 * code could have left a symlink of that name inside the state.
 */
const COUNT = '.kept-ms'
/** How often that file is written. The published time of the deletion may be off by as much. */
const PRECISION_MS = 600_000
/** A state gets this prefix before it is deleted, so that a partly deleted state never looks complete. */
const DISCARDED = 'discarded-'
const NAME = /^version-(\d+)-until-(\d+)$/

export interface PreviousState {
  object: string
  /** The version that wrote the state. */
  version: number
  /** When the state is expected to be deleted, in Unix seconds. */
  until: number
  path: string
}

const previousIn = (data: string): string => join(data, 'previous')
const namesIn = (path: string): string[] => unlessCode(() => readdirSync(path), [], 'ENOENT', 'ENOTDIR')

/** Lists the kept states in a peer's data directory, oldest first. */
export function listPreviousStates(data: string): PreviousState[] {
  const states = namesIn(previousIn(data)).flatMap((object) =>
    namesIn(join(previousIn(data), object)).flatMap((name) => {
      const [, version, until] = NAME.exec(name) ?? []
      const path = join(previousIn(data), object, name)
      return version === undefined ? [] : [{ object, version: Number(version), until: Number(until), path }]
    })
  )
  return states.sort((a, b) => a.until - b.until || a.version - b.version)
}

export async function discardPreviousState({ path }: PreviousState): Promise<void> {
  const discarded = join(dirname(path), `${DISCARDED}${basename(path)}`)
  await removeTree(path + COUNT)
  if (moveDirectory(path, discarded)) await removeTree(discarded)
}

export interface PreviousStatesInit {
  data: string
  /** Returns the wall-clock time in milliseconds. */
  now(): number
  /** Returns the time on a monotonic clock in milliseconds. @default `performance.now` */
  monotonicNow?(): number
  /** Called with the states that exist, whenever they may have changed. */
  publish(states: readonly PreviousState[]): void
  log(message: string, fields: Record<string, string | number>): void
  /** Returns the free space of the disk in bytes. @default that of `data` */
  freeBytes?(): number
}

/** What this process knows about a kept state. */
interface Tracked {
  readonly bytes: number
  /** The time on the monotonic clock at which the state's day began. */
  readonly since: number
  /** The content of the `COUNT` file. */
  storedMs: number
  /** The published time of the deletion, in Unix seconds. */
  until: number
}

/** Owns the directory `previous`. It looks at the disk periodically, but only while it keeps a state. */
export class PreviousStates {
  readonly #init: PreviousStatesInit
  /** The key is the path of the state. */
  #tracked = new Map<string, Tracked>()
  #endSweeps: (() => void) | undefined
  #sweeping: Promise<void> = Promise.resolve()
  #isClosed = false

  constructor(init: PreviousStatesInit) {
    this.#init = init
  }

  /** Marks the state that a hand-written migration is about to read. The marker is durable once the promise resolves. */
  async mark(attemptDirectory: string, version: number): Promise<void> {
    try {
      await writeFile(`${attemptDirectory}${MARKER}`, String(version), { flush: true })
      await syncOne(dirname(attemptDirectory))
    } catch (error) {
      // A full disk has no room for the state either.
      if (!lacksSpace(error)) throw error
    }
  }

  /** Removes the mark. If a crash brings the mark back, the state is merely kept without need. */
  unmark(attemptDirectory: string): void {
    removeFile(`${attemptDirectory}${MARKER}`)
  }

  /** Sets aside a state that a committed version has replaced, if the state was marked. */
  async keepIfMarked(object: string, attemptDirectory: string): Promise<void> {
    const { data, now, log } = this.#init
    const marker = `${attemptDirectory}${MARKER}`
    const version = existsSync(marker) ? Number(readFileSync(marker, 'utf8')) : 0
    if (!(version > 0)) return
    const path = join(previousIn(data), object, `version-${version}-until-${Math.ceil((now() + KEEP_MS) / 1000)}`)
    await Promise.all([packagesIn(attemptDirectory), join(attemptDirectory, INPUT)].map(removeTree))
    try {
      makeDirectories(dirname(path), 0o700)
      if (!moveDirectory(attemptDirectory, path)) return
      for (const directory of [previousIn(data), data]) await syncOne(directory)
      log('the state from before the migration is kept for a day', { object, version, path })
    } catch (error) {
      if (!lacksSpace(error)) throw error
    }
  }

  /** Deletes the states that have expired or whose space is needed, and publishes the rest. */
  sweep(): Promise<void> {
    this.#sweeping = this.#sweeping
      .then(() => this.#sweep())
      .catch((error) => this.#init.log('a kept state could not be deleted', { reason: errorMessage(error) }))
    return this.#sweeping
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#sweeping
    this.#endSweeps?.()
  }

  async #sweep(): Promise<void> {
    const { data, now, publish, log, freeBytes: free = () => freeBytes(data) } = this.#init
    if (this.#isClosed) return
    for (const object of namesIn(previousIn(data)))
      for (const name of namesIn(join(previousIn(data), object)))
        if (name.startsWith(DISCARDED)) await removeTree(join(previousIn(data), object, name))
    const tracked = new Map<string, Tracked>()
    const kept: PreviousState[] = []
    for (const state of listPreviousStates(data)) {
      const { object, version, path } = state
      const known = this.#tracked.get(path) ?? (await this.#track(state))
      const keptMs = this.#monotonicNow() - known.since
      const isExpired = keptMs >= KEEP_MS
      if (isExpired || free() < 2 * known.bytes + RESERVE_BYTES) {
        await discardPreviousState(state)
        const reason = isExpired ? 'it was kept for a day' : 'the disk has too little free space'
        log('the state from before a migration was deleted', { object, version, reason })
      } else {
        if (keptMs - known.storedMs >= PRECISION_MS) await storeCount(path, known, keptMs)
        const untilMs = now() + KEEP_MS - keptMs
        if (Math.abs(untilMs - 1000 * known.until) > PRECISION_MS) known.until = Math.ceil(untilMs / 1000)
        tracked.set(path, known)
        kept.push({ ...state, until: known.until })
      }
    }
    if (kept.length + this.#tracked.size > 0) publish(kept)
    this.#tracked = tracked
    if (kept.length > 0) this.#endSweeps ??= repeatWithoutOverlap(SWEEP_MS, () => this.sweep())
    else {
      this.#endSweeps?.()
      this.#endSweeps = undefined
    }
  }

  async #track({ path, until }: PreviousState): Promise<Tracked> {
    const text = unlessCode(() => readFileSync(path + COUNT, 'latin1'), '', 'ENOENT')
    const storedMs = /^\d+$/.test(text) ? Number(text) : 0
    return { bytes: await sizeOf(path), since: this.#monotonicNow() - storedMs, storedMs, until }
  }

  #monotonicNow(): number {
    return this.#init.monotonicNow?.() ?? performance.now()
  }
}

async function storeCount(path: string, tracked: Tracked, keptMs: number): Promise<void> {
  tracked.storedMs = Math.floor(keptMs)
  // An operator may have just deleted the state.
  if (!existsSync(path)) return
  // If the disk is full, the next sweep deletes the state.
  await writeFile(path + COUNT, String(tracked.storedMs)).catch(onCode(undefined, 'ENOENT', 'ENOSPC', 'EDQUOT'))
}
