/**
 * A line of the census holds HyperLogLog sketches of the peers that run, simulate or have failed one version of one object
 * (SPEC O21). Lines merge by union. They are immutable, so simulated peers with equal counts can share them.
 */

import { memoize } from '../../caches.ts'
import { shortHash } from '../../names.ts'
import { listOf } from '../../small-map.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { Schema } from '../../upgrade/version-schema.ts'
import { checksum, EMPTY, type Sketch, union } from '../protocol/hyperloglog.ts'
import { MAX_COUNTED_VERSIONS, type MessageOf } from '../protocol/messages.ts'
import type { VersionVector } from '../protocol/version-vector.ts'

export const HOUR_MS = 3_600_000
/** A neighbour's `called` hour is ignored if it is more than this far ahead of this peer's clock. */
const MAX_SKEW_HOURS = 24
const FNV_PRIME = 0x01000193

/**
 * A peer counts under `run` for its current version, under `simulate` if a future simulation object serves the version, and
 * under `failed` if the upgrade was rolled back.
 */
export const COUNTED = ['run', 'simulate', 'failed'] as const
export type Counted = (typeof COUNTED)[number]

/** Identifies one sketch that a peer adds itself to. */
export interface Count {
  object: string
  version: number
  /** The first 16 digits of the entry's hash. */
  entry: string
  what: Counted
}

export interface Line {
  readonly object: string
  readonly version: number
  /** The first 16 digits of the entry's hash. */
  readonly entry: string
  readonly run?: Sketch | undefined
  readonly simulate?: Sketch | undefined
  readonly failed?: Sketch | undefined
  /** The number of fleet-wide `retry` statements for the entry. A new statement invalidates earlier failures. */
  readonly retries: number
  /** The last hour, counted from 1970, in which any peer served a call to this version, or 0 if none is known. */
  readonly called: number
}

/** Returns the key of a line. */
export const keyOf = (object: string, entry: string): string => `${object}/${entry}`

/** A version that has a line in the census. */
export interface CountedVersion {
  /** The key of its line. */
  readonly key: string
  readonly object: string
  /** The first 16 digits of the entry's hash. */
  readonly short: string
  readonly entry: Entry
}

/** The counted versions of a schema, by key and by object. */
export interface CountedVersions {
  readonly byKey: ReadonlyMap<string, CountedVersion>
  readonly byObject: ReadonlyMap<string, readonly CountedVersion[]>
}

/** Returns the versions that the census counts, which are the newest few of each object. */
export const countedVersions = memoize((schema: Schema): CountedVersions => {
  const byObject = new Map<string, CountedVersion[]>()
  for (const [object, versions] of schema.lineages) {
    const counted = versions.slice(-MAX_COUNTED_VERSIONS).map(({ entry }): CountedVersion => {
      const short = shortHash(entry.hash)
      return { key: keyOf(object, short), object, short, entry }
    })
    byObject.set(object, counted)
  }
  const byKey = new Map([...byObject.values()].flat().map((one) => [one.key, one]))
  return { byKey, byObject }
})

/** Returns the sketches that a peer with this record belongs in. */
export function countsOf(record: { objects: VersionVector; left?: boolean | undefined }, log: UpgradeLog): Count[] {
  if (record.left === true) return []
  const counts: Count[] = []
  for (const object in record.objects) {
    const { version, entry, highest, failed } = record.objects[object]!
    if (version > 0) counts.push({ object, version, entry, what: 'run' })
    if (highest <= version && failed.length === 0) continue
    for (const one of log.schema.versions(object)) {
      if (one.version <= version) continue
      const of = { object, version: one.version, entry: shortHash(one.entry.hash) }
      if (version > 0 && one.version <= highest) counts.push({ ...of, what: 'simulate' })
      if (failed.some((failure) => failure.version === one.version)) counts.push({ ...of, what: 'failed' })
    }
  }
  return listOf(counts)
}

/**
 * Returns the union of two lines. If either line already equals the union, that line is returned without being copied, so that
 * peers can share it.
 */
export function mergeLines(line: Line, other: MessageOf<'census'>['lines'][number], time: number): Line {
  const isAhead = other.called > time / HOUR_MS + MAX_SKEW_HOURS
  const called = isAhead ? line.called : Math.max(line.called, other.called)
  const haveSameRetries = other.retries === line.retries
  const run = unionOf(line.run, other.run)
  const simulate = unionOf(line.simulate, other.simulate)
  const failed = haveSameRetries ? unionOf(line.failed, other.failed) : line.failed
  const isUnion = (one: Line): boolean =>
    one.run === run && one.simulate === simulate && one.failed === failed && one.called === called
  if (isUnion(line)) return line
  const { object, version, entry, retries } = line
  if (isUnion(other as Line) && haveSameRetries && other.version === version) return other as Line
  return { object, version, entry, run, simulate, failed, retries, called }
}

/** Returns the most urgent sketch to which a merge has added peers. Peers that the previous epoch counted do not count as added. */
export function mostUrgentNew(line: Line, merged: Line, lastEpoch: Line | undefined): Counted | undefined {
  const isNew = (what: Counted): boolean => {
    const sketch = merged[what]
    if (sketch === undefined || sketch === line[what]) return false
    const last = lastEpoch?.[what]
    if (last === undefined) return true
    const known = union(line[what] ?? EMPTY, last)
    return union(known, sketch) !== known
  }
  return isNew('failed') ? 'failed' : COUNTED.find(isNew)
}

function unionOf(a: Sketch | undefined, b: Sketch | undefined): Sketch | undefined {
  if (a === undefined || b === undefined) return a ?? b
  return union(a, b)
}

/** Returns a 32-bit checksum of a line. The digest of the census is the sum of these checksums. */
export function lineChecksum(key: string, line: Line): number {
  // FNV-1a.
  let sum = 0x811c9dc5
  for (let at = 0; at < key.length; at++) sum = Math.imul(sum ^ key.charCodeAt(at), FNV_PRIME)
  for (const what of COUNTED)
    sum = Math.imul(sum ^ checksum(line[what] ?? EMPTY), FNV_PRIME) + line.retries + line.called
  return sum >>> 0
}
