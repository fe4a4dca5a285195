/** Records how long each earlier state has been kept, and which states have been deleted (SPEC L25). */

import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import { unlessCode } from '../../../../src/error-codes.ts'
import {
  type DeletionCause,
  deletedStateSchema,
  MAX_DELETED_STATES,
  type ReportedDeletion
} from '../../../../src/overlay/protocol/annex-reports.ts'
import { tryParseJson } from '../../../../src/text-decoding.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'

export const DAY_MS = 24 * 3_600_000
/** The suffix of the file next to a state in which release 0.12.0 has counted its milliseconds. */
export const COUNT = '.kept-ms'
const FILE = 'earlier-states.json'
/** How often the counts are stored. The published time of a deletion may be off by as much. */
const PRECISION_MS = 600_000

const ledgerSchema = z.object({
  states: z.record(
    z.string(),
    z.object({ object: z.string(), version: z.int(), keptMs: z.number(), until: z.int().optional() })
  ),
  deletions: z.array(deletedStateSchema)
})

type Ledger = z.infer<typeof ledgerSchema>

/** What the ledger needs to know of an earlier state. */
interface CountedState {
  object: string
  version: number
  name: string
  path: string
  /** It is undefined if only an operator deletes the state. */
  until: number | undefined
}

export const keyOf = ({ object, name }: CountedState): string => `${object}/${name}`

const readText = (path: string): string => unlessCode(() => readFileSync(path, 'utf8'), '', 'ENOENT')

/** A ledger that is lost or damaged only keeps the states longer. */
export const readLedger = (data: string): Ledger =>
  ledgerSchema.safeParse(tryParseJson(readText(join(data, FILE)))).data ?? { states: {}, deletions: [] }

export interface StateLedgerInit {
  data: string
  /** Returns the wall-clock time in milliseconds. */
  now(): number
  /** Returns the time on a monotonic clock in milliseconds. */
  monotonicNow(): number
  /** Returns how long a state is kept that a switch has replaced. */
  keepMsOf(state: Pick<CountedState, 'object' | 'version'>): number
}

/**
 * Counts on the monotonic clock while the peer runs, because a wall clock that jumps ahead must not delete the only copy of lost
 * rows. A state that is in the ledger but not on the disk was deleted by an operator, perhaps while the peer was stopped.
 */
export class StateLedger {
  readonly #init: StateLedgerInit
  readonly #ledger: Ledger
  /** The time on the monotonic clock at which each state's count began. */
  readonly #since = new Map<string, number>()
  #stored: string

  constructor(init: StateLedgerInit) {
    this.#init = init
    this.#ledger = readLedger(init.data)
    this.#stored = JSON.stringify(this.#ledger)
  }

  /** The deletions of the last day, oldest first. */
  get deletions(): readonly ReportedDeletion[] {
    return this.#ledger.deletions
  }

  keptMs(state: CountedState): number {
    const now = this.#init.monotonicNow()
    return now - this.#since.getOrInsertComputed(keyOf(state), () => now - this.#readCount(state))
  }

  #readCount(state: CountedState): number {
    const stored = this.#ledger.states[keyOf(state)]?.keptMs
    if (stored !== undefined) return stored
    const text = readText(join(dirname(state.path), state.name + COUNT))
    return /^\d+$/.test(text) ? Number(text) : 0
  }

  /** Takes note of the states that are on the disk, and returns them with their current ends. */
  update<State extends CountedState>(states: readonly State[]): State[] {
    const ledger = this.#ledger
    const present = new Set(states.map(keyOf))
    for (const key of Object.keys(ledger.states)) if (!present.has(key)) this.noteDeletion(key, 'operator')
    ledger.deletions = ledger.deletions.filter(([, , , at]) => Math.abs(this.#init.now() - at) < DAY_MS)
    return states.map((state) => {
      const { object, version } = state
      const until = state.until === undefined ? undefined : this.#predictEnd(state)
      const keptMs = until === undefined ? 0 : PRECISION_MS * Math.floor(this.keptMs(state) / PRECISION_MS)
      ledger.states[keyOf(state)] = { object, version, keptMs, until }
      return { ...state, until }
    })
  }

  #predictEnd(state: CountedState): number {
    const endMs = this.#init.now() + this.#init.keepMsOf(state) - this.keptMs(state)
    const known = this.#ledger.states[keyOf(state)]?.until ?? 0
    return Math.abs(endMs - 1000 * known) > PRECISION_MS ? Math.ceil(endMs / 1000) : known
  }

  noteDeletion(key: string, cause: DeletionCause): void {
    const { states, deletions } = this.#ledger
    const deleted = states[key]
    if (deleted === undefined) return
    // The history tells the deletions apart by their times.
    const at = Math.max(this.#init.now(), (deletions.at(-1)?.[3] ?? 0) + 1)
    deletions.push([deleted.object, deleted.version, cause, at])
    if (deletions.length > MAX_DELETED_STATES) deletions.shift()
    delete states[key]
    this.#since.delete(key)
  }

  /** Writes the ledger if it has changed. */
  store(): void {
    const text = JSON.stringify(this.#ledger)
    if (text !== this.#stored) writeAtomically(join(this.#init.data, FILE), text, { mode: 0o600 })
    this.#stored = text
  }
}
