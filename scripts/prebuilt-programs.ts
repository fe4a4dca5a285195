/**
 * Bundles the daemon and the command line into one file each, so that they start faster (see node/base/startup/prebuilt-programs.ts).
 * With a directory argument, it writes the files for the published package. Without an argument, it writes those files of a
 * checkout that are missing or outdated.
 */
import { hash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { join, relative } from 'node:path'
import type { Plugin } from 'esbuild'
import { makeDirectories } from '../node/base/files/directories.ts'
import { writeAtomically } from '../node/base/files/whole-file.ts'
import { stampOf } from '../node/base/startup/bundled-dependencies.ts'
import {
  currentHeaderOf,
  type PrebuiltHeader,
  type PrebuiltName,
  prebuiltFileOf
} from '../node/base/startup/prebuilt-programs.ts'

interface Program {
  entry: string
  /** The libraries of which every run needs much. All other libraries are loaded when they are first used. */
  included: readonly string[]
}

const COMMON = [
  'zod',
  '@tufjs/models',
  '@tufjs/canonical-json',
  'uint8arrays',
  'cbor-x',
  'croner',
  'fastest-levenshtein'
]
/** The libraries with which a release connects to the fleet. */
const CLIENT = [
  'libp2p',
  '@libp2p/crypto',
  '@libp2p/identify',
  '@libp2p/peer-id',
  '@libp2p/ping',
  '@libp2p/tcp',
  '@libp2p/noise',
  '@libp2p/yamux',
  '@multiformats/multiaddr'
]
const AUTHORING = [
  'commander',
  'ignore',
  'yaml',
  'smol-toml',
  'semver',
  'tar-stream',
  'it-pipe',
  'fast-check',
  '@babel/parser'
]
const PROGRAMS: Record<PrebuiltName, Program> = {
  daemon: { entry: 'node/cli/upstart-peer/main.ts', included: [...COMMON, 'pino'] },
  command: { entry: 'node/cli/command-line.ts', included: [...COMMON, ...CLIENT, ...AUTHORING] }
}
/** These files only define commands, and import each implementation when its command runs. Only `deploy` runs prebuilt. */
const DEFINITIONS =
  /\/node\/cli\/[\w/-]+\/((authoring|fleet|local|task|turn|upgrade)-commands|adopt|rehearse|doctor|membership)\.ts$/

process.chdir(join(import.meta.dirname, '..'))

async function bundle({ entry, included }: Program, sources: PrebuiltHeader['sources']): Promise<string> {
  const isIncluded = (path: string): boolean => included.some((name) => path === name || path.startsWith(`${name}/`))
  const { build } = await import('esbuild')
  const plugin: Plugin = {
    name: 'prebuilt',
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^[^.]/ }, ({ path, importer }) =>
        isIncluded(path) || !importer.endsWith('.ts') ? null : { path, external: true }
      )
      onResolve({ filter: /^\./ }, ({ path, importer, kind }) =>
        kind === 'dynamic-import' && DEFINITIONS.test(importer) && path !== '../deploy/deploy.ts'
          ? { path, external: true }
          : null
      )
      // Half of Zod consists of translated messages. Zod imports the English messages separately.
      onLoad({ filter: /\/zod\/v4\/locales\/index\.js$/ }, () => ({ contents: 'export {}' }))
      onLoad({ filter: /\.ts$/ }, ({ path }) => {
        const source = relative('.', path)
        // Take the stamp before reading the file, so that a concurrent edit makes the result outdated.
        sources[source] = stampOf(source)
        const meta = `const importMeta = /* @__PURE__ */ importMetaOf(${JSON.stringify(source)});`
        return { contents: meta + readFileSync(path, 'utf8'), loader: 'ts' }
      })
    }
  }
  const { outputFiles } = await build({
    entryPoints: [`./${entry}`],
    write: false,
    bundle: true,
    platform: 'node',
    format: 'cjs',
    target: 'node26',
    conditions: [],
    define: { 'import.meta': 'importMeta' },
    // A script has no module loader, so a dynamic import of a library becomes a call of `require`.
    supported: { 'dynamic-import': false },
    // Make the file smaller, but keep function names and short lines so that stack traces remain useful.
    minifyWhitespace: true,
    minifySyntax: true,
    lineLimit: 160,
    legalComments: 'inline',
    // Libraries see the `import.meta` of the entry point, from which they can find other packages. If none does, esbuild
    // gives that name to a variable of a source file.
    banner: {
      js: `(function (require, importMetaOf) { "use strict"; const module = {}; var importMeta = importMetaOf("${entry}");`
    },
    footer: { js: 'return module.exports })' },
    plugins: [plugin]
  })
  return checkImports(outputFiles[0]!.text)
}

/**
 * The prebuilt file loads libraries with `require`, so a default import would get the library's namespace instead of its default
 * export. Tests that import the source would not notice that.
 */
function checkImports(code: string): string {
  for (const [, variable, library] of code.matchAll(/(\w+)\s*=\s*__toESM\(\s*require\(\s*"([^"]+)"/g))
    if (!isBuiltin(library!) && code.includes(`${variable}.default`))
      throw new Error(`a prebuilt program uses the default export of ${library}; use a named import instead`)
  return code
}

const [directory = 'node_modules/.libraries'] = process.argv.slice(2)
const isPublished = process.argv.length > 2
for (const [name, program] of Object.entries(PROGRAMS)) {
  const file = join(directory, prebuiltFileOf(name as PrebuiltName))
  if (!isPublished && existsSync(file) && currentHeaderOf(readFileSync(file, 'utf8')) !== undefined) continue
  const inputs = [relative('.', import.meta.filename), 'node_modules/.package-lock.json']
  const sources = Object.fromEntries(inputs.map((path) => [path, stampOf(path)]))
  const code = await bundle(program, sources)
  const header: PrebuiltHeader = { id: hash('sha256', code), sources: isPublished ? {} : sources }
  makeDirectories(directory)
  writeAtomically(file, `//${JSON.stringify(header)}\n${code}`, { mode: 0o644 })
}
