/** Keeps the earlier states of all objects, and decides when one is deleted (SPEC L25). */

import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { DeletionCause, ReportedDeletion } from '../../../../src/overlay/protocol/annex-reports.ts'
import { freeBytes, sizeOf } from '../../../base/files/state-files.ts'
import { repeatWithoutOverlap } from '../../../base/os/repeating.ts'
import {
  DISCARDED,
  discardState,
  type EarlierState,
  findStateBefore,
  listEarlierStates,
  removeDiscarded
} from './earlier-states.ts'
import { RESERVE_BYTES, type ReplacedState, type StateMark, setAside, takeOverStates } from './replaced-states.ts'
import { DAY_MS, keyOf, StateLedger, type StateLedgerInit } from './state-ledger.ts'

/** The limit for each object. The states that only an operator deletes do not count. */
const MAX_STATES = 5
const SWEEP_MS = 5_000

/** `bytes` includes the files that the state shares with others, and is undefined until it has been measured. */
export type MeasuredState = EarlierState & { bytes: number | undefined }

/** What this process has found out about a state by reading it. */
interface Findings {
  bytes?: number
  isShared?: boolean
  /** What the state with the path `successor` lacks of it. */
  weighed?: { successor: string; lack: number }
}

export interface StateRetentionInit extends StateLedgerInit {
  /** Called whenever the states or the deletions have changed. */
  publish(states: readonly MeasuredState[], deletions: readonly ReportedDeletion[]): void
  /** Whether an operator has ordered a return to the state, which then stays until that is done. */
  isOrdered(state: EarlierState): boolean
  /** Lists the versions that a plain `undo --restore-data` would restore. */
  listRestorable(object: string): number[]
  /** Counts what a state lacks of an earlier one, given their paths. Rejects if they cannot be compared. */
  weighLack(earlier: string, successor: string): Promise<number>
  /** Whether an object is in the middle of a switch, which sharing would slow down. @default false */
  isSwitching?(): boolean
  /** Deletes one bundle that is kept only for a rollback. Resolves with false if there is none. */
  removeSpareCode(): Promise<boolean>
  log(message: string, fields: Record<string, string | number>): void
  /** Returns the free space of the disk in bytes. @default that of `data` */
  freeBytes?(): number
}

/**
 * Owns the earlier states. It deletes one only if a switch has replaced it, and if no reader, order or problem needs it. The
 * *latest* states of an object are its newest one and those that a plain restore would return to. They are exempt from the limit,
 * and a short disk takes them last, and only after a day.
 *
 * Sharing, weighing and deleting take turns in the background. The disk is read periodically, but only while there are states.
 */
export class StateRetention {
  readonly #init: StateRetentionInit
  readonly #ledger: StateLedger
  #states: readonly EarlierState[] = []
  /** The paths of the states that are not among the latest. */
  #older: ReadonlySet<string> = new Set()
  /** The key is the path of the state. */
  readonly #known = new Map<string, Findings>()
  /** The replaced directories that could not be moved yet, by path. */
  readonly #unmoved = new Map<string, ReplacedState>()
  readonly #holds = new Set<{ path: string }>()
  readonly #protections: ((state: EarlierState) => boolean)[] = []
  /** `of` describes the states for which the space was measured. */
  #evictable = { of: '', bytes: 0 }
  #published = JSON.stringify([[], []])
  /** Work that fails is retried in each sweep, but each failure is logged only once. */
  readonly #failures = new Set<string>()
  #endSweeps: (() => void) | undefined
  #turns: Promise<unknown> = Promise.resolve()
  #isClosed = false

  constructor(init: StateRetentionInit) {
    this.#init = init
    this.#ledger = new StateLedger(init)
    // Paths must not change once an attempt may use them.
    this.#try('the states of the previous release could not be renamed', () => takeOverStates(init.data))
  }

  /** Returns the states of an object, oldest first. */
  list(object: string): EarlierState[] {
    return listEarlierStates(this.#init.data, object)
  }

  /** Keeps a state from being deleted or changed while the caller reads it. Only `upstart discard` still deletes it. */
  hold(path: string): Disposable {
    const hold = { path }
    this.#holds.add(hold)
    return { [Symbol.dispose]: () => void this.#holds.delete(hold) }
  }

  /** Keeps the states that a problem names from being deleted, for as long as `isNamed` says so. */
  protect(isNamed: (state: EarlierState) => boolean): void {
    this.#protections.push(isNamed)
  }

  /** Turns a marked directory into an earlier state. If that fails, the directory must stay, and each sweep tries again. */
  async keep(object: string, attemptDirectory: string, mark: StateMark): Promise<'moved' | 'stays'> {
    if (this.#unmoved.has(attemptDirectory)) return 'stays'
    const { now, keepMsOf } = this.#init
    const namedAt = now() + (mark.kind === 'replaced' ? keepMsOf({ object, version: mark.version }) : 0)
    const state = { ...mark, object, attemptDirectory, namedAt }
    const isMoved = await this.#move(state)
    if (!isMoved) this.#unmoved.set(attemptDirectory, state)
    this.#refresh()
    return isMoved ? 'moved' : 'stays'
  }

  async #move(state: ReplacedState): Promise<boolean> {
    const { object, version, kind, attemptDirectory } = state
    // An operator may have discarded the data of a removed service.
    if (!existsSync(attemptDirectory)) return true
    try {
      const path = await setAside(this.#init.data, state)
      this.#init.log(`the state that was ${kind} is kept`, { object, version, path })
      return true
    } catch (error) {
      this.#report(`${attemptDirectory} stays in place, because it could not be moved among the earlier states`, error)
      return false
    }
  }

  /** Lets the states share their files, and deletes those that have expired, exceed the limit or take needed space. It never rejects. */
  async sweep(): Promise<void> {
    await this.#inTurn(async () => {
      const mayWait = this.#freeBytes() >= RESERVE_BYTES
      const mustYield = (): boolean => mayWait && this.#init.isSwitching?.() === true
      await this.#tidy(mustYield)
      if (mustYield()) return
      for (const object of this.#objects) await this.#enforceLimit(object)
      await this.#measureEvictable()
      const sizes = this.#listEvictable().map(({ path }) => this.#knownOf(path).bytes ?? 0)
      // The next upgrade needs room for two copies. No state is given up for that unless the room can be had.
      const wantedBytes = 2 * Math.max(0, ...sizes) + RESERVE_BYTES
      if (this.#states.length > 0) await this.#removeSpareCode(wantedBytes)
      await this.#evictUntil(this.#isInReach(wantedBytes) ? wantedBytes : RESERVE_BYTES)
    })
  }

  /** The space that `makeRoom` could free, in bytes. */
  get evictableBytes(): number {
    return this.#evictable.bytes
  }

  /**
   * Deletes spare code, and then states, for work that has run out of space. Resolves with whether that may have helped, and never rejects.
   * @param neededBytes the free space that the work needs. If that is out of reach, all states stay. If it is unknown, one goes.
   */
  async makeRoom(neededBytes = 0): Promise<boolean> {
    const freeBefore = this.#freeBytes()
    return await this.#inTurn(async () => {
      await this.#tidy()
      if (freeBefore < neededBytes && neededBytes <= this.#freeBytes()) return true
      // Asking for one byte more than is free removes something even if `neededBytes` is unknown.
      const wantedBytes = (): number => Math.max(neededBytes, this.#freeBytes() + 1)
      if ((await this.#removeSpareCode(wantedBytes())) && this.#freeBytes() >= neededBytes) return true
      await this.#measureEvictable()
      return this.#isInReach(neededBytes) && (await this.#evictUntil(wantedBytes()))
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#turns
    this.#endSweeps?.()
  }

  async #inTurn(work: () => Promise<unknown>): Promise<boolean> {
    const turn = this.#turns
      .then(() => (this.#isClosed ? undefined : work()))
      .catch((error) => this.#report('the earlier states could not be tidied', error))
    this.#turns = turn
    return (await turn) === true
  }

  /** Frees the space that can be had without deleting a state early. */
  async #tidy(mustYield = (): boolean => false): Promise<void> {
    for (const [path, state] of this.#unmoved) if (await this.#move(state)) this.#unmoved.delete(path)
    this.#refresh()
    await removeDiscarded(this.#init.data, () => this.#isClosed)
    for (const state of this.#states) this.#knownOf(state.path).bytes ??= await sizeOf(state.path)
    this.#refresh()
    for (const state of this.#states.filter(({ kind }) => kind === 'replaced'))
      if (this.#ledger.keptMs(state) >= this.#init.keepMsOf(state)) await this.#delete(state, 'expired')
    for (const state of this.#states) await this.#share(state, mustYield)
    const latest = this.#objects.flatMap((object) => this.#listLatest(object))
    this.#older = new Set(this.#states.map(({ path }) => path).filter((path) => !latest.includes(path)))
  }

  /** A state that clients may have seen is left out, because it may still be copied into its place. */
  async #share(state: EarlierState, mustYield: () => boolean): Promise<void> {
    const known = this.#knownOf(state.path)
    const related = this.#states.filter(({ object, kind }) => object === state.object && kind !== 'seen')
    if (known.isShared === true || !related.includes(state) || related.length === 1) return
    const mustStop = (): boolean => this.#isClosed || mustYield() || related.some((one) => this.#isHeld(one))
    const others = related.filter((one) => one !== state).map(({ path }) => path)
    const { shareFiles } = await import('../../../base/files/shared-files.ts')
    const spare = join(dirname(state.path), `${DISCARDED}link`)
    known.isShared = await shareFiles(state.path, { others, spare, mustStop }).catch((error) => {
      this.#report(`${state.path} could not share all of its unchanged files`, error)
      return true
    })
  }

  async #enforceLimit(object: string): Promise<void> {
    while (this.#listReplaced(object).length > MAX_STATES) {
      const candidates = this.#listEvictable().filter((one) => one.object === object && !this.#isLatest(one))
      const chosen = await this.#chooseLeastMissed(candidates)
      if (chosen === undefined || !(await this.#delete(chosen, 'limit'))) return
    }
  }

  /** Resolves with whether it has deleted any state. */
  async #evictUntil(neededBytes: number): Promise<boolean> {
    let hasDeleted = false
    // Some file systems report freed space only later, so the sizes are added up too.
    const reachableBytes = this.#freeBytes() + this.evictableBytes
    while (Math.max(this.#freeBytes(), reachableBytes - this.evictableBytes) < neededBytes) {
      const evictable = this.#listEvictable()
      const chosen = (await this.#chooseLeastMissed(evictable.filter((one) => !this.#isLatest(one)))) ?? evictable[0]
      if (chosen === undefined || !(await this.#delete(chosen, 'space'))) break
      hasDeleted = true
      await this.#measureEvictable()
    }
    return hasDeleted
  }

  /** Returns the state whose successor lacks the least of it, because the only intact state may be older than the damaged ones. */
  async #chooseLeastMissed(candidates: readonly EarlierState[]): Promise<EarlierState | undefined> {
    let chosen = candidates[0]
    let least = Number.POSITIVE_INFINITY
    for (const state of candidates.length > 1 ? candidates : []) {
      if (least === 0 || this.#isClosed) break
      const lack = await this.#weigh(state)
      if (lack >= least) continue
      chosen = state
      least = lack
    }
    return chosen
  }

  /** A state that cannot be compared may have anything that its successor lacks. */
  async #weigh({ object, path }: EarlierState): Promise<number> {
    const known = this.#knownOf(path)
    const paths = this.#listReplaced(object).map((one) => one.path)
    const successor = paths[paths.indexOf(path) + 1]
    if (successor === undefined) return Number.POSITIVE_INFINITY
    try {
      if (known.weighed?.successor !== successor)
        known.weighed = { successor, lack: await this.#init.weighLack(path, successor) }
      return known.weighed.lack
    } catch (error) {
      if (!this.#isClosed) this.#report(`${path} could not be compared with its successor`, error)
      return Number.POSITIVE_INFINITY
    }
  }

  /** Resolves with false if the state stays. An order or a problem may have arrived while the states were being weighed. */
  async #delete(state: EarlierState, cause: DeletionCause): Promise<boolean> {
    const { object, version, path } = state
    if (this.#isClosed || this.#isNeeded(state)) return false
    discardState(state)
    if (existsSync(path)) throw new Error(`${path} could not be renamed`)
    this.#ledger.noteDeletion(keyOf(state), cause)
    this.#init.log('an earlier state was deleted', { object, version, cause })
    this.#refresh()
    await removeDiscarded(this.#init.data, () => cause === 'space' || this.#isClosed, object)
    return true
  }

  get #objects(): string[] {
    return [...new Set(this.#states.map(({ object }) => object))]
  }

  #listReplaced(object: string): EarlierState[] {
    return this.#states.filter((one) => one.object === object && one.kind === 'replaced')
  }

  #listLatest(object: string): string[] {
    const states = this.#states.filter((one) => one.object === object)
    const restorable = this.#init.listRestorable(object).map((version) => findStateBefore(states, version))
    return [this.#listReplaced(object).at(-1), ...restorable].flatMap((one) => one?.path ?? [])
  }

  /** A state that has come since the last look is the newest one. */
  #isLatest({ path }: EarlierState): boolean {
    return !this.#older.has(path)
  }

  #isHeld(state: EarlierState): boolean {
    return this.#holds.values().some(({ path }) => path === state.path)
  }

  #isNeeded(state: EarlierState): boolean {
    return this.#isHeld(state) || this.#init.isOrdered(state) || this.#protections.some((isNamed) => isNamed(state))
  }

  /** Lists the states that a short disk may take, oldest first. */
  #listEvictable(): EarlierState[] {
    const unneeded = this.#states.filter((one) => one.kind === 'replaced' && !this.#isNeeded(one))
    return unneeded.filter((one) => this.#ledger.keptMs(one) >= DAY_MS || !this.#isLatest(one))
  }

  /** A file that is shared with a state that stays frees no space. */
  async #measureEvictable(): Promise<void> {
    const evictable = this.#listEvictable().map(({ path }) => path)
    const staying = this.#states.map(({ path }) => path).filter((path) => !evictable.includes(path))
    const of = JSON.stringify([evictable, staying, [...this.#known.values()].map(({ isShared }) => isShared)])
    if (of === this.#evictable.of) return
    const counted = new Set<string>()
    let bytes = 0
    for (const path of evictable.length > 0 ? staying : []) await sizeOf(path, undefined, undefined, counted)
    for (const path of evictable) bytes += await sizeOf(path, undefined, undefined, counted)
    this.#evictable = { of, bytes }
  }

  #isInReach(neededBytes: number): boolean {
    return neededBytes <= this.#freeBytes() + this.evictableBytes
  }

  /** Deletes the code of old releases, which goes before any data because git has it too (SPEC B13). Resolves with whether it deleted any. */
  async #removeSpareCode(neededBytes: number): Promise<boolean> {
    let hasRemoved = false
    while (this.#freeBytes() < neededBytes && (await this.#init.removeSpareCode())) hasRemoved = true
    return hasRemoved
  }

  /** Reads the states from the disk, and stores and publishes what has changed. */
  #refresh(): void {
    const states = this.#ledger.update(listEarlierStates(this.#init.data))
    const { deletions } = this.#ledger
    this.#states = states
    for (const path of this.#known.keys()) if (!states.some((one) => one.path === path)) this.#known.delete(path)
    this.#try('the ledger of the earlier states could not be written', () => this.#ledger.store())
    const measured = states.map((one) => ({ ...one, bytes: this.#knownOf(one.path).bytes }))
    const published = JSON.stringify([measured, deletions])
    if (published !== this.#published) this.#init.publish(measured, [...deletions])
    this.#published = published
    const hasWork = !this.#isClosed && states.length + deletions.length + this.#unmoved.size > 0
    if (!hasWork) this.#endSweeps?.()
    this.#endSweeps = hasWork ? (this.#endSweeps ?? repeatWithoutOverlap(SWEEP_MS, () => this.sweep())) : undefined
  }

  #knownOf(path: string): Findings {
    return this.#known.getOrInsert(path, {})
  }

  #freeBytes(): number {
    return this.#init.freeBytes?.() ?? freeBytes(this.#init.data)
  }

  #try(failure: string, work: () => void): void {
    try {
      work()
    } catch (error) {
      this.#report(failure, error)
    }
  }

  #report(failure: string, error: unknown): void {
    const reason = errorMessage(error)
    if (!this.#failures.has(failure)) this.#init.log(failure, { reason })
    this.#failures.add(failure)
  }
}
