/** Builds the classes of an upgrade for `upstart dev`. The source maps point to the author's original files. */

import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { ClassDefinition, UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import { signatureGraphsIn } from '../../base/types/type-graph.ts'
import { typesFile } from '../../base/types/types-file.ts'
import type { Signatures } from '../../peer/gateway/calls.ts'
import type { LinkPlan } from '../../peer/process-protocol/host.ts'
import {
  buildStandIn,
  findUpgrade,
  isModule,
  locateStandIn,
  modulesOf,
  readDeclarations,
  readDefinition,
  writeModules
} from '../pack/modules/author-modules.ts'
import { buildFiles, bundledPath } from '../pack/modules/build.ts'
import { type BuiltUpgrade, buildUpgrade } from '../pack/modules/built-upgrade.ts'
import { linkedObjectText, withExactValues } from '../pack/modules/derived.ts'
import { readParents } from '../pack/parent-files.ts'
import { refuseServersInDev } from '../pack/programs/server-checks.ts'
import { type ClassInForce, classesInForce, readFormerText } from '../pack/rollback/former-code.ts'
import { bundledTypes } from '../types/bundled-types.ts'
import { olderLinks, replicatedPastText, sourcePastText } from './past-links.ts'

export interface BuiltClass {
  name: string
  version: number
  /** The past simulation objects and then the object, in ascending order of version. */
  links: LinkPlan[]
  /**
   * The number of links at the end of the list that must start successfully. These are the links that the author wrote. The
   * class still runs if an earlier link fails to start.
   */
  required: number
  /** The declared types of each link, by version. */
  signatures: ReadonlyMap<number, Signatures>
  /** What each version needs, as far as its upgrade is at hand. */
  needs: ReadonlyMap<number, Needs | undefined>
}

export interface BuiltClasses {
  classes: BuiltClass[]
  /** The directories of the author's own sources. */
  sources: string[]
  /** The path of the built stand-in for provided functions. */
  standIn: string | undefined
  /** A hash of the built code. */
  hash: string
}

/** Rewrites the source paths in a source map as file URLs, for debuggers. @param file the path for which the map was generated */
function withAddresses(map: Uint8Array, file: string): { bytes: Uint8Array; files: string[] } {
  const parsed = JSON.parse(new TextDecoder().decode(map)) as { sources: string[] }
  const files = parsed.sources.map((source) => (source.includes(':') ? source : resolve(dirname(file), source)))
  const sources = files.map((one) => (one.startsWith('/') ? pathToFileURL(one).href : one))
  return { bytes: new TextEncoder().encode(JSON.stringify({ ...parsed, sources })), files }
}

type Build = Pick<BuiltUpgrade, 'classes' | 'declared' | 'modules'>

/** Builds the classes without the code of earlier versions. */
async function buildAlone({ classes: defined, programs }: UpgradeDefinition, directory: string): Promise<Build> {
  const texts: Record<string, string> = {}
  const classes = defined.map((one) => {
    const { from, to, object, past, transform, access } = one
    if (programs[object] !== undefined) return one
    texts[object] = withExactValues(object, linkedObjectText(object))
    if (isModule(past) && past !== object && access?.['replicaVote'] !== undefined)
      texts[past] = replicatedPastText(object, past)
    if (from === null || (past !== null && past !== 'form')) return one
    const derived = `./${to}.past.js`
    texts[derived] = sourcePastText(object, transform === null)
    return { ...one, past: derived }
  })
  const built = await buildFiles(directory, modulesOf(classes), 'copied', programs, { texts })
  const declared = await readDeclarations(classes, built)
  const interfaceOf = (module: string) => (programs[module] === undefined ? declared.get(module)?.interface : undefined)
  const { files } = bundledTypes(directory, classes, interfaceOf)
  return { classes, declared, modules: new Map([...files, ...built.modules]) }
}

/**
 * Builds the classes into a subdirectory of `work` that is named after the hash of the build.
 * @param paths the upgrade files of earlier versions. If they are given, the adapters are the same as those that `pack` would
 * generate.
 */
export async function buildClasses(source: string, work: string, paths: readonly string[]): Promise<BuiltClasses> {
  const upgrade = await findUpgrade(source)
  const directory = dirname(upgrade)
  const definition = await readDefinition(upgrade)
  refuseServersInDev(definition.classes)
  const parents = (await readParents(paths)).filter(({ content }) => content.version < definition.version)
  const before = classesInForce(parents)
  const hasParents = parents.length > 0 && definition.classes.every(({ from }) => from === null || before.has(from))
  const build = await (hasParents
    ? buildUpgrade(definition, directory, before, paths)
    : buildAlone(definition, directory))
  const { modules } = build
  const standInSource = locateStandIn(definition, directory)
  const read = [upgrade, standInSource ?? upgrade]
  const hash = createHash('sha256')
  for (const [path, contents] of modules) {
    const file = join(directory, path)
    const { bytes, files } = path.endsWith('.js.map')
      ? withAddresses(contents, file)
      : { bytes: contents, files: [file] }
    modules.set(path, bytes)
    hash.update(path).update(bytes)
    read.push(...files)
  }
  const built = join(work, hash.digest('hex').slice(0, 16))
  if (!existsSync(built)) await writeModules(built, modules)
  const classes: BuiltClass[] = []
  for (const [at, one] of build.classes.entries()) {
    const former = hasParents && one.from !== null ? before.get(one.from) : undefined
    const { current, past } = planLinks(one, definition.version, former, build, built)
    const older = past === undefined || former === undefined ? [] : await olderLinks(former, parents, work)
    const isWritten = past !== undefined && definition.classes[at]!.past?.startsWith('./') === true
    const links = [...older, ...(past === undefined ? [] : [past]), current]
    const signatures = new Map<number, Signatures>()
    const needs = new Map([[definition.version, one.needs ?? undefined]])
    for (const { version, className } of links) {
      const file = typesFile(className)
      const entry = parents.find(({ content }) => content.version === version)
      if (entry !== undefined) needs.set(version, entry.content.classes.find(({ to }) => to === className)?.needs)
      const text = entry === undefined ? undefined : await readFormerText(entry, paths, file)
      // Without its upgrade file, an earlier version is assumed to have the present types.
      const own = new TextDecoder().decode(modules.get(file))
      signatures.set(version, signatureGraphsIn(text ?? own, className))
    }
    classes.push({ name: one.to, version: definition.version, links, required: isWritten ? 2 : 1, signatures, needs })
  }
  const isOwn = (path: string): boolean => existsSync(path) && !path.includes('/node_modules/')
  const sources = [...new Set(read.map((file) => dirname(file)))].filter(isOwn)
  return { classes, sources, standIn: await buildStandIn(standInSource, work), hash: basename(built) }
}

/**
 * Returns the links for the object and for its past simulation object, if it has one.
 * @param former the previous version of the class, or undefined if no upgrade files were given
 * @param directory the directory of the built modules
 */
function planLinks(
  { from, to, object, past }: ClassDefinition,
  version: number,
  former: ClassInForce | undefined,
  { declared }: Build,
  directory: string
): { current: LinkPlan; past?: LinkPlan } {
  const codeOf = (module: string) => {
    const { interface: methods, intercepts } = declared.get(module)!
    return { module: join(directory, bundledPath(module)), interface: methods, intercepts }
  }
  const current: LinkPlan = { role: 'current', version, className: to, ...codeOf(object) }
  if (from === null || past === null || past === 'form') return { current }
  const code =
    past === 'subtype'
      ? { module: null, interface: former?.upgrade.interface ?? current.interface, intercepts: [] }
      : codeOf(past)
  if (Object.keys(code.interface.methods).length === 0) return { current }
  return {
    current,
    past: { role: 'past', version: former?.entry.content.version ?? version - 1, className: from, ...code }
  }
}
