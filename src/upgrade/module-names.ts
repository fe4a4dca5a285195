/**
 * Encodes and decodes the names of the modules that `pack` generates. A manifest has no fields for their roles, so these names tell peers
 * and commands what a version is. No other module knows them. The names have been released, so they never change. A new fact goes
 * into the bundle, and not into another name.
 */
import type { ClassUpgrade } from './manifest.ts'

/** The suffix of each role. The module of the class `Notes` with the suffix `object` is `./Notes.object.js`. */
const SUFFIXES = {
  /** The wrapper of an external program. */
  program: 'object',
  /** The wrapper of a class that a rollback restores. */
  class: 'class',
  server: 'server',
  /** A migration that is a command. */
  command: 'transform',
  /** A reverse migration that is a command. */
  reverseCommand: 'undo',
  /** The migration of an application's release, which installs the code and runs `migrate`. */
  install: 'upstart-install',
  /** The migration of an application's rollback, which installs the earlier code. */
  restore: 'upstart-restore',
  /** Like `restore`, but it runs `revert` first. */
  revert: 'upstart-revert',
  /** A past adapter that forwards every method that its delegate has. */
  forwardingPast: 'forwarding-past',
  /** The past adapter of a rollback, which forwards the requests of derived adapters. */
  passingPast: 'passing-past',
  /** The author's past adapter, in a release that takes over the clients of a faulty version's adapter. */
  supersedingPast: 'superseding-past',
  /** Like `supersedingPast`, but it translates nothing. */
  supersedingPassing: 'superseding-passing',
  /** The future adapter of such a release. It translates nothing, and exports the author's adapter as `Future`. */
  supersedingFuture: 'superseding-future'
} as const

type FixedRole = keyof typeof SUFFIXES

const ROLES = new Map(Object.entries(SUFFIXES).map(([role, suffix]) => [suffix as string, role as FixedRole]))

export type GeneratedModule =
  | { role: Exclude<FixedRole, 'program' | 'class'> }
  /** `repeats` is the earlier version that has the same code. */
  | { role: 'program' | 'class'; repeats?: number | undefined }
  /** A migration that is a command, and that starts from the entry `from` instead of the previous version. */
  | { role: 'wayCommand'; from: string }

export type ModuleRole = GeneratedModule['role']

/** Returns the path by which a definition names a generated module, such as './Notes.as-2.object.js'. */
export function encodeModule(className: string, module: GeneratedModule): `./${string}` {
  if (module.role === 'wayCommand') return `./${className}.from-${module.from}.js`
  const repeats = 'repeats' in module ? module.repeats : undefined
  const stem = repeats === undefined ? className : `${className}.as-${repeats}`
  return `./${stem}.${SUFFIXES[module.role]}.js`
}

export interface DecodedModule {
  /** It is undefined for any other module. An author's own module may have the name of a generated one. */
  role: ModuleRole | undefined
  /** The earlier version that has the same code. */
  repeats: number | undefined
}

/** Decodes the name of a module, which may be in any directory. */
export function decodeModule(path: string): DecodedModule {
  const [, version, suffix = ''] = /(?:\.as-(\d+))?\.([\w-]+)\.js$/.exec(path) ?? []
  const role = /^from-\w+$/.test(suffix) ? 'wayCommand' : ROLES.get(suffix)
  const isObject = role === 'program' || role === 'class'
  return { role, repeats: isObject && version !== undefined ? Number(version) : undefined }
}

const COMMAND_ROLES: ReadonlySet<ModuleRole | undefined> = new Set(['command', 'reverseCommand', 'wayCommand'])

export const isCommandModule = (path: string): boolean => COMMAND_ROLES.has(decodeModule(path).role)

/** Returns the name of the archive that holds the files of a program, a server or a command. */
export const archiveOf = (module: string): string => module.replace(/^\.\//, '').replace(/\.js$/, '.tar')

/** Returns the role of the module to which an archive belongs. */
export const decodeArchive = (path: string): ModuleRole | undefined =>
  path.endsWith('.tar') ? decodeModule(path.replace(/\.tar$/, '.js')).role : undefined

/** Returns the archive to which a list or an origin file belongs (SPEC U36), and any other path as it is. */
export const toArchive = (path: string): string => path.replace(/(?<=\.tar)\.(list|origin)$/, '')

/** Whether a file of a rollback's bundle is the archive of the program that the rollback restores, or stands for it. */
export const isRestoredArchive = (className: string, path: string): boolean =>
  path.startsWith(`${className}.former/`) && !path.endsWith('.list') && decodeArchive(toArchive(path)) === 'program'

/** Whether a file is the archive of a program, a server or a command. */
export function isProgramArchive(path: string): boolean {
  const role = decodeArchive(path)
  return role === 'program' || role === 'server' || COMMAND_ROLES.has(role)
}

const isGenerated = (className: string, path: string, role: FixedRole): boolean =>
  path === `${className}.${SUFFIXES[role]}.js`

/**
 * `install`, `restore` and `revert` are the migrations of applications. `hand-written` is any other migration, including one that is
 * derived from a form.
 */
export type MigrationKind = 'none' | 'install' | 'restore' | 'revert' | 'hand-written'

/** Decodes the migration of a class, or that of one of its ways. */
export function decodeMigration(className: string, transform: string | null): MigrationKind {
  if (transform === null) return 'none'
  const generated = (['install', 'restore', 'revert'] as const).find((role) => isGenerated(className, transform, role))
  return generated ?? 'hand-written'
}

/** `own` is any adapter without a special role, whether the author wrote it or `pack` derived it. */
export type PastKind = 'none' | 'subtype' | 'forwarding' | 'passing' | 'superseding' | 'superseding-passing' | 'own'

export function decodePast({ to, past }: ClassUpgrade): PastKind {
  if (!past) return 'none'
  if (past === 'subtype') return past
  const { role } = decodeModule(past.module)
  if (role === 'forwardingPast') return 'forwarding'
  if (role === 'passingPast') return 'passing'
  if (isGenerated(to, past.module, 'supersedingPast')) return 'superseding'
  return isGenerated(to, past.module, 'supersedingPassing') ? 'superseding-passing' : 'own'
}

export type FutureKind = 'none' | 'superseding' | 'own'

export function decodeFuture({ to, future }: ClassUpgrade): FutureKind {
  if (!future) return 'none'
  return isGenerated(to, future.module, 'supersedingFuture') ? 'superseding' : 'own'
}
