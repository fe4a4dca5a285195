/** Lists the earlier states in a peer's data directory (SPEC L25). It needs no running peer. */

import { lstatSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { unlessCode } from '../../../../src/error-codes.ts'
import { tryParseJson } from '../../../../src/text-decoding.ts'

export const DAY_MS = 24 * 3_600_000
/** The suffix of the file that holds a `Replacement`. It lies next to the attempt's directory at first, and then next to the state. */
export const REPLACEMENT = '.replaced.json'

/** Where each kind of state lies. The groups of a pattern are the state's name, its version, and the number that makes the name unique. */
const PLACES = [
  { kind: 'replaced', directory: 'previous', pattern: /^(version-(\d+)-until-(\d+))$/ },
  { kind: 'given up', directory: 'previous', pattern: /^(version-(\d+)-given-up-(\d+))$/ },
  { kind: 'seen', directory: 'kept', pattern: /^((?:replaced-)?version-(\d+)-attempt-(\d+))$/ }
] as const

const replacementSchema = z.object({
  /** The version that took the state's place. */
  by: z.int(),
  /** When the state's version stopped, in Unix milliseconds. */
  at: z.int().min(0).max(8e15)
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
  /** The version that took the state's place, if that is known. After a recovery, it is the state's own version. */
  replacedBy: number | undefined
  /** When the state is expected to be deleted, in Unix seconds. It is undefined if only an operator deletes the state. */
  until: number | undefined
}

export const namesIn = (path: string): string[] => unlessCode(() => readdirSync(path), [], 'ENOENT', 'ENOTDIR')

/** Lists the states of one object or of all objects, oldest first. Versions give the order, because the clock may have jumped. */
export function listEarlierStates(data: string, object?: string): EarlierState[] {
  const states = PLACES.flatMap((place) => {
    const objects = namesIn(join(data, place.directory)).filter((one) => one === (object ?? one))
    return objects.flatMap((one) => listIn(join(data, place.directory, one), one, place))
  })
  return states.sort((a, b) => a.version - b.version || a.stoppedAt - b.stoppedAt)
}

function listIn(directory: string, object: string, { kind, pattern }: (typeof PLACES)[number]): EarlierState[] {
  return namesIn(directory).flatMap((entry) => {
    const [, name, version, serial] = pattern.exec(entry) ?? []
    const path = join(directory, entry)
    const status = name === undefined ? undefined : lstatSync(path, { throwIfNoEntry: false })
    if (name === undefined || status === undefined) return []
    const { by: replacedBy, at = Math.floor(status.mtimeMs) } = readReplacement(join(directory, name)) ?? {}
    const until = kind === 'replaced' ? Number(serial) : undefined
    return [{ kind, object, version: Number(version), name, path, stoppedAt: at, replacedBy, until }]
  })
}

/** Returns undefined for a state that release 0.5.0 has kept. */
export function readReplacement(path: string): Replacement | undefined {
  const text = unlessCode(() => readFileSync(path + REPLACEMENT, 'utf8'), '', 'ENOENT')
  return replacementSchema.safeParse(tryParseJson(text)).data
}
