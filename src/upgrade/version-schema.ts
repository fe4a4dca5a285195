/**
 * The schema of a fleet, which lists the versions of each class and the upgrades that introduced them (SPEC U7, R1, R4). A
 * *lineage* is the history of one object across all its upgrades. It is named after its first class, although later versions
 * may rename the class.
 */
import { Refusal } from '../errors.ts'
import { type ClassUpgrade, type Entry, MAX_CLASSES } from './manifest.ts'
import { countBelow } from './version-order.ts'

export interface LineageVersion {
  version: number
  className: string
  upgrade: ClassUpgrade
  entry: Entry
}

/**
 * The next version for an object, and how to get there. `way` is undefined if the upgrade has no path from the version that the
 * node is running.
 */
export interface Step {
  target: LineageVersion
  way: { transform: string | null } | undefined
}

const listReplacements = (entry: Entry): [string, Entry][] =>
  (entry.manifest.replaces ?? []).map((hash) => [hash, entry])

/** An immutable snapshot of the classes and their versions as of one entry of the upgrade log. `after` returns the next snapshot. */
export class Schema {
  /** The versions of each lineage, in ascending order. */
  readonly lineages: ReadonlyMap<string, readonly LineageVersion[]>
  /** Maps the hash of a replaced entry to the newest entry that replaces it. */
  readonly replaced: ReadonlyMap<string, Entry>

  constructor(
    lineages: ReadonlyMap<string, readonly LineageVersion[]> = new Map(),
    replaced: ReadonlyMap<string, Entry> = new Map()
  ) {
    this.lineages = lineages
    this.replaced = replaced
  }

  /**
   * Returns the schema that results from an upgrade.
   * @throws Refusal UnknownClass if it upgrades a class that does not exist, or if the name of a new class is already in use
   */
  after(entry: Entry): Schema {
    const current = new Map<string, string>()
    for (const [lineage, versions] of this.lineages) current.set(versions.at(-1)!.className, lineage)
    const next = new Map(this.lineages)
    const freed = new Set(entry.manifest.classes.map((upgrade) => upgrade.from))
    for (const upgrade of entry.manifest.classes) {
      const lineage = upgrade.from === null ? upgrade.to : current.get(upgrade.from)
      if (lineage === undefined) {
        throw new Refusal(
          'UnknownClass',
          `version ${entry.version} upgrades class ${upgrade.from}, which version ${entry.version - 1} does not have; its classes are ${[...current.keys()].join(', ') || 'none'}`,
          { fix: 'correct the name, or write "new: true" for a class that is new' }
        )
      }
      const taken = upgrade.from !== upgrade.to && (current.has(upgrade.to) ? !freed.has(upgrade.to) : false)
      if (taken || (upgrade.from === null && this.lineages.has(upgrade.to))) {
        throw new Refusal(
          'UnknownClass',
          `version ${entry.version} has a new class ${upgrade.to}, but that name is already in use`,
          { fix: 'choose another name' }
        )
      }
      const added: LineageVersion = { version: entry.version, className: upgrade.to, upgrade, entry }
      next.set(lineage, (next.get(lineage) ?? []).concat([added]))
    }
    if (next.size > MAX_CLASSES) {
      throw new Refusal(
        'UnknownClass',
        `version ${entry.version} brings the fleet to ${next.size} classes, but the limit is ${MAX_CLASSES}`,
        { fix: 'upgrade an existing class instead of adding one' }
      )
    }
    if (entry.manifest.replaces === undefined) return new Schema(next, this.replaced)
    return new Schema(next, new Map([...this.replaced, ...listReplacements(entry)]))
  }

  /** Returns an earlier snapshot. @param first the first of the entries that have led to this snapshot */
  rewindTo(first: readonly Entry[]): Schema {
    const last = first.at(-1)?.version ?? 0
    const lineages = new Map<string, readonly LineageVersion[]>()
    for (const [lineage, versions] of this.lineages)
      if (versions[0]!.version <= last) lineages.set(lineage, versions.slice(0, countBelow(versions, last + 1)))
    const replacing = first.filter(({ manifest }) => manifest.replaces !== undefined)
    return new Schema(lineages, new Map(replacing.flatMap(listReplacements)))
  }

  /** Finds the class that has this name at this version. `object` in the result is the name of its lineage. */
  find(className: string, version: number): (LineageVersion & { object: string }) | undefined {
    for (const [object, versions] of this.lineages) {
      const found = versions[countBelow(versions, version)]
      if (found?.version === version && found.className === className) return { object, ...found }
    }
    return undefined
  }

  /** Like `find`, but also accepts a name that the class has in another version. */
  lineageAt(className: string, version: number): (LineageVersion & { object: string }) | undefined {
    const exact = this.find(className, version)
    const object = exact?.object ?? this.lineageOf(className)
    const found = object === undefined ? undefined : this.at(object, version)
    return found === undefined ? undefined : { object: object!, ...found }
  }

  /** Returns a lineage that has, or once had, a class with this name. */
  lineageOf(className: string): string | undefined {
    for (const [lineage, versions] of this.lineages)
      if (versions.some((one) => one.className === className)) return lineage
    return undefined
  }

  /** Returns the first version that has a class with this name. */
  firstVersionOf(className: string): number | undefined {
    for (const versions of this.lineages.values())
      for (const one of versions) if (one.className === className) return one.version
    return undefined
  }

  versions(lineage: string): readonly LineageVersion[] {
    return this.lineages.get(lineage) ?? []
  }

  at(lineage: string, version: number): LineageVersion | undefined {
    const found = this.next(lineage, version - 1)
    return found?.version === version ? found : undefined
  }

  /**
   * Returns the next version of a lineage, even if that version has been replaced. Its upgrade contains the past simulation
   * object for `version`.
   */
  next(lineage: string, version: number): LineageVersion | undefined {
    const versions = this.versions(lineage)
    return versions[countBelow(versions, version + 1)]
  }

  /**
   * Returns the step that a node takes next, which leads to the first later version that has not been replaced. Returns
   * undefined if there is no such version.
   */
  stepFrom(lineage: string, held: { version: number; entry: string }): Step | undefined {
    let target = this.next(lineage, held.version)
    while (target !== undefined && this.replaced.has(target.entry.hash)) target = this.next(lineage, target.version)
    return target === undefined ? undefined : { target, way: this.wayTo(lineage, target, held.entry) }
  }

  /** Returns the upgrade path to `target` from the version that `entry` introduced, or undefined if there is none. */
  wayTo(lineage: string, target: LineageVersion, entry: string): Step['way'] {
    const versions = this.versions(lineage)
    const before = versions[countBelow(versions, target.version) - 1]
    if (before?.entry.hash === entry) return { transform: target.upgrade.transform }
    return target.upgrade.ways?.find((one) => one.entry === entry)
  }

  /** Returns the versions strictly between `from` and `to`, which a node skips when it upgrades directly. */
  between(lineage: string, from: number, to: number): number[] {
    return this.versions(lineage)
      .map((one) => one.version)
      .filter((version) => version > from && version < to)
  }

  /**
   * Returns the earlier versions that past simulation objects can serve, in ascending order. The list extends back to the most
   * recent upgrade that has no past simulation object.
   */
  past(lineage: string, version: number): number[] {
    const versions = this.versions(lineage)
    const served: number[] = []
    for (let i = versions.findIndex((one) => one.version === version); i > 0; i--) {
      if (versions[i]!.upgrade.past === null) break
      served.push(versions[i - 1]!.version)
    }
    return served.reverse()
  }
}
