/**
 * Finds the migrations that lead from each version that a peer may run to the newest version of a class (SPEC R2, R3). A
 * version that replaces other versions starts with the code of that newest version, so it reuses these migrations.
 *
 * Each way chains the migrations of the versions that it skips. From an abandoned branch, it begins with the reverse migration of
 * that branch. Migrations that are commands cannot be chained, so the author has to write such a way.
 */
import { shortHash } from '../../../src/names.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../src/upgrade/version-schema.ts'
import { buildLog, type Parent } from '../pack/parent-files.ts'
import { findRestored } from '../pack/rollback/restored-class.ts'

/** One migration that an earlier version has shipped. */
export interface Hop {
  from: number
  to: number
  /** The upgrade that has the migration. If the hop leaves a branch, the migration is in the rollback of that upgrade. */
  entry: Parent
  upgrade: ClassUpgrade
  module: string
  leavesBranch?: true
  /** After a hop that has left a branch, the versions that this hop skips. */
  skips?: number[]
  /** If the migration is the reverse migration of a rollback, the version whose author wrote it. */
  reverses?: { entry: Parent; upgrade: ClassUpgrade }
}

export interface UpgradePath {
  /** The key in `ways`: the version's number, or the prefix of its hash if several entries have that number. */
  name: string
  /** The migrations in order, or undefined if only the author can tell how the state has to be converted. */
  hops: Hop[] | undefined
}

export interface KnownUpgrades {
  /** The upgrades that the new version builds on, starting with version 1. */
  chain: readonly Parent[]
  /** The upgrades on the other branches of an unresolved fork. */
  rivals: readonly Parent[]
}

/** Returns the name by which upgrade.ts refers to an earlier upgrade. */
export function nameEntry(hash: string, { chain, rivals }: KnownUpgrades): string {
  const version = chain.find((one) => one.hash === hash)?.content.version
  const isUnique = version !== undefined && rivals.every(({ content }) => content.version !== version)
  return isUnique ? String(version) : shortHash(hash)
}

/** The versions of one class on the chain, and the paths to the newest of them. */
class Lineage {
  readonly #known: KnownUpgrades
  readonly #schema: Schema
  readonly #object: string
  readonly #versions: readonly LineageVersion[]

  constructor(known: KnownUpgrades, schema: Schema, object: string) {
    this.#known = known
    this.#schema = schema
    this.#object = object
    this.#versions = schema.versions(object)
  }

  #locate({ version, upgrade }: LineageVersion) {
    return { entry: this.#known.chain[version - 1]!, upgrade }
  }

  /** Follows the longest steps, since a peer that skips a version should not depend on the migration of that version. */
  pathFrom(hash: string): Hop[] | undefined {
    if (hash === this.#versions.at(-1)!.entry.hash) return []
    const wayTo = (one: LineageVersion) => this.#schema.wayTo(this.#object, one, hash)
    const restoredBy = (one: LineageVersion) => findRestored(this.#locate(one), this.#known.chain)
    // A server has no adapters that could have stored something, so a member that runs the restored code keeps its data.
    const isSame = (one: LineageVersion) =>
      decodeVersion(one.upgrade).server !== undefined && restoredBy(one)?.entry.hash === hash
    const at = this.#versions.findLastIndex((one) => wayTo(one) !== undefined || isSame(one))
    if (at < 0) return undefined
    const before = this.#versions[at - 1]!
    const next = this.#versions[at]!
    const rest = this.pathFrom(next.entry.hash)!
    const module = wayTo(next)?.transform ?? null
    if (module === null) return rest
    const from = (this.#versions.find(({ entry }) => entry.hash === hash) ?? before).version
    const isReverse = module === next.upgrade.transform && restoredBy(next) !== undefined
    // A correction without a migration has inherited the rollback of the version before it.
    const author = this.#versions.slice(0, at).findLast(({ upgrade }) => upgrade.transform !== null) ?? before
    const reverses = isReverse && { reverses: this.#locate(author) }
    return [{ from, to: next.version, ...this.#locate(next), module, ...reverses }, ...rest]
  }

  /** Rolls the versions of another branch back, and continues on the chain. @param branch the versions of the class on that branch */
  pathFromBranch(branch: readonly LineageVersion[]): Hop[] | undefined {
    const last = branch.at(-1)
    if (last === undefined) return undefined
    const { version, upgrade } = last
    const entry = this.#known.rivals.find(({ hash }) => hash === last.entry.hash)
    if (entry === undefined)
      return this.pathFrom(last.entry.hash)?.map((hop) => {
        const skips = this.#schema.between(this.#object, hop.from, hop.to)
        return skips.length === 0 ? hop : { ...hop, skips }
      })
    const rest = this.pathFromBranch(branch.slice(0, -1))
    const { server } = decodeVersion(upgrade)
    if (rest === undefined || server?.undo !== undefined || server?.finish === true) return undefined
    if (upgrade.transform === null) return rest
    const hop = { from: version, to: version + 1, entry, upgrade, module: upgrade.transform }
    return [{ ...hop, leavesBranch: true, reverses: { entry, upgrade } }, ...rest]
  }

  /** Lists the entries that a peer may run other than the newest, including those of branches that were abandoned earlier. */
  listHeld(replaces: ReadonlySet<string>): string[] {
    const isReplaced = ({ entry: { hash } }: LineageVersion) => replaces.has(hash) || this.#schema.replaced.has(hash)
    const standing = this.#versions.findLastIndex((one) => !isReplaced(one))
    // A peer that has not installed the last valid version installs that version first.
    const ways = this.#versions.slice(standing + 1).flatMap(({ upgrade }) => upgrade.ways ?? [])
    const held = this.#versions.slice(Math.max(0, standing), -1).map(({ entry }) => entry.hash)
    return [...new Set([...held, ...ways.map(({ entry }) => entry)])]
  }
}

/** Returns the paths for every class that the replacement has to upgrade, by the current name of the class. */
export function findPaths(known: KnownUpgrades, replaces: ReadonlySet<string>): Map<string, UpgradePath[]> {
  const paths = new Map<string, UpgradePath[]>()
  if (replaces.size === 0) return paths
  const { chain, rivals } = known
  const { fleet } = chain[0]!.content
  const { schema } = buildLog(fleet, chain)
  const forked = buildLog(fleet, [...chain, ...rivals])
  for (const [object, versions] of schema.lineages) {
    const branches = rivals
      .map(({ hash }) => ({ hash, versions: forked.schemaOf(hash).versions(object) }))
      .filter((one) => one.versions.at(-1)?.entry.hash === one.hash)
    const newest = versions.at(-1)!
    if (!replaces.has(newest.entry.hash) && branches.length === 0) continue
    const lineage = new Lineage(known, schema, object)
    const held = lineage.listHeld(replaces).filter((hash) => !branches.some((one) => one.hash === hash))
    paths.set(newest.className, [
      ...held.map((hash) => ({ name: nameEntry(hash, known), hops: lineage.pathFrom(hash) })),
      ...branches.map((one) => ({ name: nameEntry(one.hash, known), hops: lineage.pathFromBranch(one.versions) }))
    ])
  }
  return paths
}
