/**
 * Validates upgrades that replace other upgrades, after an abort or to resolve a fork (SPEC R1 to R3). Every peer checks that
 * the replacing entry has an upgrade path from each version that a node may be running. The check uses only the peer's upgrade
 * log. It also decides which later upgrades an abort stops until it is replaced (SPEC L11).
 */
import { Refusal } from '../errors.ts'
import type { Entry } from './manifest.ts'
import type { LineageVersion, Schema } from './version-schema.ts'

export interface Ancestry {
  get(hash: string): Entry | undefined
  /** Returns the schema as of the entry with this hash. */
  schemaAt(hash: string): Schema
}

/**
 * @param ancestry must know all entries that `entry` replaces
 * @throws Refusal Malformed if a node may be running a version from which `entry` has no upgrade path
 */
export function checkReplacement(entry: Entry, ancestry: Ancestry): void {
  const replaces = new Set(entry.manifest.replaces)
  const strayWay = entry.manifest.classes.find((upgrade) => upgrade.ways !== undefined)
  if (replaces.size === 0) {
    if (strayWay === undefined) return
    throw new Refusal(
      'Malformed',
      `version ${entry.version} replaces nothing, so class ${strayWay.to} needs no "ways"`,
      { fix: 'remove "ways", or list the replaced versions in "replaces"' }
    )
  }
  checkClosed(entry, replaces, ancestry)
  const before = ancestry.schemaAt(entry.parent)
  const after = before.after(entry)
  for (const hash of replaces) {
    const replaced = ancestry.get(hash)!
    for (const [lineage, version] of introducedVersions(replaced, ancestry)) {
      const onBranch = before.versions(lineage).length === 0
      // The class exists only on the other branch of a fork, so nothing on this branch can replace it.
      if (onBranch) continue
      const target = after.versions(lineage).at(-1)!
      if (target.entry !== entry) {
        throw new Refusal(
          'Malformed',
          `version ${entry.version} replaces version ${replaced.version} (${hash.slice(0, 12)}), which upgraded class ${version.className}`,
          { fix: 'upgrade that class, too' }
        )
      }
      checkUpgradePaths(entry, lineage, target, [version, ...possibleVersions(before, lineage, replaces)], after)
    }
  }
}

/** Checks that the descendants of a replaced entry are replaced too. A descendant is exempt if it already replaces the same entry. */
function checkClosed(entry: Entry, replaces: ReadonlySet<string>, ancestry: Ancestry): void {
  const above: Entry[] = []
  const oldest = Math.min(...[...replaces].map((hash) => ancestry.get(hash)!.version))
  for (let one = ancestry.get(entry.parent); one !== undefined; one = ancestry.get(one.parent)) {
    if (one.version < oldest) return
    if (replaces.has(one.hash)) {
      const left = above.find((a) => !replaces.has(a.hash) && !a.manifest.replaces?.includes(one!.hash))
      if (left !== undefined) {
        throw new Refusal(
          'Malformed',
          `version ${entry.version} replaces version ${one.version}, but not version ${left.version} (${left.hash.slice(0, 12)}), which builds on it`,
          { fix: 'list both versions in "replaces"' }
        )
      }
    }
    above.push(one)
  }
}

/**
 * Returns the versions that a node may be running before it applies this entry. These are the newest version that has not been
 * replaced, plus all later versions.
 */
function possibleVersions(before: Schema, lineage: string, replaces: ReadonlySet<string>): LineageVersion[] {
  const versions = before.versions(lineage)
  const isReplaced = (one: LineageVersion) => replaces.has(one.entry.hash) || before.replaced.has(one.entry.hash)
  const newest = versions.findLastIndex((one) => !isReplaced(one))
  return versions.slice(Math.max(0, newest))
}

/** Returns the class versions that a replaced entry introduced, each with its lineage. */
function introducedVersions(replaced: Entry, ancestry: Ancestry): [string, LineageVersion][] {
  const found: [string, LineageVersion][] = []
  for (const [lineage, versions] of ancestry.schemaAt(replaced.hash).lineages) {
    const version = versions.at(-1)!
    if (version.entry === replaced) found.push([lineage, version])
  }
  return found
}

function checkUpgradePaths(
  entry: Entry,
  lineage: string,
  target: LineageVersion,
  holdable: readonly LineageVersion[],
  after: Schema
): void {
  const lacking = holdable.find((one) => after.wayTo(lineage, target, one.entry.hash) === undefined)
  if (lacking === undefined) return
  throw new Refusal(
    'Malformed',
    `version ${entry.version}, class ${target.className}: there is no upgrade path from version ${lacking.version} (${lacking.className}, entry ${lacking.entry.hash.slice(0, 12)}), which some nodes may be running`,
    { fix: 'add a migration from that version to "ways"' }
  )
}

/** What decides whether an abort stops an entry. */
export interface AbortScope {
  readonly classes: readonly { readonly object: string }[]
  /** This is undefined unless the entry is a version of an application. */
  readonly application?: 'release' | 'rollback' | undefined
}

export const sharesService = (one: AbortScope, other: AbortScope): boolean =>
  one.classes.some(({ object }) => other.classes.some((own) => own.object === object))

/**
 * Whether an abort that nothing has replaced stops a later entry. An application is independent of all other services. Once another
 * service has followed an aborted release, a replacement would have to contain that service too (R1). The next release then takes
 * the place of the replacement, and peers skip to it.
 * @param later the entries after the aborted one, up to and including `entry`. Only as many as necessary are read.
 */
export function doesAbortStop(aborted: AbortScope, entry: AbortScope, later: Iterable<AbortScope>): boolean {
  if (!sharesService(aborted, entry)) return (aborted.application ?? entry.application) === undefined
  if (aborted.application === undefined) return true
  let isPassed = false
  for (const one of later) {
    const isOwn = sharesService(aborted, one)
    isPassed ||= !isOwn
    if (!isPassed) continue
    if (entry.application !== undefined) return false
    if (isOwn && one.application === 'release') return false
  }
  return true
}

/** Like `doesAbortStop`, for the last of the later entries. If there are none, the aborted entry itself is meant. */
export const doesAbortReach = (aborted: AbortScope, later: readonly AbortScope[]): boolean =>
  later.length === 0 || doesAbortStop(aborted, later.at(-1)!, later)
