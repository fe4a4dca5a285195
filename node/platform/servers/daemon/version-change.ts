/**
 * Compares two versions of a server, and decides which hooks are tried and whether the server has to restart (SPEC X25, X26).
 * Peers and `deploy --dry-run` both use this comparison. What only a host can know is added by its `ServerRunner`.
 */
import { dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { pathSchema } from '../../../../src/names.ts'
import type { ClassUpgrade, Manifest } from '../../../../src/upgrade/manifest.ts'
import { listNeeds } from '../../../../src/upgrade/permissions.ts'
import { HOOKS, type ServerProgram } from '../../../../src/upgrade/server-recipe.ts'
import type { UnitProgram } from '../../../../src/upgrade/unit-recipe.ts'
import { decodeMarkers } from '../../../../src/upgrade/version-facts.ts'
import { readRootMark } from '../../../peer/process-protocol/root-mark.ts'
import { findHookScripts, listHookPrograms, nameInCode, readShipped } from './shipped-files.ts'

/** What the bundle of one version holds for a server. */
export interface ServerContents {
  recipe: ServerProgram | UnitProgram
  /** The path of the archive with the files of `directory`. */
  archive: string | undefined
  /** Whether the archive has package directories, which the server reads where they were unpacked. */
  hasPackages?: boolean
  /** Whether the sandbox refuses stray writes, which depends on the release that has packed the version (SPEC H9). */
  hasReadOnlyRoot?: boolean
}

export interface ComparedVersion extends ServerContents {
  upgrade: Pick<ClassUpgrade, 'needs' | 'schedule'>
  replaces: Manifest['replaces']
}

const TRIED_HOOKS = ['ready', 'leader'] as const
export type TriedHook = (typeof TRIED_HOOKS)[number]

export interface VersionChange {
  /** The fields of the recipe and the shipped files that differ. */
  fields: string[]
  files: string[]
  /** Why the server restarts on every host. If the list is empty, the state of each host decides. */
  restartReasons: string[]
  triedHooks: TriedHook[]
  /** Whether a failed trial only causes a warning. */
  isTrialAdvisory: boolean
  /** Set if the `ready` hook may behave differently but is not tried, as in a rollback. */
  isReadyUnproven?: true
}

type Field = keyof ServerProgram | keyof UnitProgram

/**
 * What each field of a recipe affects. `environment` reaches the hooks, and also the process unless a unit runs it. Each host
 * compares `packages` with what it runs. The fields that select the files count through the archive.
 */
const AFFECTS: Readonly<Record<Field, 'process' | 'environment' | 'peer' | 'host' | 'archive'>> = {
  ...{ command: 'process', unit: 'process', ports: 'process', halfClose: 'process', packages: 'host' },
  ...{ variables: 'environment', environment: 'environment' },
  ...{ directory: 'archive', files: 'archive', exclude: 'archive' },
  ...{ check: 'peer', alive: 'peer', ready: 'peer', leader: 'peer', beforeStop: 'peer', afterAbort: 'peer' },
  ...{ finish: 'peer', drain: 'peer', timeouts: 'peer', minReady: 'peer', start: 'peer', stop: 'peer', reload: 'peer' }
}

/** This variable differs in every version. */
const VERSION_VARIABLE = 'UPSTART_VERSION'

const packedSchema = z.looseObject({ archive: pathSchema, trees: z.array(z.string()) }).optional()

/** @param packed the description of the archive, whose path is relative to the directory `bundle` */
export async function readContents(
  module: string,
  recipe: ServerContents['recipe'],
  packed: unknown,
  bundle = dirname(module)
): Promise<ServerContents> {
  const { archive, trees = [] } = packedSchema.parse(packed) ?? {}
  return {
    recipe,
    archive: archive && join(bundle, archive),
    hasPackages: trees.length > 0,
    hasReadOnlyRoot: await readRootMark(module)
  }
}

/** @param old undefined for the first version on a host, which finds a running server only under a unit */
export async function compareVersions(
  old: ComparedVersion | undefined,
  next: ComparedVersion,
  migrates: boolean
): Promise<VersionChange> {
  const { recipe, upgrade, replaces } = next
  const isUnit = 'unit' in recipe
  const isRollback = decodeMarkers(upgrade.schedule).downgradeTo !== undefined
  const triable = isRollback ? [] : TRIED_HOOKS.filter((name) => recipe[name] !== undefined)
  const isReplacing = replaces !== undefined
  if (old === undefined)
    return {
      fields: [],
      files: [],
      restartReasons: [],
      triedHooks: isUnit ? triable : [],
      isTrialAdvisory: isReplacing
    }
  const before: Partial<Record<Field, unknown>> = old.recipe
  const after: Partial<Record<Field, unknown>> = recipe
  const fields = (Object.keys(AFFECTS) as Field[]).filter(
    (field) => AFFECTS[field] !== 'archive' && !isDeepStrictEqual(before![field], after![field])
  )
  const ofEnvironment = fields.filter((field) => AFFECTS[field] === 'environment')
  const ofProcess = [...fields.filter((field) => AFFECTS[field] === 'process'), ...(isUnit ? [] : ofEnvironment)]
  const hasOtherNeeds = !isUnit && !isDeepStrictEqual(listNeeds(old.upgrade.needs), listNeeds(upgrade.needs))
  const { files, code, ofServer, readsVersion } = await compareFiles(old, next)
  const restartReasons = [
    ...(migrates ? ['the data is migrated'] : []),
    ...[...ofProcess, ...(hasOtherNeeds ? ['needs'] : [])].map((field) => `"${field}" changes`),
    ...(isUnit || old.hasReadOnlyRoot === next.hasReadOnlyRoot ? [] : ['the sandbox changes']),
    // The agent compares only packages and shipped programs with the start of the unit.
    ...(isUnit && recipe.command?.[0]?.startsWith('/') ? [`${recipe.command[0]} may have changed on the host`] : []),
    ...ofServer.slice(0, 1).map((path) => `the server may use ${path}, which changes`),
    ...(readsVersion ? [`the server may read ${VERSION_VARIABLE}`] : [])
  ]
  // If the process changes too, other variables and files may describe the new process, and not the running one.
  const hasOtherInputs = restartReasons.length === 0 && ofEnvironment.length + files.length > 0
  const isNew = (name: TriedHook): boolean =>
    (hasOtherInputs && !fields.includes('packages')) ||
    fields.includes(name) ||
    old.recipe.timeouts?.[name] !== recipe.timeouts?.[name] ||
    listHookPrograms(recipe[name]).some((path) => code.includes(path))
  // With other `ports`, the hooks look for the server at an address that it does not have yet.
  const isTrialAdvisory = isReplacing || fields.includes('ports')
  const change = { fields, files, restartReasons, triedHooks: triable.filter(isNew), isTrialAdvisory }
  const isUnproven = (hasOtherInputs || isNew('ready')) && !change.triedHooks.includes('ready')
  return isUnproven ? { ...change, isReadyUnproven: true } : change
}

async function compareFiles(
  old: ServerContents,
  next: ServerContents
): Promise<{ files: string[]; code: string[]; ofServer: string[]; readsVersion: boolean }> {
  const programs = [old, next].flatMap(({ recipe }) => HOOKS.flatMap((name) => listHookPrograms(recipe[name])))
  const searched = [...new Set([VERSION_VARIABLE, ...programs.map(nameInCode)])]
  const [before, after] = await Promise.all([readShipped(old.archive, searched), readShipped(next.archive, searched)])
  const files = [...new Set([...before.keys(), ...after.keys()])]
    .filter((path) => before.get(path)?.fingerprint !== after.get(path)?.fingerprint)
    .sort()
  const code = files.filter((path) => after.get(path)?.isCode !== false)
  const { command, variables } = next.recipe
  // The command of a unit names the directory of its own version. Without a command, the directory serves only the hooks.
  if ('unit' in next.recipe) return { files, code, ofServer: command === undefined ? [] : files, readsVersion: false }
  const settings = [command, Object.values(variables ?? {})].flat().join('\n')
  const used = new Map(
    [before, after].flatMap((shipped) => {
      const scripts = findHookScripts(shipped, programs, settings)
      return [...shipped].filter(([path]) => !scripts.has(path))
    })
  )
  return {
    files,
    code,
    // Installing another archive moves the packages away from under the server.
    ofServer: old.hasPackages === true ? files : files.filter((path) => used.has(path)),
    readsVersion:
      settings.includes(VERSION_VARIABLE) || [...used.values()].some(({ mentions }) => mentions.has(VERSION_VARIABLE))
  }
}
