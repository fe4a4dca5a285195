/** Reads from the upgrade log which versions of an application have been neither replaced nor rolled back (SPEC L46). */
import { memoize } from '../../caches.ts'
import { decodeVersion, isApplication } from '../version-facts.ts'
import { countBelow } from '../version-order.ts'
import type { LineageVersion, Schema } from '../version-schema.ts'

/** Lists the objects whose newest version belongs to an application. */
export const listApplications = memoize((schema: Schema): readonly string[] =>
  [...schema.lineages.keys()].filter((object) =>
    isApplication(decodeVersion(schema.versions(object).at(-1)!.upgrade).kind)
  )
)

/**
 * Yields those versions, newest first, back to the last version that is no application's. A rollback that follows a version of another
 * service replaces nothing, so only the version that it restores shows what it takes back.
 */
export function* walkStanding(schema: Schema, object: string): Generator<LineageVersion> {
  const versions = schema.versions(object)
  let restored = Number.POSITIVE_INFINITY
  for (let at = versions.length - 1; at >= 0; at--) {
    const one = versions[at]!
    const { kind, repeats } = decodeVersion(one.upgrade)
    if (!isApplication(kind)) return
    if (one.version <= restored && !schema.replaced.has(one.entry.hash)) yield one
    if (kind === 'rollback') restored = Math.min(restored, repeats ?? restored)
  }
}

/** The standing versions of each application, oldest first. */
const listStanding = memoize(
  (schema: Schema) =>
    new Map(listApplications(schema).map((object) => [object, [...walkStanding(schema, object)].reverse()]))
)

/** Like `findStanding`, for the versions below `version`. Its cost does not depend on the number of later versions. */
export function findStandingBefore(
  schema: Schema,
  object: string,
  version: number,
  fits: (one: LineageVersion) => boolean
): LineageVersion | undefined {
  const standing = listStanding(schema).get(object) ?? []
  for (let at = countBelow(standing, version) - 1; at >= 0; at--) if (fits(standing[at]!)) return standing[at]
  return undefined
}

/** Returns the newest standing version that has a property. */
export function findStanding(
  schema: Schema,
  object: string,
  fits: (one: LineageVersion) => boolean
): LineageVersion | undefined {
  for (const one of walkStanding(schema, object)) if (fits(one)) return one
  return undefined
}

/** Returns the version whose code a rollback has restored. Any other version is its own origin. */
export function originOf(schema: Schema, object: string, version: number): number {
  const { kind, repeats = version } = decodeVersion(schema.at(object, version)?.upgrade) ?? {}
  return kind === 'rollback' && repeats < version ? originOf(schema, object, repeats) : version
}

/** Whether a host at version `held` has yet to get the code of version `wanted`. */
export const lacksCodeOf = (schema: Schema, object: string, held: number, wanted: number): boolean =>
  held < wanted && originOf(schema, object, held) !== originOf(schema, object, wanted)
