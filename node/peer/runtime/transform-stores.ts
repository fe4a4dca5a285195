/** Gives a transform function access to the copy of the old state and to the new state (SPEC H8). */
import { existsSync } from 'node:fs'
import { Refusal } from '../../../src/errors.ts'
import type {
  KeyValueStore,
  LinkState,
  SkippedVersion,
  TransformContext,
  Value
} from '../../../src/versions/author-api.ts'
import { HOST_COPIER, type WithCopier } from '../../../src/versions/host-copier.ts'
import { CHAIN_SPACE, QuarantineMarks, simulationSpace } from '../../../src/versions/state-store.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { copyInto, copyTree } from '../../base/files/mirror.ts'
import { filesOf, ObjectState } from '../../base/sqlite/object-state.ts'
import type { TransformPlan } from '../process-protocol/host.ts'
import type { ApplicationSteps } from './extension.ts'

export const OBJECT = 'object'
/** The smallest increase in progress that is reported to operators, as a fraction of the whole. */
const PROGRESS_STEP = 0.01

export interface TransformOutward {
  log(message: string, fields: Record<string, Value>): void
  progress(fraction: number): void
  /** It is required for the migration of an application. */
  applications?: ApplicationSteps
}

/**
 * The two stores of one transform: the copy of the old state, which is disposable, and the new state. Neither store syncs its
 * writes, so the caller must sync the new state before using it.
 */
export class TransformStores {
  readonly old: ObjectState
  readonly fresh: ObjectState
  /** The key of the last entry that the transform function has read. */
  lastRead: string | null = null
  /** The key of the entry that the transform function appears to be processing, or null once it has iterated to the end of a list. */
  reading: string | null = null
  readonly #plan: TransformPlan
  readonly #input: string
  readonly #outward: TransformOutward

  /** @param input the directory that holds the copy of the old state */
  constructor(plan: TransformPlan, input: string, outward: TransformOutward) {
    this.#plan = plan
    this.#input = input
    this.#outward = outward
    this.old = new ObjectState(input, { bulk: true })
    try {
      this.fresh = new ObjectState(plan.newDirectory, { bulk: true })
    } catch (error) {
      this.old.drop()
      throw error
    }
  }

  close(): void {
    try {
      this.fresh.close()
    } finally {
      // Dropping the store also discards uncommitted writes that the transform function made to the copy.
      this.old.drop()
    }
  }

  /** Closes both stores without committing, so that closing succeeds even on a full disk. */
  drop(): void {
    this.fresh.drop()
    this.old.drop()
  }

  /**
   * Copies the state of the simulation objects that keep running after the upgrade. They serve older or newer versions, and
   * will delegate to the new object.
   */
  async carryOver(): Promise<void> {
    const marks = new QuarantineMarks(this.old.space(CHAIN_SPACE))
    const kept = new QuarantineMarks(this.fresh.space(CHAIN_SPACE))
    for (const version of marks.started()) {
      if (!this.#plan.carried.includes(version)) continue
      kept.start(version)
      const reason = marks.quarantined(version)
      if (reason !== null) kept.quarantine(version, reason)
      await this.#copy(simulationSpace(version))
    }
  }

  async #copy(space: string): Promise<void> {
    this.fresh.copySpace(this.old, space)
    const files = filesOf(this.#input, space)
    if (existsSync(files)) await copyTree(files, filesOf(this.#plan.newDirectory, space))
  }

  context(): TransformContext {
    const { from, to, peer, group } = this.#plan
    const skipped: SkippedVersion[] = []
    for (const version of this.#plan.skipped) {
      const past = this.#linkState(this.fresh, simulationSpace(version))
      skipped.push({ version, future: this.#future(version), past })
    }
    let shown = -1
    return {
      from,
      to,
      peer,
      group,
      old: watched(this.#linkState(this.old, OBJECT), this),
      future: this.#future(to),
      new: this.#linkState(this.fresh, OBJECT),
      past: this.#linkState(this.fresh, simulationSpace(from)),
      skipped,
      progress: (fraction) => {
        if (!(fraction >= 0 && fraction <= 1)) throw new RangeError(`progress must be between 0 and 1, got ${fraction}`)
        if (fraction - shown < PROGRESS_STEP && fraction !== 1) return
        shown = fraction
        this.#outward.progress(fraction)
      },
      log: (message, fields = {}) => this.#outward.log(message, fields)
    }
  }

  /**
   * Marks the past simulation objects as started, because the transform function has created their state. Their `initial`
   * method runs only on nodes that never ran the old version.
   */
  finish(): void {
    const marks = new QuarantineMarks(this.fresh.space(CHAIN_SPACE))
    for (const version of [this.#plan.from, ...this.#plan.skipped]) marks.start(version)
  }

  #linkState(state: ObjectState, space: string): WithCopier {
    const directory = filesOf(state === this.old ? this.#input : this.#plan.newDirectory, space)
    makeDirectories(directory)
    return { directory, state: state.space(space), [HOST_COPIER]: copyInto }
  }

  /**
   * Returns the state of a future simulation object, or null if there is none. The store is the source of truth for which
   * future simulation objects were started, because the daemon may have crashed before recording a start.
   */
  #future(version: number): LinkState | null {
    const marks = new QuarantineMarks(this.old.space(CHAIN_SPACE))
    if (!marks.isStarted(version)) return null
    const reason = marks.quarantined(version)
    if (reason === null) return this.#linkState(this.old, simulationSpace(version))
    if (!this.#plan.futures.includes(version)) return null
    throw missedCalls(version, reason)
  }
}

export const missedCalls = (version: number, reason: string): Refusal =>
  new Refusal(
    'Quarantined',
    `the adapter for future version ${version} missed calls (${reason}); retry the upgrade with --discard-future to discard that adapter's state`
  )

/**
 * Wraps a store to track which entry the transform function is reading. Lookups made while it iterates over a list are
 * attributed to the current entry of that list.
 */
function watched(link: LinkState, reads: Pick<TransformStores, 'lastRead' | 'reading'>): LinkState {
  const { state } = link
  let lists = 0
  function* entries(options?: Parameters<KeyValueStore['entries']>[0]): Iterable<[string, Value]> {
    const outer = lists === 0 ? null : reads.reading
    lists += 1
    try {
      for (const entry of state.entries(options)) {
        reads.lastRead = entry[0]
        reads.reading = outer ?? entry[0]
        yield entry
      }
      // This line is not reached if the caller's loop body throws, so `reading` still names the entry that failed.
      reads.reading = outer
    } finally {
      lists -= 1
    }
  }
  const get = (key: string): Value => {
    if (lists === 0) reads.reading = String(key)
    return state.get(key)
  }
  return { ...link, state: { ...state, get, entries } }
}
