/**
 * Builds the modules of an author into self-contained ES modules (SPEC U9), with esbuild. Packages are included, so a peer needs
 * nothing but the bundle. `upstart-peer` resolves to this package under names that do not depend on the machine, so that the same
 * sources give the same bytes everywhere.
 */
import { readFile } from 'node:fs/promises'
import { basename, dirname, extname, join, relative, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type BuildResult, build, type Metafile, type Plugin } from 'esbuild'
import { Refusal } from '../../../src/errors.ts'
import { pathSchema } from '../../../src/names.ts'
import { AS_PROGRAM, filesBeside } from './assets.ts'
import { packageOf } from './file-trees.ts'
import { moduleOf, type PackedPrograms, type Programs, packPrograms } from './programs.ts'
import { keysInModules } from './secrets.ts'

/** `.ts` in a checkout, `.js` in an installed package. */
export const EXTENSION = extname(import.meta.filename)
const CORE = resolve(import.meta.dirname, '../../../src')

/**
 * How a built module gets `upstart-peer`. `copied`, for bundles: the code that it uses is included. `linked`, for modules that
 * only this process reads: it imports the running package, which takes a tenth of the time.
 */
type Own = 'copied' | 'linked'

const ownPackage = (own: Own): Plugin => ({
  name: 'upstart-peer',
  setup({ onResolve, onLoad }) {
    const core = (path: string) =>
      own === 'copied'
        ? { path: relative(CORE, join(CORE, path)), namespace: 'upstart-peer', sideEffects: false }
        : { path: pathToFileURL(join(CORE, path)).href, external: true }
    onResolve({ filter: /^upstart-peer$/ }, () => core(`index${EXTENSION}`))
    onResolve({ filter: /^upstart-peer\/spec$/ }, () => core(`spec/index${EXTENSION}`))
    onResolve({ filter: /^upstart-peer\/http$/ }, () => core(`../node/library/program/http${EXTENSION}`))
    onResolve({ filter: /^upstart-peer\/http\/shared$/ }, () =>
      core(`../node/library/program/shared-service${EXTENSION}`)
    )
    onResolve({ filter: /^upstart-peer\/replicated$/ }, () => core(`../node/library/replicated/index${EXTENSION}`))
    onResolve({ filter: /^upstart-peer\/forms(\/linked)?$/ }, ({ path }) =>
      core(`../node/library/forms/${path.endsWith('linked') ? 'linked' : 'index'}${EXTENSION}`)
    )
    onResolve({ filter: /^upstart-peer\/files$/ }, () => core(`../node/library/forms/copy-files${EXTENSION}`))
    onResolve({ filter: /^upstart-peer\/voting$/ }, () => core(`../node/library/replicated/voting${EXTENSION}`))
    onResolve({ filter: /^upstart-peer\/(object|transform|installation)$/, namespace: 'program' }, ({ path }) =>
      core(`../node/library/program/${basename(path)}${EXTENSION}`)
    )
    onResolve({ filter: /^\./, namespace: 'upstart-peer' }, ({ importer, path }) => core(join(dirname(importer), path)))
    // Examples and fixtures of this repository import its sources by path, and must get the same modules.
    onResolve({ filter: /^\.\.?\//, namespace: 'file' }, ({ resolveDir, path }) => {
      const inside = relative(CORE, join(resolveDir, path))
      return inside.startsWith('..') ? null : core(inside)
    })
    onLoad({ filter: /.*/, namespace: 'upstart-peer' }, async ({ path }) => ({
      contents: await readFile(join(CORE, path), 'utf8'),
      loader: EXTENSION === '.ts' ? 'ts' : 'js',
      resolveDir: dirname(join(CORE, path))
    }))
  }
})

/** Generates the modules that stand for programs (SPEC Y1). */
const programModules = (programs: PackedPrograms['programs']): Plugin => ({
  name: 'programs',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /.*/ }, ({ kind, path }) =>
      kind === 'entry-point' && programs[path] !== undefined ? { path, namespace: 'program' } : null
    )
    onLoad({ filter: /.*/, namespace: 'program' }, ({ path }) => ({ contents: moduleOf(programs[path]!, path) }))
  }
})

/** Modules whose text is not the author's. What they import is relative to the directory of `upgrade.ts`. */
export interface GeneratedModules {
  /** Module → text. The module itself may exist, and be imported by its text. */
  texts: Readonly<Record<string, string>>
  /** Files that the text imports from beside the built module, where they are already built. @default none */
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

/** First line of every built module: packages in CommonJS call `require`, which ES modules do not have. */
export const BANNER =
  "import { createRequire as __createRequire } from 'node:module'; const require = __createRequire(import.meta.url);"

/** The path of a module in the bundle, without `./` and with the extension of JavaScript. */
export function bundledPath(module: string): string {
  const path = module.replace(/^\.\//, '').replace(/\.[cm]?[jt]s$/, '.js')
  if (!pathSchema.safeParse(path).success || !path.endsWith('.js')) {
    throw new Refusal(
      'UnsafePath',
      `module ${module}: name a .ts or .js file in the directory of upgrade.ts, with plain letters in its path`
    )
  }
  return path
}

/** A file of the bundle, with its bytes from the author's own sources and from each package. */
export interface BuiltFile {
  path: string
  bytes: number
  sources: number
  packages: Record<string, number>
}

/**
 * @param directory of `upgrade.ts`
 * @param modules paths relative to it
 * @param programs the modules that stand for programs, whose files are included
 * @returns path in the bundle → contents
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
  /** Path in the bundle → contents. */
  modules: Map<string, Uint8Array>
  /** Those that no module imports, and that may be large. */
  archives: ReadonlySet<string>
  /** With the origin of their bytes, largest first. */
  files: BuiltFile[]
  /** Sources whose private keys are in the modules → what they have. */
  keys: ReadonlyMap<string, string>
  /** Files that are taken along for the code that names them, and code that will probably not find its files. */
  warnings: string[]
}

/** The same, with what is to be said of the files. */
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
      throw new Refusal('UnsafePath', `modules ${other} and ${module} would both become ${path}`, {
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
    Object.assign(outputs, built.metafile.outputs)
    for (const file of built.outputFiles) contents.set(outputPath(directory, file.path), file.contents)
  }
  const built = new Map(Object.entries(outputs).map(([path, output]) => [outputPath(directory, path), output]))
  const files = [...built].map(([path, output]) => fileOf(path, output))
  for (const [path, { length }] of shipped.files) {
    const packages = shipped.packages.get(path) ?? {}
    const ofPackages = Object.values(packages).reduce((sum, bytes) => sum + bytes, 0)
    files.push({ path, bytes: length, sources: length - ofPackages, packages })
  }
  const programSources = new Set([...shipped.sources, ...shipped.linked].map((one) => one.slice(2)))
  const keys = await keysInModules(directory, built, contents, programSources)
  const { assets, warnings } = await filesBeside(
    directory,
    built,
    new Set([...contents.keys(), 'package.json']),
    programSources
  )
  for (const [path, { contents: bytes, reader }] of assets) {
    contents.set(path, bytes)
    const { length } = bytes
    const origin =
      reader === undefined ? { sources: length, packages: {} } : { sources: 0, packages: { [reader]: length } }
    files.push({ path, bytes: length, ...origin })
  }
  return {
    modules: contents,
    archives: new Set(shipped.packages.keys()),
    files: files.sort((a, b) => b.bytes - a.bytes || a.path.localeCompare(b.path)),
    keys,
    warnings: [...shipped.warnings, ...warnings]
  }
}

const outputPath = (directory: string, path: string): string =>
  relative(directory, resolve(directory, path)).replaceAll('\\', '/')

/** @param packages whether packages are included, or imported from files that travel beside */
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
      // Source maps then name the author's files as they lie beside upgrade.ts.
      outdir: directory,
      allowOverwrite: true,
      write: false,
      // Positions only: comments of the author do not travel.
      sourcemap: hasMaps ? 'linked' : false,
      sourcesContent: false,
      metafile: true,
      bundle: true,
      packages,
      platform: 'node',
      format: 'esm',
      target: 'node24',
      legalComments: 'none',
      logLevel: 'silent',
      plugins,
      define: { __dirname: 'import.meta.dirname', __filename: 'import.meta.filename' },
      banner: { js: BANNER }
    })
  } catch (cause) {
    throw new Refusal('Malformed', `building failed: ${firstError(cause)}`, { cause })
  }
}

function fileOf(path: string, { bytes, inputs }: Metafile['outputs'][string]): BuiltFile {
  const packages: Record<string, number> = {}
  let sources = 0
  for (const [input, { bytesInOutput }] of Object.entries(inputs)) {
    const name = input.startsWith('upstart-peer:') ? 'upstart-peer' : packageOf(input)
    if (name === undefined) sources += bytesInOutput
    else if (bytesInOutput > 0) packages[name] = (packages[name] ?? 0) + bytesInOutput
  }
  return { path, bytes, sources, packages }
}

const fixOf = (module: string): string =>
  /^[./]/.test(module)
    ? 'correct the path'
    : `install it ("npm install ${module.split('/', module.startsWith('@') ? 2 : 1).join('/')}"), or correct its name`

/** The first error of a failed build, with its position and fix. */
function firstError(cause: unknown): string {
  const [first] =
    (cause as { errors?: { text: string; location: { file: string; line: number } | null }[] }).errors ?? []
  if (first === undefined) return (cause as Error).message
  const [, addon] = /^No loader is configured for "\.node" files: (.+)$/.exec(first.text) ?? []
  if (addon !== undefined) return `${addon} is a native addon, which modules cannot include; ${AS_PROGRAM}`
  const [, missing] = /^Could not resolve "(.+)"$/.exec(first.text) ?? []
  const fix = missing === undefined ? '' : `; ${fixOf(missing)}`
  return first.location === null || first.location.file.startsWith('generated:')
    ? `${first.text}, which upgrade.ts names${fix}`
    : `${first.location.file}:${first.location.line}: ${first.text}${fix}`
}
