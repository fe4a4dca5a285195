/**
 * Builds the author's modules into self-contained ES modules with esbuild (SPEC U9). Dependencies are included, so a peer needs
 * nothing but the bundle. Imports of `upstart-peer` resolve to machine-independent names, so that the same sources build to the
 * same bytes everywhere.
 */

import { readFileSync } from 'node:fs'
import { basename, dirname, extname, join, relative, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type BuildResult, build, type Metafile, type Plugin } from 'esbuild'
import { Refusal } from '../../../../src/errors.ts'
import { pathSchema } from '../../../../src/names.ts'
import { BUNDLED_ENTRY_POINTS } from '../../../base/types/own-package.ts'
import { ROOT_MARK } from '../../../peer/process-protocol/root-mark.ts'
import { keysInModules } from '../checks/secrets.ts'
import { packageOf } from '../programs/file-trees.ts'
import { generateWrapper, type PackedPrograms, type Programs, packPrograms } from '../programs/programs.ts'
import { AS_PROGRAM, collectAssets } from './assets.ts'
import { restoreClassNames } from './class-names.ts'
import { checkEncoding } from './source-encoding.ts'

/** `.ts` in a checkout, `.js` in an installed package. */
export const EXTENSION = extname(import.meta.filename)
const CORE = resolve(import.meta.dirname, '../../../../src')

/**
 * How a built module gets the code of `upstart-peer`.
 * - `copied` includes the code in the module. Bundles need this.
 * - `linked` imports the code from the running package. This makes the build ten times faster, but only works for modules that
 *   are used locally.
 */
type Own = 'copied' | 'linked'

const APPLICATION_STUBS = '../node/platform/applications/sandbox'

const TARGET = { bundle: true, platform: 'node', format: 'esm', target: 'node26', legalComments: 'none' } as const
const define = { __dirname: 'import.meta.dirname', __filename: 'import.meta.filename' }

const ownPackage = (own: Own): Plugin => ({
  name: 'upstart-peer',
  setup({ onResolve, onLoad }) {
    const core = (path: string) =>
      own === 'copied'
        ? { path: relative(CORE, join(CORE, path)), namespace: 'upstart-peer', sideEffects: false }
        : { path: pathToFileURL(join(CORE, path)).href, external: true }
    onResolve({ filter: /^upstart-peer(\/|$)/ }, ({ path }) => {
      const file = BUNDLED_ENTRY_POINTS[path]
      return file === undefined ? null : core(`../${file}${EXTENSION}`)
    })
    onResolve({ filter: /^upstart-peer\/(object|transform|installation)$/, namespace: 'program' }, ({ path }) =>
      core(`../node/library/program/${basename(path)}${EXTENSION}`)
    )
    for (const namespace of ['program', 'generated'])
      onResolve({ filter: /^upstart-peer\/application$/, namespace }, () =>
        core(`${APPLICATION_STUBS}/compiled-entry${EXTENSION}`)
      )
    onResolve({ filter: /^upstart-peer\/application\/return$/, namespace: 'generated' }, () =>
      core(`${APPLICATION_STUBS}/compiled-return${EXTENSION}`)
    )
    onResolve({ filter: /^\./, namespace: 'upstart-peer' }, ({ importer, path }) => core(join(dirname(importer), path)))
    // The examples and fixtures in this repository import the package's sources by path. These imports must resolve to the same
    // modules as imports by package name.
    onResolve({ filter: /^\.\.?\//, namespace: 'file' }, ({ resolveDir, path }) => {
      const inside = relative(CORE, join(resolveDir, path))
      return inside.startsWith('..') ? null : core(inside)
    })
    onLoad({ filter: /.*/, namespace: 'upstart-peer' }, ({ path }) => ({
      contents: readFileSync(join(CORE, path)),
      loader: EXTENSION === '.ts' ? 'ts' : 'js',
      resolveDir: dirname(join(CORE, path))
    }))
  }
})

/** An esbuild plugin that generates the wrapper module for each program (SPEC Y1). */
const programModules = (programs: PackedPrograms['programs']): Plugin => ({
  name: 'programs',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /.*/ }, ({ kind, path }) =>
      kind === 'entry-point' && programs[path] !== undefined ? { path, namespace: 'program' } : null
    )
    onLoad({ filter: /.*/, namespace: 'program' }, ({ path }) => ({ contents: generateWrapper(programs[path]!, path) }))
  }
})

/** Modules whose source is generated. Their imports are resolved relative to the directory that contains `upgrade.ts`. */
export interface GeneratedModules {
  /** The source of each generated module, by name. If a real file has the same name, the generated source can import that file. */
  texts: Readonly<Record<string, string>>
  /** Imports that are not bundled, because they refer to files that are already built and sit next to the module. @default none */
  beside?: ReadonlySet<string>
}

const generatedModules = ({ texts, beside }: GeneratedModules, directory: string): Plugin => ({
  name: 'generated',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /.*/ }, ({ kind, path }) => {
      if (kind === 'entry-point') return Object.hasOwn(texts, path) ? { path, namespace: 'generated' } : null
      return beside?.has(path) === true ? { path, external: true } : null
    })
    onLoad({ filter: /.*/, namespace: 'generated' }, ({ path }) => ({
      contents: texts[path]!,
      loader: 'ts',
      resolveDir: directory
    }))
  }
})

/** The first line of every built module. It defines `require`, which CommonJS packages call but ES modules lack. */
export const BANNER =
  "import { createRequire as __createRequire } from 'node:module'; const require = __createRequire(import.meta.url);"

/** Returns the path of a module in the bundle, without `./` and with the extension `.js`. */
export function bundledPath(module: string): string {
  // Several versions can share a scheduling function in a parent directory.
  const inside = module.replace(/^(\.\.\/)+/, 'shared/')
  const path = inside.replace(/^\.\//, '').replace(/\.[cm]?[jt]s$/, '.js')
  if (!pathSchema.safeParse(path).success || !path.endsWith('.js')) {
    throw new Refusal(
      'UnsafePath',
      `module ${module}: a module must be a .ts or .js file inside the directory of upgrade.ts, and its path must not contain special characters`
    )
  }
  return path
}

/** A file in the bundle, with the number of bytes that come from the author's sources and from each package. */
export interface BuiltFile {
  path: string
  bytes: number
  sources: number
  packages: Record<string, number>
}

/** Describes a file that consists only of the author's own bytes. */
export function describeOwnFile([path, { length }]: [string, Uint8Array]): BuiltFile {
  return { path, bytes: length, sources: length, packages: {} }
}

export const largestFirst = (a: BuiltFile, b: BuiltFile): number => b.bytes - a.bytes || a.path.localeCompare(b.path)

/**
 * Builds modules, and returns the contents of the resulting files by their path in the bundle.
 * @param directory the directory that contains `upgrade.ts`
 * @param modules the paths of the modules, relative to `directory`
 * @param programs the programs, by the name of their wrapper module. Their files are included too.
 */
export async function buildModules(
  directory: string,
  modules: readonly string[],
  own: Own = 'copied',
  programs: Programs = {}
): Promise<Map<string, Uint8Array>> {
  return (await buildFiles(directory, modules, own, programs)).modules
}

export interface Built {
  /** The contents of each file, by its path in the bundle. */
  modules: Map<string, Uint8Array>
  /** The programs as their wrapper modules have them, by the name of that module. */
  programs: PackedPrograms['programs']
  /** The paths of the program archives. No module imports them, and they may be large. */
  archives: ReadonlySet<string>
  /** The size of each file and where its bytes come from, largest file first. */
  files: BuiltFile[]
  /** The source files whose private keys ended up in the built modules, each with a description of the key. */
  keys: ReadonlyMap<string, string>
  /** Notes on files that were included because the code refers to them, and on code that will probably be unable to find its files. */
  warnings: string[]
}

/** Like `buildModules`, but also returns file sizes, warnings, and the private keys that were found. */
export async function buildFiles(
  directory: string,
  modules: readonly string[],
  own: Own = 'copied',
  programs: Programs = {},
  generated: GeneratedModules = { texts: {} }
): Promise<Built> {
  const shipped = await packPrograms(directory, programs)
  const entries = new Map<string, string>()
  for (const module of [...modules, ...shipped.sources, ...shipped.linked]) {
    const path = bundledPath(module)
    const other = entries.get(path)
    if (other !== undefined && other !== module) {
      throw new Refusal('UnsafePath', `modules ${other} and ${module} would both be built to ${path}`, {
        fix: 'rename one of them'
      })
    }
    entries.set(path, module)
  }
  const plugins = [programModules(shipped.programs), generatedModules(generated, directory), ownPackage(own)]
  const linked = new Set(shipped.linked)
  const outputs: Metafile['outputs'] = {}
  const contents = new Map(shipped.files)
  for (const packages of ['bundle', 'external'] as const) {
    const some = [...entries].filter(([, module]) => linked.has(module) === (packages === 'external'))
    if (some.length === 0) continue
    const built = await bundled(directory, some, packages, own === 'copied', plugins)
    await checkEncoding(directory, built.metafile.inputs)
    Object.assign(outputs, built.metafile.outputs)
    for (const file of built.outputFiles) {
      const map = built.outputFiles.find(({ path }) => path === `${file.path}.map`)
      const named = map === undefined ? file.contents : restoreClassNames(file.contents, map.contents)
      contents.set(outputPath(directory, file.path), named)
    }
  }
  const built = new Map(Object.entries(outputs).map(([path, output]) => [outputPath(directory, path), output]))
  const files = [...built].map(([path, output]) => describeOutput(path, output))
  for (const [path, { length }] of shipped.files) {
    const packages = shipped.packages.get(path) ?? {}
    const ofPackages = Object.values(packages).reduce((sum, bytes) => sum + bytes, 0)
    files.push({ path, bytes: length, sources: length - ofPackages, packages })
  }
  const programSources = new Set([...shipped.sources, ...shipped.linked].map((one) => one.slice(2)))
  const keys = await keysInModules(directory, built, contents, programSources)
  const { assets, warnings } = await collectAssets(
    directory,
    built,
    new Set([...contents.keys(), 'package.json']),
    programSources
  )
  for (const [path, { contents: bytes, reader }] of assets) {
    contents.set(path, bytes)
    const own = describeOwnFile([path, bytes])
    files.push(reader === undefined ? own : { ...own, sources: 0, packages: { [reader]: own.bytes } })
  }
  return {
    modules: contents,
    programs: shipped.programs,
    archives: new Set(shipped.packages.keys()),
    files: files.sort(largestFirst),
    keys,
    warnings: [...shipped.warnings, ...warnings]
  }
}

const outputPath = (directory: string, path: string): string =>
  relative(directory, resolve(directory, path)).replaceAll('\\', '/')

/**
 * Runs esbuild.
 * @param packages whether dependencies are bundled, or imported from a `node_modules` directory that is shipped with the
 * program
 */
async function bundled(
  directory: string,
  entries: readonly (readonly [path: string, module: string])[],
  packages: 'bundle' | 'external',
  hasMaps: boolean,
  plugins: Plugin[]
): Promise<BuildResult<{ write: false; metafile: true }>> {
  try {
    return await build({
      absWorkingDir: directory,
      entryPoints: entries.map(([path, module]) => ({ in: module, out: path.replace(/\.js$/, '') })),
      // With this output directory, source maps name the author's files relative to upgrade.ts.
      outdir: directory,
      allowOverwrite: true,
      write: false,
      // Source maps contain positions only, so that the author's comments are not sent to peers.
      sourcemap: hasMaps ? 'linked' : false,
      sourcesContent: false,
      metafile: true,
      ...TARGET,
      packages,
      logLevel: 'silent',
      plugins,
      define,
      banner: { js: ROOT_MARK + BANNER }
    })
  } catch (cause) {
    throw new Refusal('Malformed', `building failed: ${firstError(cause)}`, { cause })
  }
}

function describeOutput(path: string, { bytes, inputs }: Metafile['outputs'][string]): BuiltFile {
  const packages: Record<string, number> = {}
  let sources = 0
  for (const [input, { bytesInOutput }] of Object.entries(inputs)) {
    const name = input.startsWith('upstart-peer:') ? 'upstart-peer' : packageOf(input)
    if (name === undefined) sources += bytesInOutput
    else if (bytesInOutput > 0) packages[name] = (packages[name] ?? 0) + bytesInOutput
  }
  return { path, bytes, sources, packages }
}

const adviseOnImport = (module: string): string =>
  /^[./]/.test(module)
    ? 'correct the path'
    : `install it ("npm install ${module.split('/', module.startsWith('@') ? 2 : 1).join('/')}"), or correct its name`

/** Describes the first error of a failed build, with its position and a suggested fix. */
function firstError(cause: unknown): string {
  const [first] =
    (cause as { errors?: { text: string; location: { file: string; line: number } | null }[] }).errors ?? []
  if (first === undefined) return (cause as Error).message
  const [, addon] = /^No loader is configured for "\.node" files: (.+)$/.exec(first.text) ?? []
  if (addon !== undefined) return `${addon} is a native addon, which cannot be bundled into a module; ${AS_PROGRAM}`
  const [, missing] = /^Could not resolve "(.+)"$/.exec(first.text) ?? []
  const fix = missing === undefined ? '' : `; ${adviseOnImport(missing)}`
  return first.location === null || first.location.file.startsWith('generated:')
    ? `${first.text}, which upgrade.ts refers to${fix}`
    : `${first.location.file}:${first.location.line}: ${first.text}${fix}`
}
