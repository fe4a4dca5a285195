/** Lists, finds and deletes the earlier states in a peer's data directory (SPEC L25). It needs no running peer. */

import { lstatSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import { unlessCode } from '../../../../src/error-codes.ts'
import { tryParseJson } from '../../../../src/text-decoding.ts'
import { moveDirectory } from '../../../base/files/directories.ts'
import { removeGradually } from '../../../base/files/gradual-removal.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { COUNT, keyOf, readLedger } from './state-ledger.ts'

/** The suffix of the file that holds a `Replacement`. It lies next to the attempt's directory at first, and then next to the state. */
export const REPLACEMENT = '.replaced.json'
/** Release 0.12.0 deletes a state without this suffix after a day. The suffix is no part of the state's name. */
export const KEPT = '.kept'
/** A state gets this prefix before it is deleted, so that a partly deleted state never looks complete. */
export const DISCARDED = 'discarded-'

/** Where each kind of state lies. The groups of a pattern are the state's name, its version, and the number that makes the name unique. */
const PLACES = [
  { kind: 'replaced', directory: 'previous', pattern: /^(version-(\d+)-until-(\d+))(?:\.kept)?$/ },
  { kind: 'given up', directory: 'previous', pattern: /^(version-(\d+)-given-up-(\d+))$/ },
  { kind: 'seen', directory: 'kept', pattern: /^((?:replaced-)?version-(\d+)-attempt-(\d+))$/ }
] as const

export const STATE_DIRECTORIES: readonly string[] = [...new Set(PLACES.map(({ directory }) => directory))]

const replacementSchema = z.object({
  /** The version that took the state's place. */
  by: z.int(),
  /** When the state's version stopped, in Unix milliseconds. */
  at: z.int().min(0).max(8e15),
  /** See `EarlierState`. Release 0.12.0 has not stored it. */
  rank: z.int().optional()
})

export type Replacement = z.infer<typeof replacementSchema>

export interface EarlierState {
  /**
   * A switch has `replaced` the state, or a restore has `given up` its writes. A `seen` state belongs to a failed attempt or an
   * overlap, and may have writes that the running version lacks (SPEC L22, Y38).
   */
  kind: (typeof PLACES)[number]['kind']
  object: string
  /** The version that wrote the state. */
  version: number
  /** It is unique for the object, and never changes. */
  name: string
  path: string
  /** When the state was last in use, in Unix milliseconds. */
  stoppedAt: number
  /** Orders the states. It differs from `stoppedAt` only if the clock has jumped back. */
  rank: number
  /** The version that took the state's place, if that is known. After a recovery, it is the state's own version. */
  replacedBy: number | undefined
  /** When the state is expected to be deleted, in Unix seconds. It is undefined if only an operator deletes the state. */
  until: number | undefined
}

export const namesIn = (path: string): string[] => unlessCode(() => readdirSync(path), [], 'ENOENT', 'ENOTDIR')

/** Lists the states of one object or of all objects, oldest first. */
export function listEarlierStates(data: string, object?: string): EarlierState[] {
  const states = PLACES.flatMap((place) => {
    const objects = namesIn(join(data, place.directory)).filter((one) => one === (object ?? one))
    return objects.flatMap((one) => listIn(join(data, place.directory, one), one, place))
  })
  const counted = readLedger(data).states
  for (const state of states) state.until = counted[keyOf(state)]?.until ?? state.until
  return states.sort((a, b) => a.rank - b.rank || a.version - b.version)
}

function listIn(directory: string, object: string, { kind, pattern }: (typeof PLACES)[number]): EarlierState[] {
  return namesIn(directory).flatMap((entry) => {
    const [, name, version, serial] = pattern.exec(entry) ?? []
    if (name === undefined) return []
    const path = join(directory, entry)
    const status = lstatSync(path, { throwIfNoEntry: false })
    if (status === undefined) return []
    const { by, at = Math.floor(status.mtimeMs), rank = at } = readReplacement(join(directory, name)) ?? {}
    const until = kind === 'replaced' ? Number(serial) : undefined
    return [{ kind, object, version: Number(version), name, path, stoppedAt: at, rank, replacedBy: by, until }]
  })
}

/** Returns undefined for a state that release 0.5.0 has kept, and for one that no switch has replaced. */
export function readReplacement(path: string): Replacement | undefined {
  const text = unlessCode(() => readFileSync(path + REPLACEMENT, 'utf8'), '', 'ENOENT')
  return replacementSchema.safeParse(tryParseJson(text)).data
}

/**
 * Returns the state that an object had when it first went beyond a version. A peer that has skipped that version has the state of
 * an earlier one. Any older state would give up the writes to good versions too.
 * @param states those of one object, oldest first
 */
export function findStateBefore(states: readonly EarlierState[], version: number): EarlierState | undefined {
  return states.findLast((one) => {
    if (one.version === version) return one.kind !== 'seen'
    return one.kind === 'replaced' && one.version < version && version < (one.replacedBy ?? 0)
  })
}

/** Returns the name by which the directive of a restore refers to a state. Release 0.12.0 refuses a directive with any other form. */
export const nameInOrder = ({ name }: EarlierState): string => name.replace('-given-up-', '-until-')

/** Makes a state disappear in one step. `removeDiscarded` then frees its space. */
export function discardState({ path, name }: EarlierState): void {
  moveDirectory(path, join(dirname(path), DISCARDED + name))
}

/**
 * Removes what discarded states have left behind, and the files with which release 0.12.0 has noted its evictions.
 * @param isUrgent whether the space is needed at once, although that may stall the services on the same disk
 */
export async function removeDiscarded(data: string, isUrgent: () => boolean, object?: string): Promise<void> {
  for (const directory of STATE_DIRECTORIES.map((one) => join(data, one)))
    for (const parent of (object === undefined ? namesIn(directory) : [object]).map((one) => join(directory, one)))
      for (const entry of namesIn(parent)) {
        if (entry.endsWith('.evicted')) removeFile(join(parent, entry))
        if (!entry.startsWith(DISCARDED)) continue
        for (const suffix of [COUNT, REPLACEMENT]) removeFile(join(parent, entry.slice(DISCARDED.length) + suffix))
        await removeGradually(join(parent, entry), { isUrgent })
      }
}
