/**
 * The state of the test object that simulated hosts run in order to detect data loss (SPEC M14). It counts client writes, in
 * total and per version. Every write must be visible at every version. Each write also has a part that only its own version can
 * represent. That part is stored in the object or in that version's simulation object, and must survive crashes and upgrades
 * for as long as the version is served.
 */
import { SmallMap } from '../../src/small-map.ts'

/** The versions that a process serves: the object's own version, and the versions of its past and future simulation objects. */
export interface ServedVersions {
  version: number
  past: readonly number[]
  future: readonly number[]
}

export const listVersions = ({ version, past, future }: ServedVersions): number[] => [...past, version, ...future]
export const countVersions = ({ past, future }: ServedVersions): number => past.length + 1 + future.length
/** Returns `listVersions(links)[index]` without allocating an array. */
export function versionAt({ version, past, future }: ServedVersions, index: number): number {
  if (index < past.length) return past[index]!
  return index === past.length ? version : future[index - past.length - 1]!
}
export const hosts = (links: ServedVersions, version: number): boolean =>
  links.version === version || links.past.includes(version) || links.future.includes(version)

export class Contents {
  /** The total number of writes. */
  writes = 0
  /** The number of writes that were made at each version. */
  readonly own = new SmallMap<number, number>()

  write(version: number): void {
    this.writes += 1
    this.own.set(version, (this.own.get(version) ?? 0) + 1)
  }

  copy(): Contents {
    const copy = new Contents()
    copy.writes = this.writes
    for (const [version, count] of this.own) copy.own.set(version, count)
    return copy
  }

  forget(versions: Iterable<number>): void {
    for (const version of versions) this.own.delete(version)
  }

  /** Returns the later versions whose simulation objects have state of their own, in ascending order. */
  above(version: number): number[] {
    return [...this.own.keys()].filter((one) => one > version).sort((a, b) => a - b)
  }

  /** Returns the result of a transform function that receives the state of only the listed future simulation objects. */
  transformed(version: number, futures: readonly number[]): Contents {
    const made = new Contents()
    made.writes = this.writes
    for (const [one, count] of this.own) if (one <= version || futures.includes(one)) made.own.set(one, count)
    return made
  }
}

/**
 * Describes the writes that are missing from an object when it starts serving, or returns undefined if no write is missing.
 * @param withheld the future simulation objects whose state is kept although they are not served
 */
export function lost(
  links: ServedVersions,
  held: Contents,
  acknowledged: Contents,
  withheld: readonly number[]
): string | undefined {
  if (held.writes !== acknowledged.writes)
    return `serves with ${held.writes} of ${acknowledged.writes} acknowledged writes`
  if (held.own.size === 0 && acknowledged.own.size === 0) return undefined
  for (const version of listVersions(links)) {
    const has = held.own.get(version) ?? 0
    const should = acknowledged.own.get(version) ?? 0
    if (has !== should) return `has ${has} of the ${should} writes that were made at version ${version}`
  }
  const dropped = acknowledged
    .above(links.version)
    .find((version) => !links.future.includes(version) && !withheld.includes(version))
  return dropped === undefined
    ? undefined
    : `serves without the adapter for version ${dropped}, through which ${acknowledged.own.get(dropped)} writes were made`
}
