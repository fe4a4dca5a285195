/**
 * Decides which releases of a service file a peer skips (SPEC L26). Each release brings the application's own migration tool, which
 * converts the data of any earlier release. The rule reads only the manifests, so it works when the bundles are gone.
 *
 * Whether an entry is valid never depends on this rule, because peers of all releases have to judge the upgrade log alike.
 */

import { memoize } from '../../caches.ts'
import { type Entry, MAX_WAYS } from '../manifest.ts'
import { decodeMigration } from '../module-names.ts'
import { decodeVersion } from '../version-facts.ts'
import type { LineageVersion, Schema, Step } from '../version-schema.ts'
import { listSharedEntries } from './shared-code.ts'

export interface HeldVersion {
  version: number
  entry: string
}

interface Hop {
  target: LineageVersion
  isSkippable: boolean
}

/**
 * Returns the upgrade path from an entry to the target, and infers one that a rollback's manifest omits. A manifest lists at most
 * `MAX_WAYS` paths, and that of an appended rollback lists none. A rollback treats all releases that it takes back alike (L49).
 */
function wayTo(schema: Schema, lineage: string, target: LineageVersion, from: string): Step['way'] {
  const way = schema.wayTo(lineage, target, from)
  const { kind, repeats = target.version, runsRevert, restoreTo } = decodeVersion(target.upgrade)
  if (way !== undefined || kind !== 'rollback') return way
  const isAppended = target.entry.manifest.replaces === undefined
  if (!isAppended && target.upgrade.ways?.length !== MAX_WAYS) return undefined
  const held = schema.versions(lineage).findLast(({ entry }) => entry.hash === from)
  if (held === undefined || held.version < repeats) return undefined
  // Without this way, a host that still runs the restored code would have to install the undone release first.
  const isPlain = target.upgrade.past === 'subtype' && restoreTo === undefined
  if (held.version === repeats) return isPlain ? { transform: null } : undefined
  const heldKind = decodeVersion(held.upgrade).kind
  // `revert` needs the code of a release that the rollback takes back.
  const isTakenBack = heldKind === 'release' || (heldKind === 'rollback' && isPlain && !runsRevert)
  return isTakenBack ? { transform: target.upgrade.transform } : undefined
}

/**
 * Whether a later release can take the place of the step to a version. It runs the same migrations, and it must not be preceded by a
 * `revert`, which drops rows that the release may keep.
 */
function isSkippable(schema: Schema, lineage: string, target: LineageVersion, from: string): boolean {
  const { installsCode, runsRevert } = decodeVersion(target.upgrade)
  return runsRevert || (installsCode && wayTo(schema, lineage, target, from) !== undefined)
}

/** A rollback that has a way from an earlier version makes the releases in between needless. Removes those from the end of `hops`. */
function dropBypassed(hops: Hop[], held: HeldVersion, hasWay: (from: string) => boolean): void {
  for (let count = hops.length - 1; count >= 0 && hops[count]!.isSkippable; count--) {
    const from = hops[count - 1]?.target.entry.hash ?? held.entry
    if (hasWay(from)) hops.length = count
  }
}

/**
 * Returns the versions that a peer installs, in order, to get from `held` to the newest version that is not replaced.
 * @param last the highest version to consider
 * @param mustStop whether the peer has a reason of its own not to skip a version
 */
export function listStops(
  schema: Schema,
  lineage: string,
  held: HeldVersion,
  last = Number.POSITIVE_INFINITY,
  mustStop: (one: LineageVersion) => boolean = () => false
): LineageVersion[] {
  const hops: Hop[] = []
  // The peers keep the code of the releases that an appended rollback undoes and restores, but not that of each release in between.
  const mayLeadTo = ({ entry, upgrade }: LineageVersion, from: string): boolean => {
    if (from === held.entry || entry.manifest.replaces !== undefined) return true
    return from === schema.at(lineage, decodeVersion(upgrade).repeats!)?.entry.hash
  }
  for (const target of schema.versions(lineage)) {
    if (target.version <= held.version || target.version > last || schema.replaced.has(target.entry.hash)) continue
    if (decodeVersion(target.upgrade).kind === 'rollback')
      dropBypassed(hops, held, (from) => mayLeadTo(target, from) && wayTo(schema, lineage, target, from) !== undefined)
    const from = hops.at(-1)?.target.entry.hash ?? held.entry
    hops.push({ target, isSkippable: isSkippable(schema, lineage, target, from) && !mustStop(target) })
  }
  const stops: LineageVersion[] = []
  /** Whether a release follows, and the peer may skip everything before that release. */
  let isCovered = false
  for (const { target, isSkippable } of hops.toReversed()) {
    const isSkipped: boolean = isCovered && isSkippable
    if (!isSkipped) stops.push(target)
    isCovered = isSkipped || decodeVersion(target.upgrade).kind === 'release'
  }
  return stops.reverse()
}

/** Returns the migration with which a peer can get from `held` to `target` in one step, or undefined if there is none. */
export function findWay(schema: Schema, lineage: string, target: LineageVersion, held: HeldVersion): Step['way'] {
  const way = wayTo(schema, lineage, target, held.entry)
  if (way !== undefined || decodeVersion(target.upgrade).kind !== 'release') return way
  const [first, ...others] = listStops(schema, lineage, held, target.version)
  return first === target && others.length === 0 ? { transform: target.upgrade.transform } : undefined
}

/** Whether the step from `held` to `target` runs the `revert` command of a rollback. */
export function wouldRevert(schema: Schema, lineage: string, target: LineageVersion, held: HeldVersion): boolean {
  const way = wayTo(schema, lineage, target, held.entry)
  return way !== undefined && decodeMigration(target.upgrade.to, way.transform) === 'revert'
}

/**
 * Places the version that a peer runs among the versions before its target. A peer that has missed both a release and its rollback
 * already runs what that rollback restores, so it has skipped nothing. Nor does a replaced version count as skipped, because its
 * correction is written for the peers that do not have it.
 * @returns the newest version before the target that has the same code, and whether other versions follow that one
 */
export function locateHeld(schema: Schema, lineage: string, held: number, target: number) {
  const between = schema.versions(lineage).filter(({ version }) => version > held && version < target)
  const alike = [held]
  for (const { version, upgrade } of between) {
    const { kind, repeats } = decodeVersion(upgrade)
    if (kind === 'rollback' && alike.includes(repeats!)) alike.push(version)
  }
  const reached = alike.at(-1)!
  return {
    reached,
    isSkipping: between.some(({ version, entry }) => version > reached && !schema.replaced.has(entry.hash))
  }
}

/** The newest release can still be rolled back, and peers that are behind then install the release before it. */
const CURRENT_RELEASES = 2

/** Returns the entries that every peer skips, whatever version it runs, and that hold no files of another. Only their adapters can still be of use. */
export const listSkippedByAll = memoize((schema: Schema): ReadonlySet<Entry> => {
  const skipped = new Set<Entry>()
  const inUse = new Set<string>()
  for (const versions of schema.lineages.values()) {
    let laterReleases = 0
    for (const { upgrade, entry } of versions.toReversed()) {
      const { kind, installsCode, runsRevert, restoreTo } = decodeVersion(upgrade)
      const changesData = runsRevert || restoreTo !== undefined
      const isSkipped = installsCode && !changesData && laterReleases >= CURRENT_RELEASES
      const isNewest = entry === versions.at(-1)!.entry
      if (isSkipped) skipped.add(entry)
      else for (const hash of [entry.hash, ...listSharedEntries(upgrade, isNewest)]) inUse.add(hash)
      if (schema.replaced.has(entry.hash)) continue
      const isAppendedRevert = changesData && entry.manifest.replaces === undefined
      if (kind === 'release') laterReleases += 1
      else if (!installsCode || isAppendedRevert) laterReleases = 0
    }
  }
  return new Set([...skipped].filter((entry) => !inUse.has(entry.hash)))
})
