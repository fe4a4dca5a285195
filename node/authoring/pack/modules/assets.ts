/**
 * Finds the files that modules read relative to their own location, and adds them to the bundle (SPEC U9). A file is included
 * if the code names it with a string literal, and it keeps its path relative to the built module. Files that the code locates
 * in other ways are not included.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import type { Metafile } from 'esbuild'
import { pathSchema } from '../../../../src/names.ts'
import { describeFiles, isPublished, secretIn } from '../checks/secrets.ts'
import { findFiles, packageOf } from '../programs/file-trees.ts'

/** The advice that is shown when code needs its own files or a native addon. */
export const AS_PROGRAM =
  "run the class as a program, so that its packages are shipped as files; for example, write object: { command: ['node', './server.ts'], files: ['./node_modules'], … } (docs/tasks/programs.md)"
/** Packages whose only purpose is to load native addons. */
const ADDON_LOADERS: ReadonlySet<string | undefined> = new Set(['bindings', 'node-gyp-build', '@mapbox/node-pre-gyp'])

/** Describes a source file that refers to its own location, for example with `__dirname`. */
interface RelativeReads {
  /** The files that it reads, relative to the source file. */
  names: string[]
  /** Whether the source file also reads files from paths that `pack` cannot determine. */
  isUnclear: boolean
}

const OWN_LOCATION = /\b__dirname\b|\b__filename\b|\bimport\.meta\.(url|dirname|filename)\b/
const READING = /\b(readFile|readdir|createReadStream|open)(Sync)?\b/
const DIRECTORY = String.raw`(?:\b__dirname|\bimport\.meta\.dirname)`
const TEXT = String.raw`(?:'[^'\\\n]*'|"[^"\\\n]*")`
/** Matches `dirname(fileURLToPath(import.meta.url))` and `fileURLToPath(new URL('.', import.meta.url))`. */
const OWN_DIRECTORY = String.raw`[\w.]*\b(?:dirname\(\s*[\w.]*\bfileURLToPath\(\s*import\.meta\.url|fileURLToPath\(\s*new URL\(\s*['"]\.\/?['"]\s*,\s*import\.meta\.url)\s*\)\s*\)`
/** Matches a variable that holds the module's directory, such as `const here = __dirname`. */
const ALIAS = new RegExp(String.raw`\b(?:const|let|var)\s+(\w+)\s*=\s*(?:${OWN_DIRECTORY}|${DIRECTORY}\b)`, 'g')
const REQUIRE = /\bcreateRequire\(\s*import\.meta\.url\s*\)/g
/** Patterns for paths relative to the module. Each captures one string, or several strings separated by commas. */
const REFERENCES = [
  /\bnew URL\(\s*('[^'\\\n]*'|"[^"\\\n]*")\s*,\s*import\.meta\.url\s*\)/g,
  new RegExp(String.raw`\b(?:join|resolve)\(\s*${DIRECTORY}\s*((?:,\s*${TEXT}\s*)+)\)`, 'g'),
  new RegExp(String.raw`${DIRECTORY}\s*\+\s*(${TEXT})`, 'g'),
  new RegExp(String.raw`\$\{${DIRECTORY}\}([^\`$\\\n]+)`, 'g')
]

/** Finds the files that a source file reads relative to its own location. Returns undefined if there are none. */
function findRelativeReads(source: string): RelativeReads | undefined {
  if (!OWN_LOCATION.test(source)) return undefined
  const aliases = [...source.matchAll(ALIAS)].map(([, name]) => name!)
  let text = source.replace(ALIAS, '').replace(REQUIRE, '')
  for (const name of aliases) text = text.replaceAll(new RegExp(String.raw`\b${name}\b`, 'g'), '__dirname')
  const names: string[] = []
  for (const reference of REFERENCES)
    text = text.replaceAll(reference, (_, found: string) => {
      const parts = found.match(new RegExp(TEXT, 'g'))?.map((one) => one.slice(1, -1)) ?? [found]
      names.push(join('.', ...parts))
      return ''
    })
  const isUnclear = OWN_LOCATION.test(text) && READING.test(text)
  return names.length > 0 || isUnclear ? { names, isUnclear } : undefined
}

const isTypeScript = (name: string): boolean => /\.[cm]?tsx?$/.test(name)

/**
 * Returns why a file is left out of the bundle, or undefined if it is included.
 * @param below the file's path inside a directory that the code names, or an empty string if the code names the file itself
 */
function reasonToOmit(below: string): string | undefined {
  if (/(^|\/)\./.test(below)) return 'hidden'
  return isTypeScript(below) ? 'TypeScript' : undefined
}

interface CollectedFiles {
  /** The contents of each file, by its path in the bundle. */
  files: Map<string, Uint8Array>
  /** The reason why each omitted file was left out, by its path relative to `upgrade.ts`. */
  left: Map<string, string>
}

/**
 * Collects the file or directory that a module refers to. Returns undefined if its path relative to the module cannot be
 * preserved in the bundle.
 * @param directory the directory that contains `upgrade.ts`
 * @param source the module's source file, relative to `directory`
 * @param built the module's path in the bundle
 */
async function filesNamed(
  directory: string,
  source: string,
  built: string,
  name: string
): Promise<CollectedFiles | undefined> {
  const isPlain = (path: string) => pathSchema.safeParse(path).success
  const [path, target] = [source, built].map((one) => join(dirname(one), name).replace(/\/$/, '')) as [string, string]
  if (!isPlain(target) || isTypeScript(name) || !existsSync(join(directory, path))) return undefined
  const found: CollectedFiles = { files: new Map(), left: new Map() }
  for (const file of await findFiles(directory, path, [])) {
    if (file.type === 'directory') continue
    const below = file.path.slice(path.length)
    const contents = file.type === 'file' ? await readFile(join(directory, file.path)) : undefined
    const secret = contents === undefined ? undefined : secretIn(file.path, contents)
    // The files of a published package are public, so a suspicious name alone does not make them secret.
    const isSecret = secret?.kind === 'key' || !isPublished(file.path)
    const reason = (isSecret ? secret?.what : undefined) ?? reasonToOmit(below)
    if (reason !== undefined) {
      found.left.set(file.path, reason)
      continue
    }
    if (contents === undefined || !isPlain(target + below)) return undefined
    found.files.set(target + below, contents)
  }
  return found
}

/** Returns whether the directory `path` contains one of the files, at any depth. All paths are relative to the same directory. */
const holdsAny = (path: string, files: readonly string[]): boolean =>
  files.some((file) => !/^(\.\.(\/|$)|$)/.test(relative(path, file)))

export interface Asset {
  contents: Uint8Array
  /** The package that reads the file, or undefined if the author's own code reads it. */
  reader: string | undefined
}

export interface CollectedAssets {
  /** The files to include, by their path in the bundle. */
  assets: Map<string, Asset>
  /** Notes on which files were included, and on code that will probably be unable to find its files. */
  warnings: string[]
}

/**
 * Returns warnings about files that are not included.
 * @param left the omitted files, with the reason for each
 * @param shared the modules that refer to a directory of source code
 */
function omissionWarnings(left: ReadonlyMap<string, string>, shared: ReadonlySet<string>): string[] {
  const warnings: string[] = []
  if (left.size > 0) {
    const [first] = left.keys()
    warnings.push(
      `left out of the bundle, which every peer receives: ${describeFiles(left)}. To include such a file, run the class as a program and list the file; for example, write object: { command: ['node', './server.ts'], files: ['./${first}'], … } (docs/tasks/programs.md)`
    )
  }
  if (shared.size > 0)
    warnings.push(
      `${[...shared].join(', ')}, which is a source directory and is therefore not included in the bundle. Move the files that the code needs to a separate directory, and read them from there`
    )
  return warnings
}

/**
 * Finds the files that the built modules read relative to their own location.
 * @param outputs the built modules, by their paths in the bundle
 * @param taken the paths that other files already use in the bundle
 * @param programs the sources of programs, which are skipped because programs list their own files
 */
export async function collectAssets(
  directory: string,
  outputs: ReadonlyMap<string, Metafile['outputs'][string]>,
  taken: ReadonlySet<string>,
  programs: ReadonlySet<string>
): Promise<CollectedAssets> {
  const assets = new Map<string, Asset>()
  /** Caches the analysis of each source file, because the modules of an upgrade share most of their sources. */
  const known = new Map<string, RelativeReads | undefined>()
  const found = new Map<string, Set<string>>()
  const lacking = new Set<string>()
  const loaders = new Set<string>()
  const left = new Map<string, string>()
  const shared = new Set<string>()
  const sources = [...outputs.values()].flatMap(({ inputs }) => Object.keys(inputs)).filter((one) => !one.includes(':'))
  for (const [built, { inputs }] of outputs)
    for (const [input, { bytesInOutput }] of Object.entries(inputs)) {
      if (bytesInOutput === 0 || input.includes(':') || programs.has(input)) continue
      const reader = packageOf(input)
      if (ADDON_LOADERS.has(reader)) loaders.add(reader!)
      if (!known.has(input)) known.set(input, findRelativeReads(await readFile(join(directory, input), 'utf8')))
      const placed = known.get(input)
      if (placed?.isUnclear === true) lacking.add(reader ?? input)
      for (const name of placed?.names ?? []) {
        // Never include a whole source directory. It may also contain keys or configuration that the author did not mean to
        // ship.
        if (holdsAny(join(dirname(input), name), sources)) {
          if (reader === undefined) shared.add(`${input} names '${name}'`)
          else lacking.add(reader)
          continue
        }
        const named = await filesNamed(directory, input, built, name)
        const isFree = ([path, contents]: [string, Uint8Array]) =>
          !taken.has(path) && Buffer.compare(assets.get(path)?.contents ?? contents, contents) === 0
        if (named === undefined || ![...named.files].every(isFree)) {
          lacking.add(reader ?? input)
          continue
        }
        // Type declarations are not needed at run time, so leaving them out needs no warning.
        for (const [path, reason] of named.left) if (!path.endsWith('.d.ts')) left.set(path, reason)
        const ofReader = found.get(reader ?? input) ?? new Set()
        for (const [path, contents] of named.files) {
          assets.set(path, { contents, reader })
          found.set(reader ?? input, ofReader.add(path))
        }
      }
    }
  const [loader] = loaders
  const warnings = [...found].map(
    ([reader, paths]) =>
      `${reader} reads these files relative to its own location, so they are included in the bundle: ${[...paths].sort().join(', ')}`
  )
  warnings.push(...omissionWarnings(left, shared))
  if (loader !== undefined)
    warnings.push(
      `a package loads a native addon with ${loader}, and native addons cannot be bundled into a module; ${AS_PROGRAM}`
    )
  else if (lacking.size > 0)
    warnings.push(
      `${[...lacking].sort().join(', ')}: this code reads files relative to its own location, but those files are not in the bundle. If the code needs them, ${AS_PROGRAM}`
    )
  return { assets, warnings }
}
