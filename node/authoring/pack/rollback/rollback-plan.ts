/**
 * Plans a rollback: which classes it restores, what the author has to supply, and its schedule (SPEC U12, U14). `pack`
 * derives a rollback from the plan or checks a hand-written rollback against it, and `init --undo` generates sources from it.
 */

import { Refusal } from '../../../../src/errors.ts'
import type { Marker } from '../../../../src/schedule/markers.ts'
import { rollbackSchedule } from '../../../../src/schedule/rollback-schedule.ts'
import type { Schedule } from '../../../../src/schedule/schedule.ts'
import type { Envelope } from '../../../../src/trust/signed-metadata.ts'
import { markFeatures } from '../../../../src/upgrade/application/required-features.ts'
import { withSharedCode } from '../../../../src/upgrade/application/shared-code.ts'
import type { ClassUpgrade, Interface, Manifest } from '../../../../src/upgrade/manifest.ts'
import { decodeMarkers, decodeVersion, type VersionFacts } from '../../../../src/upgrade/version-facts.ts'
import { THIS_UPGRADE } from '../../../peer/bundles/rollback.ts'
import type { BuiltUpgrade } from '../modules/built-upgrade.ts'
import { isService } from '../modules/same-release.ts'
import { type ClassInForce, classesInForce, type LoadedEntry } from './former-code.ts'
import { findRestored } from './restored-class.ts'

/** A class that the undone version changes. */
export interface ClassRollback {
  upgrade: ClassUpgrade
  /** The version of the class that the rollback restores. */
  replaced: ClassInForce
  /** Whether either version is a server. If so, the rollback of the class has no simulation objects. */
  isServer: boolean
  /** The faulty and superseded versions between the two, if the undone version is an application's. */
  skipped?: CorrectedVersions['skipped']
  /** Those of them that have the API of the restored version, after that version itself. */
  sameApi?: CorrectedVersions['sameApi']
  breaking?: CorrectedVersions['breaking']
}

/** What the rollback of a release restores if the previous version is faulty or superseded (SPEC U34, U40). */
export interface CorrectedVersions {
  good: ClassInForce
  skipped: readonly ClassInForce[]
  sameApi: readonly number[]
  /** The skipped version, with its modules, whose breaking change the release has inherited. The rollback swaps its adapters. */
  breaking: ClassInForce | undefined
}

export interface RollbackPlan {
  version: number
  description: string
  /** The classes to restore. A class that the undone version introduced is not listed, because it has no earlier code. */
  classes: ClassRollback[]
}

/** Plans the rollback of a version. @param before the classes as they were before the undone version */
export function planRollback(
  undone: Pick<Manifest, 'version'> & { classes: readonly ClassUpgrade[] },
  before: ReadonlyMap<string, ClassInForce>
): RollbackPlan {
  const classes = undone.classes.flatMap((upgrade) => {
    const replaced = upgrade.from === null ? undefined : before.get(upgrade.from)
    if (replaced === undefined) return []
    const isServer = [upgrade, replaced.upgrade].some((one) => decodeVersion(one).server !== undefined)
    return [{ upgrade, replaced, isServer }]
  })
  return { version: undone.version + 1, description: describeRollback(undone.version), classes }
}

/** Plans the rollback of a correction, which goes back to the last good version. */
export function planCorrectionRollback(
  { version, classes }: Pick<Manifest, 'version' | 'classes'>,
  { good, skipped, sameApi, breaking }: CorrectedVersions
): RollbackPlan {
  return {
    version: version + 1,
    description: describeRollback(skipped[0]!.entry.content.version),
    classes: [{ upgrade: classes[0]!, replaced: good, isServer: false, skipped, sameApi, breaking }]
  }
}

/**
 * Whether a rollback can be derived for a class of a replacement. The replaced version must be a rollback, so that the restored
 * code is not the faulty code. The class must also keep the format of the state, so that its `ways` fit the rollback too.
 */
export function canRestoreReplaced(
  { upgrade, replaced }: ClassRollback,
  built: BuiltUpgrade,
  parents: readonly Envelope<Manifest>[]
): boolean {
  if (findRestored(replaced, parents) === undefined || built.convertedByHand.has(upgrade.to)) return false
  const { object, application } = built.classes.find(({ to }) => to === upgrade.to)!
  if (application !== undefined) return true
  return upgrade.transform === null || built.declared.get(object)!.statics.form!.prefixes.length === 0
}

export const describeRollback = (undone: number): string => `back to the code before version ${undone}`

/**
 * Whether the author of a server has written `undo: 'never'`. A single class with this setting forbids the rollback, because a
 * rollback undoes a whole version.
 */
export const forbidsRollback = (classes: readonly { schedule: Schedule }[]): boolean =>
  classes.some(({ schedule }) => decodeMarkers(schedule).server?.undo === 'never')

/** Returns whether a class is an HTTP service that has no other methods. */
export const isPlainService = (one: Interface): boolean => isService(one) && Object.keys(one.methods).length === 1

/** Returns what the author has to add before the rollback of a class can be derived, or undefined if nothing is missing. */
export function findMissingPart({ upgrade, isServer }: ClassRollback, built: BuiltUpgrade): string | undefined {
  const { from, to, transform, future, past } = upgrade
  const isApplication = built.classes.some((one) => one.to === to && one.application !== undefined)
  const lacksMigration = transform !== null && !built.undo.has(to) && !isApplication
  if (isServer) {
    if (!lacksMigration) return undefined
    const never = decodeVersion(upgrade).server === undefined ? '' : `, or write undo: 'never'`
    return `this version migrates the data of ${to}; add the reverse migration, such as undo: { command: ['./migrate-back.sh'] }${never}`
  }
  if (built.former.has(from!)) return undefined
  if (lacksMigration)
    return `this version converts the state of ${to}; write the reverse migration in ./undo/transform.ts, or specify a program that converts the state back, such as undo: { command: ['python3', './undo/transform.py'] }`
  if (future === null && past !== 'subtype' && !isPlainService(upgrade.interface))
    return `${to} has no future adapter, which is needed to serve callers of this version after a rollback; add "future"`
  return undefined
}

/**
 * Returns the manifest of a derived or hand-written rollback as it is stored in the upgrade's bundle. The manifest cannot
 * contain the upgrade's hash, because that hash depends on the manifest, so it contains a placeholder instead.
 * @param parents the entries before the undone upgrade
 * @param name the name of the rollback in error messages
 */
export function finishRollback(
  rollback: Manifest,
  { hash, content }: Envelope<Manifest>,
  parents: readonly Envelope<Manifest>[],
  name: string
): Manifest {
  if (rollback.replaces?.includes(hash) !== true)
    throw new Refusal('Malformed', `${name}: the rollback of version ${content.version} must replace that version`, {
      fix: `write "replaces: [${content.version}]"`
    })
  const classes = rollback.classes.map((one) => finishRollbackClass(one, content, parents))
  const replaces = rollback.replaces.map((one) => (one === hash ? THIS_UPGRADE : one))
  return { ...rollback, parent: THIS_UPGRADE, replaces, classes }
}

/** Gives one class of a rollback its schedule and its markers. */
export function finishRollbackClass(
  one: ClassUpgrade,
  undone: Manifest,
  parents: readonly Envelope<Manifest>[]
): ClassUpgrade {
  const came = undone.classes.find(({ to }) => to === one.from)
  const own = decodeVersion(one)
  const restored = findRestoredCode(one, parents)
  const { when, constraints } = rollbackSchedule(own.schedule, came?.schedule)
  // A new host installs the restored code directly, so the rollback needs whatever that code needs.
  const features = markFeatures([...own.requiredFeatures, ...(restored?.facts.requiredFeatures ?? [])])
  const markers = [...markRollback(one, undone, parents), ...features]
  const marked = { ...one, schedule: { when, constraints: [...constraints, ...markers] } }
  return withSharedCode(marked, { files: restored === undefined ? [] : listRestoredCode(restored) })
}

interface RestoredVersion {
  entry: LoadedEntry
  facts: VersionFacts
}

function findRestoredCode(rollback: ClassUpgrade, parents: readonly LoadedEntry[]): RestoredVersion | undefined {
  const version = decodeVersion(rollback).repeats ?? classesInForce(parents).get(rollback.to)?.entry.content.version
  const entry = parents.find(({ content }) => content.version === version)
  const facts = decodeVersion(entry?.content.classes.find(({ to }) => to === rollback.to))
  return entry === undefined || facts === undefined ? undefined : { entry, facts }
}

/** Returns the entries whose bundles hold files of the version that one class of a rollback restores. */
const listRestoredCode = ({ entry, facts }: RestoredVersion): string[] => [
  ...facts.sharedCode.files,
  ...(entry.isReferredTo === true ? [entry.hash] : [])
]

/**
 * Returns the `server`, `recipe`, `unit` and `downgrade` markers for one class of a rollback. The `finish` hook is dropped, because it has
 * already run for the restored version, and the next version must not wait for it again.
 * @param undone the upgrade that is rolled back
 * @param parents the entries before that upgrade
 */
function markRollback(rollback: ClassUpgrade, undone: Manifest, parents: readonly Envelope<Manifest>[]): Marker[] {
  const { server } = decodeVersion(rollback)
  const came = undone.classes.find(({ to }) => to === rollback.from)
  const marks: Marker[] = []
  if (server !== undefined) {
    const { finish: _, ...kept } = server
    marks.push(kept, ...rollback.schedule.constraints.filter((one) => one.kind === 'recipe' || one.kind === 'unit'))
  }
  if (came === undefined || (server === undefined && decodeVersion(came).server === undefined)) return marks
  const replaced = new Set([undone, ...parents.map(({ content }) => content)].flatMap(({ replaces = [] }) => replaces))
  const standing = classesInForce(parents.filter(({ hash }) => !replaced.has(hash)))
  const former = standing.get(rollback.to) ?? standing.get(came.from ?? '')
  return [...marks, { kind: 'downgrade', to: former?.entry.content.version ?? undone.version - 1 }]
}
