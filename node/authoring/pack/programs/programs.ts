/**
 * Packs the external programs that an upgrade specifies instead of modules, and generates the wrapper modules that start them
 * (SPEC Y1). Packages, and files that a bundle cannot hold individually, are stored in one archive that the wrapper unpacks.
 */

import { createHash } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { basename, join, relative } from 'node:path'
import { hasCode } from '../../../../src/error-codes.ts'
import { Refusal, UsageRefusal } from '../../../../src/errors.ts'
import { pathSchema } from '../../../../src/names.ts'
import { type ApplicationProgram, compiledCopyOf } from '../../../../src/upgrade/application/application-description.ts'
import { archiveOf, decodeModule } from '../../../../src/upgrade/module-names.ts'
import { filesOf, type Program } from '../../../../src/upgrade/program.ts'
import { listOf } from '../../../library/program/archived-files.ts'
import type { PackedFiles } from '../../../library/program/installation.ts'
import { MAX_FILES } from '../../../peer/bundles/archive.ts'
import { describeFiles, withoutSecrets } from '../checks/secrets.ts'
import { type FileRange, SharedFiles } from '../shared-files.ts'
import { checkSizes, createTreeArchive, type FoundFile, findFiles, outwardLinks, packageOf } from './file-trees.ts'
import { checkLineEnds } from './line-ends.ts'
import { checkCommands } from './server-checks.ts'
import { adviseOnHostCode } from './started-program.ts'

/** The programs of an upgrade, by the name of their wrapper module. */
export type Programs = Readonly<Record<string, Program & { collected?: CollectedFiles }>>

/** The files of a program's `directory`, if the caller has already chosen, checked and archived them. */
export interface CollectedFiles {
  files: FoundFile[]
  /** The files that are in the archive. Earlier bundles have the others. */
  stored: readonly FoundFile[]
  /** It is undefined if the caller adds the archive to the bundle. */
  archive: Uint8Array | undefined
  list: Uint8Array | undefined
  sha256: string
}

type PackedProgram = Program & { packed?: PackedFiles }

export interface PackedPrograms {
  /** The programs, with their file names changed to paths in the bundle. */
  programs: Readonly<Record<string, PackedProgram>>
  /** The TypeScript files of the programs, such as './server.ts'. They are built like other modules. */
  sources: string[]
  /** The TypeScript files of programs that ship their own packages. They are built without bundling those packages. */
  linked: string[]
  /** The contents of each file, by its path in the bundle. */
  files: Map<string, Uint8Array>
  /** The size in bytes of each package in an archive, by the archive's path in the bundle. */
  packages: Map<string, Record<string, number>>
  /** Notes for the author about the programs' files. */
  warnings: string[]
}

/**
 * If there are more files than this, they are packed as an archive. A bundle can hold only a limited number of files, and peers
 * compare them one by one.
 */
const MAX_PLAIN_FILES = MAX_FILES / 4

const isSource = (file: string): boolean => /\.[cm]?ts$/.test(file) && !/\.d\.[cm]?ts$/.test(file)
const bundledFile = (file: string): string =>
  (isSource(file) ? file.replace(/\.[cm]?ts$/, '.js') : file).replace(/^\.\//, '')

/** Several programs may have the same file. */
function listOnce(found: ReadonlyMap<string, FoundFile[]>): FoundFile[] {
  const lists = [...found.values()]
  return lists.length === 1 ? lists[0]! : [...new Map(lists.flat().map((one) => [one.path, one])).values()]
}

/** Finds the files and directories that programs name, checks their size, and then reads them. */
export async function packPrograms(directory: string, programs: Programs): Promise<PackedPrograms> {
  const found = new Map<string, FoundFile[]>()
  const left = new Map<string, string>()
  const commandNotes: string[] = []
  for (const [module, program] of Object.entries(programs))
    found.set(module, program.collected?.files ?? (await filesFor(directory, program)))
  checkSizes(listOnce(found))
  for (const [module, files] of found) {
    const paths = (names: readonly string[]) => new Set(names.map((file) => join(file)))
    const named = { listed: paths(programs[module]!.files), run: paths(filesOf(programs[module]!)) }
    if (programs[module]!.collected === undefined)
      found.set(module, await withoutSecrets(directory, files, named, left))
    const program = programs[module]!
    if (program.role === 'server' || program.role === 'unit')
      commandNotes.push(...checkCommands(directory, program, found.get(module)!))
    commandNotes.push(...checkLineEnds(directory, program, found.get(module)!))
  }
  const all = listOnce(found)
  const isPlain = (one: FoundFile): boolean =>
    one.type === 'file' && one.tree === null && pathSchema.safeParse(one.path).success
  let plainFiles = 0
  const areMany = all.some((one) => isPlain(one) && ++plainFiles > MAX_PLAIN_FILES)

  const hostCode = [...found].flatMap(([module, files]) => hostCodeNotes(module, programs[module]!, files))
  const warnings = [...hostCode, ...new Set(commandNotes), ...secretNotes(left), ...outwardLinks(all)]
  const shipped: PackedPrograms = {
    ...{ programs: {}, sources: [], linked: [], files: new Map(), packages: new Map() },
    warnings
  }
  const changed: Record<string, PackedProgram> = {}
  // Objects are packed first, so that migrations can refer to files in their archives. An object's archive must be
  // self-contained, because rollbacks and exports copy it.
  const shared = new SharedFiles()
  const [migrations, objects] = [true, false].map((is) =>
    Object.entries(programs).filter(([, { role }]) => (role === 'transform') === is)
  )
  for (const [module, { collected, ...program }] of [...objects!, ...migrations!]) {
    if (collected !== undefined) {
      changed[module] = { ...withBundledNames(program, new Set()), packed: addCollected(module, collected, shipped) }
      continue
    }
    const lenders = program.role === 'transform' ? shared : undefined
    const service = program.role === 'transform' ? undefined : program.directory
    const single: string[] = []
    const packed: FoundFile[] = []
    for (const one of found.get(module)!) {
      const isSingle = service === undefined && isPlain(one) && (!areMany || isSource(one.path))
      if (!isSingle) packed.push(one)
      // This file would have been packed individually, and such files are always executable. Make it executable in the archive
      // too.
      else if (await isShared(directory, one, lenders)) packed.push({ ...one, mode: 0o755 })
      else single.push(`./${one.path}`)
    }
    const sources = packed.some(({ tree }) => tree !== null) ? shipped.linked : shipped.sources
    for (const file of single) {
      if (isSource(file)) sources.push(file)
      else shipped.files.set(bundledFile(file), await readFile(join(directory, file)))
    }
    changed[module] = {
      ...withBundledNames(program, new Set(single)),
      ...(packed.some(({ type }) => type !== 'directory')
        ? { packed: await packTrees(directory, module, packed, service ?? '.', shipped, lenders) }
        : {})
    }
    const archive = changed[module].packed?.archive
    if (archive === undefined && program.role === 'object' && program.application !== undefined)
      throw new UsageRefusal('CannotShip', 'the application has no files to ship', { fix: 'check what is excluded' })
    if (archive !== undefined && migrations!.length > 0) await shared.addFile(archive, shipped.files.get(archive)!)
  }
  const sources = new Set(shipped.sources)
  const linked = new Set(shipped.linked.filter((file) => !sources.has(file)))
  return { ...shipped, sources: [...sources], linked: [...linked], programs: changed }
}

async function isShared(directory: string, { path, bytes }: FoundFile, lenders: SharedFiles | undefined) {
  if (lenders?.hasLength(bytes) !== true || isSource(path)) return false
  return lenders.find(await readFile(join(directory, path))) !== undefined
}

function hostCodeNotes(module: string, program: Program, files: readonly FoundFile[]): string[] {
  if (program.role === 'transform' || program.role === 'unit') return []
  const base = join(program.directory ?? '.')
  const paths = files
    .filter(({ type }) => type === 'file')
    .map(({ path }) => (base === '.' ? path : relative(base, path)))
  const isApplication = program.role === 'object' && program.application !== undefined
  const note = adviseOnHostCode(program.command, paths, { isApplication })
  return note === undefined ? [] : [`${basename(module).split('.')[0]}: ${note}`]
}

function secretNotes(left: ReadonlyMap<string, string>): string[] {
  const [first] = left.keys()
  if (first === undefined) return []
  return [
    `left out of the bundle, which every peer receives: ${describeFiles(left)}. Keep secrets in a file on each host (see "environment" in docs/tasks/secrets.md), or include a file explicitly with files: ['./${first}']`
  ]
}

/** Returns the program with its file names changed to paths in the bundle. */
function withBundledNames({ exclude: _, ...program }: Program, single: ReadonlySet<string>): Program {
  if (program.role === 'server' || program.role === 'unit') return { ...program, files: [] }
  const shippedWords = (words: readonly string[]) =>
    words.map((word) => (isSource(word) && single.has(word) ? `./${bundledFile(word)}` : word))
  const command = withSourceMaps(program.command, shippedWords(program.command))
  const changed = { ...program, command, files: [...single].map(bundledFile).sort() }
  if (changed.role !== 'object' || changed.health === undefined) return changed
  return { ...changed, health: shippedWords(changed.health) }
}

/** Enables source maps for a program that was built from TypeScript, so that stack traces point to the original lines. */
const withSourceMaps = (command: readonly string[], shipped: readonly string[]): string[] =>
  command[0] === 'node' && shipped.some((word, at) => word !== command[at])
    ? ['node', '--enable-source-maps', ...shipped.slice(1)]
    : [...shipped]

async function filesFor(directory: string, program: Program): Promise<FoundFile[]> {
  const found = new Map<string, FoundFile>()
  for (const file of filesOf(program)) {
    const path = join(file).replace(/\/$/, '')
    if (path.startsWith('..') || path === '.')
      throw new Refusal('UnsafePath', `program: ${file} must be in the directory of upgrade.ts`, {
        fix: 'move or copy it there'
      })
    await stat(join(directory, path)).catch((error: unknown) => {
      if (!hasCode(error, 'ENOENT')) throw error
      throw new Refusal('Usage', `program: there is no ${file} next to upgrade.ts`, {
        fix: 'correct the path (arguments that start with "./" are treated as files)'
      })
    })
    for (const one of await findFiles(directory, path, program.exclude ?? [])) found.set(one.path, one)
  }
  return [...found.values()]
}

function addCollected(module: string, collected: CollectedFiles, shipped: PackedPrograms): PackedFiles {
  const archive = archiveOf(module)
  const { sha256, list } = collected
  if (collected.archive !== undefined) shipped.files.set(archive, collected.archive)
  if (list !== undefined) shipped.files.set(listOf(archive), list)
  shipped.packages.set(archive, bytesByPackage(collected.stored))
  return { archive, sha256, trees: [], ...(list !== undefined && { list: listOf(archive) }) }
}

/** Adds an archive of the given files to the bundle. @param below the directory that becomes the root of the archive */
async function packTrees(
  directory: string,
  module: string,
  files: readonly FoundFile[],
  below: string,
  shipped: PackedPrograms,
  shared: SharedFiles | undefined
): Promise<PackedFiles> {
  const lenders = new Set<string>()
  const borrow = (contents: Uint8Array): FileRange | undefined => {
    const range = shared?.find(contents)
    if (range !== undefined) lenders.add(range[0])
    return range
  }
  const bytes = await createTreeArchive(directory, files, below, borrow)
  const archive = archiveOf(module)
  shipped.files.set(archive, bytes)
  shipped.packages.set(archive, lenders.size === 0 ? bytesByPackage(files) : {})
  const trees = [...new Set(files.map(({ tree }) => tree))].filter((tree) => tree !== null)
  const sha256 = createHash('sha256').update(bytes).digest('hex')
  return {
    archive,
    sha256,
    trees: trees.map((tree) => relative(below, tree)),
    ...(lenders.size === 0 ? {} : { lenders: [...lenders] })
  }
}

function bytesByPackage(files: readonly FoundFile[]): Record<string, number> {
  const packages: Record<string, number> = {}
  for (const { path, bytes } of files) {
    const name = packageOf(path)
    if (name !== undefined) packages[name] = (packages[name] ?? 0) + bytes
  }
  return packages
}

/**
 * Returns the module for a server. The module holds only the recipe that the peer runs (see `node/platform/servers/daemon`). Its constructor is
 * never called, unless the peer has been downgraded to a release that does not support servers.
 */
const serverText = (recipe: object): string => `export default class Server {
  static methods = {}
  static server = { recipe: ${JSON.stringify(recipe)}, bundle: import.meta.dirname }
  constructor() {
    throw new Error('this release of upstart-peer cannot run servers; install a newer one')
  }
}
`

/** Returns the module for a server that its own unit runs. A peer that was downgraded must never start a second copy of that server. */
const unitText = (recipe: object): string => `export default class Server {
  static methods = {}
  static unit = ${JSON.stringify(recipe)}
  static get server() {
    throw new Error('this release of upstart-peer cannot manage systemd units; install a newer one')
  }
  constructor() {
    Server.server
  }
}
`

/** The expression that creates the default export of a wrapper module, and the imports that it needs. */
interface WrapperCall {
  imports: string[]
  made: string
}

const BUNDLE = 'import.meta.dirname'

function programCall(role: 'object' | 'transform', program: object, packed: PackedFiles | undefined): WrapperCall {
  const values = [JSON.stringify(program), BUNDLE]
  const imports = [`import { ${role}Of } from 'upstart-peer/${role}'\n`]
  if (packed !== undefined) {
    imports.push("import { installerOf } from 'upstart-peer/installation'\n")
    values.push(`installerOf(${JSON.stringify(packed)}, ${BUNDLE})`)
  }
  return { imports, made: `${role}Of(${values.join(', ')})` }
}

/** Returns what both the wrapper module and the description say about a program, or undefined if it is not an application. */
export function findApplication(shipped: PackedProgram | undefined): ApplicationProgram | undefined {
  if (shipped?.role !== 'object' || shipped.application === undefined) return undefined
  const { role: _, packed: __, ...program } = shipped
  return { ...program, application: shipped.application }
}

function applicationCall(program: ApplicationProgram, packed: PackedFiles): WrapperCall {
  // An application's packages are installed like any other files, because `migrate` and `revert` need them too.
  const files = JSON.stringify({ ...packed, trees: [] })
  const values = [JSON.stringify(compiledCopyOf(program)), BUNDLE, files]
  const imports = ["import { applicationOf } from 'upstart-peer/application'\n"]
  return { imports, made: `applicationOf(${values.join(', ')})` }
}

/** Returns the source of a program's wrapper module. @param module the name of the wrapper module */
export function generateWrapper(shipped: PackedProgram, module: string): string {
  const { role, packed, ...program } = shipped
  if (role === 'server') return serverText({ ...program, packed })
  if (role === 'unit') return unitText({ recipe: program, packed })
  const application = findApplication(shipped)
  const { imports, made } = application ? applicationCall(application, packed!) : programCall(role, program, packed)
  const release = decodeModule(module).repeats
  if (release === undefined) return `${imports.join('')}export default ${made}\n`
  imports.push("import { sharedService } from 'upstart-peer/http/shared'\n")
  return `${imports.join('')}export default sharedService(${made}, [${release}])\n`
}
