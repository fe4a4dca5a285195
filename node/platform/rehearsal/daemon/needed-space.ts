/** The disk space that a rehearsal needs. A peer that lacks it says so in its annex, so that `deploy` can warn before it signs. */
import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { DriverFields } from '../../../../src/overlay/protocol/annex.ts'
import type { RehearsalScope } from '../../../../src/upgrade/peer-rehearsal.ts'
import { freeBytes, packagesIn, sizeOf } from '../../../base/files/state-files.ts'
import { SpareCode } from '../../applications/spare-code.ts'

const MIB = 1024 * 1024
/** The disk space that a rehearsal leaves to the live service. */
const RESERVE_BYTES = 128 * MIB
/** The number of copies of the state that exist at the same time, including the snapshot. */
const COPIES: Readonly<Record<RehearsalScope, number>> = { all: 4, data: 4, conversions: 2 }
/** The pause between two measurements is this many times their duration, because a state may have millions of files. */
const PAUSE_FACTOR = 200
const LEAST_PAUSE_MS = 5_000
const LONGEST_PAUSE_MS = 3_600_000

export const neededBytes = (stateBytes: number, scope: RehearsalScope = 'all'): number =>
  COPIES[scope] * stateBytes + RESERVE_BYTES

/** Rounds up to two digits, because every change of the annex is sent to all peers. */
function roundUp(count: number): number {
  const unit = 10 ** (Math.floor(Math.log10(count)) - 1)
  return Math.ceil(count / unit) * unit
}

export interface SpaceWatchInit {
  /** The peer's data directory. */
  data: string
  /** Returns the state directory of each object that this peer could have to rehearse. */
  states(): [object: string, directory: string][]
  /** Returns the space of the kept states that would make way for a rehearsal. @default 0 */
  evictableBytes?(): number
  warn(reason: string): void
}

/** Measures the states in the background, and compares their last known sizes with the space that is free now. */
export class SpaceWatch {
  readonly #init: SpaceWatchInit
  readonly #sizes = new Map<string, { bytes: number; dueAt: number }>()
  #lastError = ''

  constructor(init: SpaceWatchInit) {
    this.#init = init
  }

  poll(): Pick<DriverFields, 'rehearsalNeedsMib'> {
    const short: [string, number][] = []
    try {
      for (const [object, directory] of this.#init.states()) {
        const needed = neededBytes(this.#lastSize(object, directory))
        const missing = needed - freeBytes(this.#init.data)
        if (missing <= 0) continue
        if (missing > (this.#init.evictableBytes?.() ?? 0)) short.push([object, roundUp(needed / MIB)])
      }
    } catch (error) {
      this.#warnOnce(error)
    }
    return { rehearsalNeedsMib: short.length === 0 ? undefined : Object.fromEntries(short) }
  }

  #lastSize(object: string, directory: string): number {
    const size = this.#sizes.get(object) ?? { bytes: 0, dueAt: 0 }
    const begun = performance.now()
    if (begun < size.dueAt) return size.bytes
    this.#sizes.set(object, size)
    size.dueAt = Number.POSITIVE_INFINITY
    void sizeOf(directory, packagesIn(directory))
      .then((bytes) => {
        // The copies of a large application share one directory of code.
        const codeBytes = new SpareCode(join(this.#init.data, 'host'), object).measure(directory) ?? 0
        size.bytes = Math.max(0, bytes - codeBytes)
      })
      .catch((error: unknown) => this.#warnOnce(error))
      .finally(() => {
        const now = performance.now()
        size.dueAt = now + Math.min(LONGEST_PAUSE_MS, Math.max(LEAST_PAUSE_MS, PAUSE_FACTOR * (now - begun)))
      })
    return size.bytes
  }

  #warnOnce(error: unknown): void {
    const reason = errorMessage(error)
    if (reason !== this.#lastError) this.#init.warn(reason)
    this.#lastError = reason
  }
}
