/** Reads from the upgrade log which services are applications, and what their rollbacks have undone (SPEC L46). */
import { memoize } from '../../caches.ts'
import { decodeVersion, isApplication } from '../version-facts.ts'
import type { LineageVersion, Schema } from '../version-schema.ts'

/** Lists the objects whose newest version belongs to an application. */
export const listApplications = memoize((schema: Schema): readonly string[] =>
  [...schema.lineages.keys()].filter((object) =>
    isApplication(decodeVersion(schema.versions(object).at(-1)!.upgrade).kind)
  )
)

interface ApplicationLog {
  /** The version from which on all versions of the object belong to an application. */
  readonly first: number
  readonly undone: ReadonlySet<number>
}

const NO_APPLICATION: ApplicationLog = { first: Number.POSITIVE_INFINITY, undone: new Set() }

/** A rollback that follows a version of another service replaces nothing, so only the version that it restores shows what it undoes. */
function readVersions(versions: readonly LineageVersion[]): ApplicationLog {
  const undone = new Set<number>()
  let first = Number.POSITIVE_INFINITY
  let restored = Number.POSITIVE_INFINITY
  for (const { version, upgrade } of versions.toReversed()) {
    const { kind, repeats = restored } = decodeVersion(upgrade)
    if (!isApplication(kind)) break
    first = version
    if (version > restored) undone.add(version)
    if (kind === 'rollback') restored = Math.min(restored, repeats)
  }
  return { first, undone }
}

const applicationLogs = memoize(
  (schema: Schema) => new Map(listApplications(schema).map((object) => [object, readVersions(schema.versions(object))]))
)

export const readApplicationLog = (schema: Schema, object: string): ApplicationLog =>
  applicationLogs(schema).get(object) ?? NO_APPLICATION

/** Returns the version whose code a rollback has restored. Any other version is its own origin. */
export function originOf(schema: Schema, object: string, version: number): number {
  const { kind, repeats = version } = decodeVersion(schema.at(object, version)?.upgrade) ?? {}
  return kind === 'rollback' && repeats < version ? originOf(schema, object, repeats) : version
}
