/**
 * Decodes what a signed manifest says about one version of a class (SPEC S57). It has no fields for these facts, so they are
 * encoded in the names of generated modules, and in markers among the constraints. Code that decides something about a
 * version asks `decodeVersion`. The facts need no bundle, so every peer that has the entry decodes the same ones.
 */
import { memoize } from '../caches.ts'
import { HTTP_METHOD } from '../http-method.ts'
import {
  type FirstHosts,
  isMarker,
  type Marker,
  type RecipeField,
  type RunHost,
  type ServerConstraint,
  type SharedCode,
  type UnitConstraint
} from '../schedule/markers.ts'
import type { RealConstraint, RealSchedule, Schedule } from '../schedule/schedule.ts'
import { FEATURES } from './application/application-description.ts'
import { DATABASE_FEATURE } from './application/database.ts'
import type { ClassUpgrade } from './manifest.ts'
import {
  decodeFuture,
  decodeMigration,
  decodeModule,
  decodePast,
  type FutureKind,
  type MigrationKind,
  type PastKind
} from './module-names.ts'

export type VersionKind =
  | 'class'
  | 'server'
  /** An external program with a hand-written definition. */
  | 'program'
  /**
   * The first version of a plain HTTP service. Its manifest is the same whether it came from a service file or was written by
   * hand, and a service file can continue either. Only its bundle can tell (`isFromServiceFile`).
   */
  | 'first'
  /** A later version of an application. */
  | 'release'
  /** The rollback of an application's release. */
  | 'rollback'

/**
 * Whether a version belongs to an application, which shares nothing with other hosts or other services. A first version always does,
 * because a release may follow it, and peers without its bundle have to decide alike.
 */
export const isApplication = (kind: VersionKind): boolean =>
  kind === 'first' || kind === 'release' || kind === 'rollback'

/**
 * Whether a version is known to have been generated from a service file. Ask this before doing what a hand-written definition does
 * not expect, such as adding a header to its requests, or going on without its offline hosts.
 * @param hasReleaseRecord whether the bundle has the record that `deploy` writes, or undefined if the bundle has not been read
 */
export function isFromServiceFile(kind: VersionKind | undefined, hasReleaseRecord?: boolean): boolean {
  if (kind === 'first') return hasReleaseRecord ?? false
  if (kind === 'release') return hasReleaseRecord ?? true
  return kind === 'rollback'
}

/** The facts that a signed schedule holds. */
export interface MarkedFacts {
  readonly schedule: RealSchedule
  /** It is present if the object is a server, which clients and other members connect to directly (SPEC X1). */
  readonly server: ServerConstraint | undefined
  /** The systemd unit that runs the server, unless the peer runs it. */
  readonly unit: UnitConstraint | undefined
  /** The fields of the server's recipe that the marker `recipe` lists. */
  readonly recipeFields: readonly RecipeField[]
  /** For the rollback of a server, the version whose code it restores (SPEC X8). */
  readonly downgradeTo: number | undefined
  /** For a rollback that returns to kept data, the version whose code and data it restores (SPEC L31). */
  readonly restoreTo: number | undefined
  /** For a release with `migrateOnce`, the host that runs the command (SPEC L40). */
  readonly runHost: RunHost | undefined
  /** The hosts for which that run does not wait (SPEC L50). */
  readonly passedHosts: readonly string[]
  /** The hosts that take the first places, if `deploy` has chosen any (SPEC S69). */
  readonly firstHosts: FirstHosts | undefined
  /** The earlier entries whose bundles hold files of this version, or of its rollback (SPEC U36). */
  readonly sharedCode: Omit<SharedCode, 'kind'>
  /** The features that the marker `requires` lists. */
  readonly requiredFeatures: readonly string[]
}

export interface VersionFacts extends MarkedFacts {
  readonly kind: VersionKind
  /** The migration from the previous version. */
  readonly migration: MigrationKind
  /** Whether `pack` has generated the migration. Such a migration installs the code on the data of any earlier version. */
  readonly installsCode: boolean
  /** Whether the version is a rollback that runs `revert` on the peers where `migrate` has changed the data. */
  readonly runsRevert: boolean
  /** Whether the object is an external program that clients reach through the peer. That includes applications. */
  readonly isProgram: boolean
  /** Whether the object is a class. That includes the rollback from an application to one. */
  readonly isClass: boolean
  /** The earlier version with the same code. For example, a rollback restores version 1, and version 4 reintroduces version 2. */
  readonly repeats: number | undefined
  readonly past: PastKind
  readonly future: FutureKind
  /** Whether the version translates the requests of older clients. */
  readonly isTranslating: boolean
}

const NOTHING_SHARED = { files: [], rollback: [] } as const

/** A feature that this release lacks is a real constraint here, like any other part of a schedule that it does not know (SPEC S45). */
function constrainByFeatures(required: readonly string[]): RealConstraint[] {
  const features = required.filter((one) => !Object.hasOwn(FEATURES, one))
  return features.length === 0 ? [] : [{ kind: 'unknown', strategy: 'requires', because: '', features }]
}

/** Separates the markers from a schedule. A definition that has not been packed yet has no other facts. */
export function decodeMarkers({ when, constraints }: Schedule): MarkedFacts {
  const find = <Kind extends Marker['kind']>(kind: Kind): Extract<Marker, { kind: Kind }> | undefined =>
    constraints.find((one): one is Extract<Marker, { kind: Kind }> => one.kind === kind)
  const requiredFeatures = constraints.flatMap((one) => (one.kind === 'requires' ? one.features : []))
  // Peers store the timers of a constraint under its position. No command signs a marker before a constraint with a timer.
  const real = constraints.filter((one): one is RealConstraint => !isMarker(one))
  return {
    schedule: { when, constraints: [...real, ...constrainByFeatures(requiredFeatures)] },
    server: find('server'),
    unit: find('unit'),
    recipeFields: find('recipe')?.uses ?? [],
    downgradeTo: find('downgrade')?.to,
    restoreTo: find('restore')?.to,
    runHost: find('migrateOnce'),
    passedHosts: find('migrateWithout')?.peers ?? [],
    firstHosts: find('firstHosts'),
    sharedCode: find('sharesCode') ?? NOTHING_SHARED,
    requiredFeatures
  }
}

function isPlainFirstVersion({ from, interface: { methods } }: ClassUpgrade): boolean {
  const names = Object.keys(methods)
  const servesOnlyHttp = names.length === 1 && names[0] === HTTP_METHOD
  return from === null && servesOnlyHttp
}

function decodeKind(
  upgrade: ClassUpgrade,
  { migration, server, isProgram }: Pick<VersionFacts, 'migration' | 'server' | 'isProgram'>
): VersionKind {
  if (migration === 'install') return 'release'
  if (migration === 'restore' || migration === 'revert') return 'rollback'
  if (server !== undefined) return 'server'
  if (!isProgram) return 'class'
  return isPlainFirstVersion(upgrade) ? 'first' : 'program'
}

const NOT_TRANSLATING: ReadonlySet<PastKind> = new Set(['none', 'subtype', 'superseding-passing'])

const decode = memoize((upgrade: ClassUpgrade): VersionFacts => {
  const marked = decodeMarkers(upgrade.schedule)
  const migration = decodeMigration(upgrade.to, upgrade.transform)
  const { role, repeats } = decodeModule(upgrade.object)
  const isProgram = role === 'program'
  const past = decodePast(upgrade)
  return {
    ...marked,
    kind: decodeKind(upgrade, { migration, server: marked.server, isProgram }),
    migration,
    installsCode: migration !== 'none' && migration !== 'hand-written',
    runsRevert: migration === 'revert',
    isProgram,
    isClass: !isProgram && marked.server === undefined,
    repeats,
    past,
    future: decodeFuture(upgrade),
    isTranslating: !NOT_TRANSLATING.has(past)
  }
})

/** Returns the facts of a version. They are decoded only once, because a peer asks for them in almost every decision. */
export function decodeVersion(upgrade: ClassUpgrade): VersionFacts
export function decodeVersion(upgrade: ClassUpgrade | undefined): VersionFacts | undefined
export function decodeVersion(upgrade: ClassUpgrade | undefined): VersionFacts | undefined {
  return upgrade && decode(upgrade)
}

/** Whether the `migrateOnce` of a release is rehearsed on a copy of its database before it runs (SPEC L54). */
export const declaresDatabase = ({ manifest }: { manifest: { classes: readonly ClassUpgrade[] } }): boolean =>
  manifest.classes
    .map((one) => decodeVersion(one))
    .some(({ runHost, requiredFeatures }) => runHost !== undefined && requiredFeatures.includes(DATABASE_FEATURE))

/** Returns what the entry with these classes is to an application, or undefined if it belongs to none. */
export function findApplicationRole([only, ...others]: readonly ClassUpgrade[]): 'release' | 'rollback' | undefined {
  if (only === undefined || others.length > 0) return undefined
  const { kind } = decodeVersion(only)
  if (!isApplication(kind)) return undefined
  return kind === 'rollback' ? 'rollback' : 'release'
}

/** Says why no data can be put back into one host of a version, and what works instead. */
export function explainUnrecoverable(upgrade: ClassUpgrade): { problem: string; fix: string } | undefined {
  if (decodeVersion(upgrade).server !== undefined)
    return {
      problem: `${upgrade.to} is a server, whose data only the server itself may change`,
      fix: "restore a backup on a spare host, and copy the data with the server's own tools"
    }
  if (!Object.hasOwn(upgrade.interface.methods, 'replicaVote')) return undefined
  return {
    problem: `${upgrade.to} is replicated, so a change on one member would bypass its group`,
    fix: 'download the earlier entries with --out DIRECTORY, and write them back through the methods of the class'
  }
}
