/**
 * Keeps an object's old state for a day after a migration, so that an operator can recover what the migration has lost. If space
 * is needed, the states make way early, oldest first. The newest state of an object does not, and neither does one that
 * `undo --restore-data` would return to, or has ordered.
 *
 * A state that was given up for such a kept state is the only copy of acknowledged writes, so only an operator deletes it.
 *
 * A marker file is written next to the old state before the migration runs. The state is therefore kept even if the peer crashes
 * between the commit and the cleanup.
 *
 * The day is counted on the monotonic clock while the peer runs, because a wall clock that jumps ahead must not delete the only
 * copy of lost rows. The count is stored with the state. A crash can lose some of the count, which only keeps the state longer.
 */

import { existsSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { errorMessage, onCode, unlessCode } from '../../../../src/error-codes.ts'
import { KEPT_COPY } from '../../../../src/names.ts'
import { makeDirectories, moveDirectory } from '../../../base/files/directories.ts'
import { syncOne } from '../../../base/files/file-sync.ts'
import { removeFile, removeTree } from '../../../base/files/removed-trees.ts'
import { freeBytes, INPUT, packagesIn, sizeOf } from '../../../base/files/state-files.ts'
import { repeatWithoutOverlap } from '../../../base/os/repeating.ts'
import { lacksSpace } from '../../../base/os/system-errors.ts'
import {
  DAY_MS,
  type EarlierState,
  listEarlierStates,
  namesIn,
  REPLACEMENT,
  type Replacement,
  readReplacement
} from './earlier-states.ts'

const KEEP_MS = DAY_MS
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
const GIVEN_UP_MARKER = '.given-up'
/** A state with this name is never deleted automatically. */
const GIVEN_UP = /^version-(\d+)-given-up-(\d+)$/
/** The empty file that stands for a state that has made way, until its day would have ended. */
const EVICTED = /^version-(\d+)-until-(\d+)\.evicted$/

export interface PreviousState {
  object: string
  /** The version that wrote the state. */
  version: number
  /** When the state is expected to be deleted, in Unix seconds. */
  until: number
  path: string
}

export type GivenUpState = Omit<PreviousState, 'until'>

const previousIn = (data: string): string => join(data, 'previous')

/** Returns the directory of a kept state, whether or not it exists. */
export const pathOfKept = (data: string, object: string, name: string): string => join(previousIn(data), object, name)

/** Lists the states in a peer's data directory that are kept for a day, oldest first. */
export const listPreviousStates = (data: string): PreviousState[] => listNamed(data, KEPT_COPY)

/** Lists the states that are kept until an operator deletes them, oldest first. */
export const listGivenUpStates = (data: string): GivenUpState[] =>
  listNamed(data, GIVEN_UP).map(({ until: _, ...state }) => state)

function listNamed(data: string, pattern: RegExp): PreviousState[] {
  const states = namesIn(previousIn(data)).flatMap((object) =>
    namesIn(join(previousIn(data), object)).flatMap((name) => {
      const [, version, until] = pattern.exec(name) ?? []
      const path = join(previousIn(data), object, name)
      return version === undefined ? [] : [{ object, version: Number(version), until: Number(until), path }]
    })
  )
  return states.sort((a, b) => a.until - b.until || a.version - b.version)
}

/**
 * Returns the state that an object had when it first went beyond a version, with the time until which it was in use. A peer that
 * has skipped that version has the state of an earlier one. Any older state would give up the writes to good versions too.
 */
export function findStateBefore(data: string, object: string, version: number) {
  const state = listPreviousStates(data)
    .filter((one) => one.object === object && one.version <= version)
    .findLast((one) => one.version === version || (readReplacement(one.path)?.by ?? 0) > version)
  return state && { ...state, stoppedAt: readReplacement(state.path)?.at ?? 1000 * state.until - KEEP_MS }
}

export async function discardPreviousState({ path }: GivenUpState): Promise<void> {
  const discarded = join(dirname(path), `${DISCARDED}${basename(path)}`)
  for (const suffix of [COUNT, REPLACEMENT]) await removeTree(path + suffix)
  if (moveDirectory(path, discarded)) await removeTree(discarded)
}

export interface StateRetentionInit {
  data: string
  /** Returns the wall-clock time in milliseconds. */
  now(): number
  /** Returns the time on a monotonic clock in milliseconds. @default `performance.now` */
  monotonicNow?(): number
  /** Called with the states that exist and those that have made way early, whenever they may have changed. */
  publish(states: readonly PreviousState[], givenUp: readonly GivenUpState[], evicted: readonly PreviousState[]): void
  /** Whether an operator has ordered a return to the state, which then stays until that is done. @default false */
  isOrdered?(state: PreviousState): boolean
  /** Lists the versions that `undo --restore-data` would restore. The newest state may hold the very damage. @default none */
  listRestorable?(object: string): number[]
  /** Deletes one bundle that is kept only for a rollback. Resolves with false if there is none. @default there is none */
  removeSpareCode?(): Promise<boolean>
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
export class StateRetention {
  readonly #init: StateRetentionInit
  /** The key is the path of the state. */
  #tracked = new Map<string, Tracked>()
  #kept: readonly PreviousState[] = []
  readonly #holds = new Set<{ path: string }>()
  readonly #protections: ((state: EarlierState) => boolean)[] = []
  #evictions = 0
  #hasPublished = false
  #endSweeps: (() => void) | undefined
  #sweeping: Promise<void> = Promise.resolve()
  #isClosed = false

  constructor(init: StateRetentionInit) {
    this.#init = init
  }

  /** Keeps a state from being deleted while the caller reads it. Only `upstart discard` still deletes it. */
  hold(path: string): Disposable {
    const hold = { path }
    this.#holds.add(hold)
    return { [Symbol.dispose]: () => void this.#holds.delete(hold) }
  }

  /** Keeps the states that a problem names from being deleted, for as long as `isNamed` says so. */
  protect(isNamed: (state: EarlierState) => boolean): void {
    this.#protections.push(isNamed)
  }

  #isNeeded(state: PreviousState): boolean {
    if (this.#holds.values().some(({ path }) => path === state.path)) return true
    const listed = listEarlierStates(this.#init.data, state.object).find(({ path }) => path === state.path)
    if (listed !== undefined && this.#protections.some((isNamed) => isNamed(listed))) return true
    return this.#init.isOrdered?.(state) === true
  }

  /**
   * Marks the state that a migration is about to read. The marker is durable once the promise resolves.
   * @param by the version that is to replace the state
   */
  async mark(attemptDirectory: string, version: number, by: number): Promise<void> {
    const replacement: Replacement = { by, at: this.#init.now() }
    // A failed restore may have left this marker.
    removeFile(attemptDirectory + GIVEN_UP_MARKER)
    try {
      await Promise.all([
        writeFile(attemptDirectory + MARKER, String(version), { flush: true }),
        writeFile(attemptDirectory + REPLACEMENT, JSON.stringify(replacement), { flush: true })
      ])
      await syncOne(dirname(attemptDirectory))
    } catch (error) {
      // A full disk has no room for the state either.
      if (!lacksSpace(error)) throw error
    }
  }

  /** Marks the state that a restore is about to replace. Without a durable marker, the restore must not go on. */
  async markGivenUp(attemptDirectory: string, version: number): Promise<void> {
    await writeFile(attemptDirectory + GIVEN_UP_MARKER, String(version), { flush: true })
    await syncOne(dirname(attemptDirectory))
  }

  /** Returns the directory of a kept state, whether or not it exists. */
  pathOf(object: string, name: string): string {
    return pathOfKept(this.#init.data, object, name)
  }

  /** Removes the mark. If a crash brings the mark back, the state is merely kept without need. */
  unmark(attemptDirectory: string): void {
    removeFile(`${attemptDirectory}${MARKER}`)
  }

  /** Returns what `keepIfMarked` would do with a state. */
  readMark(attemptDirectory: string): 'given up' | 'kept' | undefined {
    if (readMarker(attemptDirectory + GIVEN_UP_MARKER) !== undefined) return 'given up'
    return readMarker(attemptDirectory + MARKER) === undefined ? undefined : 'kept'
  }

  /** Sets aside a state that a committed version has replaced, if the state was marked. */
  async keepIfMarked(object: string, attemptDirectory: string): Promise<void> {
    const { now, log } = this.#init
    const givenUp = readMarker(attemptDirectory + GIVEN_UP_MARKER)
    if (givenUp !== undefined) {
      const path = this.pathOf(object, `version-${givenUp}-given-up-${Math.ceil(now() / 1000)}`)
      if (await this.#setAside(attemptDirectory, path))
        log('the state that was given up is kept until an operator discards it', { object, version: givenUp, path })
      return
    }
    const version = readMarker(attemptDirectory + MARKER)
    if (version === undefined) return
    const path = this.pathOf(object, `version-${version}-until-${Math.ceil((now() + KEEP_MS) / 1000)}`)
    try {
      const replacement = readReplacement(attemptDirectory)
      makeDirectories(dirname(path), 0o700)
      if (replacement !== undefined) await writeFile(path + REPLACEMENT, JSON.stringify(replacement), { flush: true })
      if (await this.#setAside(attemptDirectory, path))
        log('the state from before the migration is kept for a day', { object, version, path })
    } catch (error) {
      if (!lacksSpace(error)) throw error
    }
  }

  /** Returns false if the state is gone. */
  async #setAside(attemptDirectory: string, path: string): Promise<boolean> {
    const { data } = this.#init
    await Promise.all([packagesIn(attemptDirectory), join(attemptDirectory, INPUT)].map(removeTree))
    makeDirectories(dirname(path), 0o700)
    if (!moveDirectory(attemptDirectory, path)) return false
    for (const directory of [previousIn(data), data]) await syncOne(directory)
    return true
  }

  /** Deletes the states that have expired or whose space is needed, and publishes the rest. */
  sweep(): Promise<void> {
    return this.#inTurn(() => this.#sweep())
  }

  /** The space that `makeRoom` could free, in bytes. */
  get evictableBytes(): number {
    return this.#listEvictable().reduce((sum, state) => sum + this.#sizeOf(state), 0)
  }

  /**
   * Deletes spare code, and then the oldest states, for work that has run out of space. Resolves with whether that may have helped, and never rejects.
   * @param neededBytes the free space that the work needs. If that is out of reach, all states stay. If it is unknown, one goes.
   */
  async makeRoom(neededBytes = 0): Promise<boolean> {
    const before = this.#evictions
    let isCodeEnough = false
    await this.#inTurn(async () => {
      await this.#sweep()
      // Asking for one byte more than is free removes a bundle even if `neededBytes` is unknown.
      const hasRemovedCode = await this.#removeSpareCode(Math.max(neededBytes, this.#freeBytes() + 1))
      isCodeEnough = hasRemovedCode && this.#freeBytes() >= neededBytes
      if (isCodeEnough) return
      // Some file systems report freed space only later, so the sizes are added up.
      let missingBytes = neededBytes - this.#freeBytes()
      if (missingBytes > this.evictableBytes) return
      for (const state of this.#listEvictable()) {
        if (missingBytes <= 0 && this.#evictions > before) break
        missingBytes -= this.#sizeOf(state)
        await this.#evict(state)
      }
      this.#publish()
    })
    return isCodeEnough || this.#evictions > before
  }

  /** Deletes the code of old releases, which goes before any data because git has it too (SPEC B13). Resolves with whether it deleted any. */
  async #removeSpareCode(neededBytes: number): Promise<boolean> {
    let hasRemoved = false
    while (this.#freeBytes() < neededBytes && (await this.#init.removeSpareCode?.()) === true) hasRemoved = true
    return hasRemoved
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    this.#sweeping = this.#sweeping
      .then(() => (this.#isClosed ? undefined : work()))
      .catch((error) => this.#init.log('a kept state could not be deleted', { reason: errorMessage(error) }))
    return this.#sweeping
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#sweeping
    this.#endSweeps?.()
  }

  async #sweep(): Promise<void> {
    const { data, now } = this.#init
    for (const object of namesIn(previousIn(data)))
      for (const name of namesIn(join(previousIn(data), object)))
        if (name.startsWith(DISCARDED)) await removeTree(join(previousIn(data), object, name))
    const tracked = new Map<string, Tracked>()
    const kept: PreviousState[] = []
    for (const state of listPreviousStates(data)) {
      const { path } = state
      const known = this.#tracked.get(path) ?? (await this.#track(state))
      const keptMs = this.#monotonicNow() - known.since
      if (keptMs >= KEEP_MS && !this.#isNeeded(state)) await this.#discard(state, 'it was kept for a day')
      else {
        if (keptMs - known.storedMs >= PRECISION_MS) await storeCount(path, known, keptMs)
        const untilMs = now() + KEEP_MS - keptMs
        if (Math.abs(untilMs - 1000 * known.until) > PRECISION_MS) known.until = Math.ceil(untilMs / 1000)
        tracked.set(path, known)
        kept.push({ ...state, until: known.until })
      }
    }
    this.#tracked = tracked
    this.#kept = kept
    const evictable = this.#listEvictable()
    await this.#removeSpareCode(2 * Math.max(0, ...evictable.map((one) => this.#sizeOf(one))) + RESERVE_BYTES)
    for (const [at, state] of evictable.entries()) {
      const largestBytes = Math.max(...evictable.slice(at).map((one) => this.#sizeOf(one)))
      if (this.#freeBytes() >= 2 * largestBytes + RESERVE_BYTES) break
      await this.#evict(state)
    }
    this.#publish()
  }

  /** Lists the states that may make way, oldest first. Versions give the order within an object, because the clock may have jumped. */
  #listEvictable(): PreviousState[] {
    const byVersion = this.#kept.toSorted((a, b) => a.version - b.version)
    const queues = Map.groupBy(byVersion, ({ object }) => object)
    const wanted = new Set([...queues.keys()].flatMap((object) => this.#listWanted(object)))
    return this.#kept
      .flatMap(({ object }) => {
        const queue = queues.get(object)!
        const state = queue.shift()!
        const isNewest = queue.length === 0
        return isNewest || this.#isNeeded(state) ? [] : [state]
      })
      .filter(({ path }) => !wanted.has(path))
  }

  #listWanted(object: string): string[] {
    const { data, listRestorable } = this.#init
    return (listRestorable?.(object) ?? []).flatMap((version) => findStateBefore(data, object, version)?.path ?? [])
  }

  async #evict(state: PreviousState): Promise<void> {
    // An order may have arrived while an older state was being deleted.
    if (this.#isNeeded(state)) return
    await this.#discard(state, 'the disk has too little free space')
    this.#kept = this.#kept.filter((one) => one !== state)
    this.#evictions += 1
    await writeFile(`${state.path}.evicted`, '')
  }

  async #discard(state: PreviousState, reason: string): Promise<void> {
    const { object, version } = state
    await discardPreviousState(state)
    this.#init.log('the state from before a migration was deleted', { object, version, reason })
  }

  #sizeOf({ path }: PreviousState): number {
    return this.#tracked.get(path)!.bytes
  }

  #freeBytes(): number {
    return this.#init.freeBytes?.() ?? freeBytes(this.#init.data)
  }

  #publish(): void {
    const { data, now, publish } = this.#init
    const givenUp = listGivenUpStates(data)
    const hasStates = this.#kept.length + givenUp.length > 0
    const { evicted = [], outdated = [] } = Object.groupBy(listNamed(data, EVICTED), ({ until }) =>
      hasStates && now() < 1000 * until ? 'evicted' : 'outdated'
    )
    for (const { path } of outdated) removeFile(path)
    if (hasStates || this.#hasPublished) publish(this.#kept, givenUp, evicted)
    this.#hasPublished = hasStates
    if (hasStates) this.#endSweeps ??= repeatWithoutOverlap(SWEEP_MS, () => this.sweep())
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

function readMarker(marker: string): number | undefined {
  const version = Number(unlessCode(() => readFileSync(marker, 'utf8'), '', 'ENOENT'))
  return version > 0 ? version : undefined
}

async function storeCount(path: string, tracked: Tracked, keptMs: number): Promise<void> {
  tracked.storedMs = Math.floor(keptMs)
  // An operator may have just deleted the state.
  if (!existsSync(path)) return
  // A count that is lost only keeps the state longer.
  await writeFile(path + COUNT, String(tracked.storedMs)).catch(onCode(undefined, 'ENOENT', 'ENOSPC', 'EDQUOT'))
}
