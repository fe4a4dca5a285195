/**
 * Bundles all libraries that this package imports into about 50 files, so that programs start faster (see
 * node/base/startup/bundled-dependencies.ts). With a directory argument, it writes the bundles for the published package. Without an
 * argument, it writes the bundles for a checkout if they are missing or outdated.
 */
import { hash } from 'node:crypto'
import { existsSync, globSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { type Libraries, stampOf } from '../node/base/startup/bundled-dependencies.ts'

/** This package keeps native code in separate files, so it cannot be bundled. */
const NATIVE = ['esbuild']
/** This package is rarely used. Sharing modules with it would make every program load one more file at startup. */
const APART = ['@libp2p/prometheus-metrics']
/** Fastify loads these only for schemas and for tests, and they are larger than fastify itself. */
const UNUSED = ['@fastify/ajv-compiler', '@fastify/fast-json-stringify-compiler', 'light-my-request']
const BANNER =
  "import { createRequire as __createRequire } from 'node:module'; const require = __createRequire(import.meta.url);"

process.chdir(join(import.meta.dirname, '..'))

/** Returns the names of the libraries that the sources import. */
function importedNames(): string[] {
  const { dependencies } = JSON.parse(readFileSync('package.json', 'utf8')) as { dependencies: Record<string, string> }
  const known = Object.keys(dependencies).filter((name) => ![...NATIVE, ...APART].includes(name))
  const names = globSync('{src,node,sim}/**/*.ts').flatMap((file) =>
    [...readFileSync(file, 'utf8').matchAll(/\b(?:from |import\()'([^'.][^']*)'/g)].map(([, name]) => name!)
  )
  const isLibrary = (name: string) => known.some((one) => name === one || name.startsWith(`${one}/`))
  return [...new Set(names)].filter(isLibrary).sort()
}

/**
 * Bundles the libraries. Each entry point lists the exports that Node finds in its library, because esbuild cannot detect the
 * exports of CommonJS modules.
 */
async function bundle(names: readonly string[], outdir: string): Promise<Libraries['files']> {
  const { build } = await import('esbuild')
  const entries = new Map<string, string>()
  for (const name of names) {
    const exported = Object.keys((await import(name)) as object).filter((one) => one !== 'module.exports')
    entries.set(name, `export { ${exported.join(', ')} } from '${name}'`)
  }
  const { outputFiles, metafile } = await build({
    entryPoints: [...names],
    // File names contain a content hash, so that running programs can still find their files after a rebuild.
    entryNames: '[dir]/[name]-[hash]',
    outdir,
    write: false,
    metafile: true,
    bundle: true,
    splitting: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    external: [...NATIVE, ...UNUSED],
    // Resolve libraries as Node does, without esbuild's extra export condition.
    conditions: [],
    // Make the files smaller, but keep function names and short lines so that stack traces remain useful.
    minifyWhitespace: true,
    minifySyntax: true,
    lineLimit: 160,
    legalComments: 'inline',
    banner: { js: BANNER },
    plugins: [
      {
        name: 'entries',
        setup({ onResolve, onLoad }) {
          // Fastify uses pino only for its logger, which is disabled. Sharing pino would add a file to every startup.
          onResolve({ filter: /^pino$/ }, ({ importer, path }) =>
            importer.includes('/node_modules/fastify/') ? { path, external: true } : null
          )
          // Half of Zod consists of translated messages. Zod imports the English messages separately.
          onLoad({ filter: /\/zod\/v4\/locales\/index\.js$/ }, () => ({ contents: 'export {}' }))
          onResolve({ filter: /.*/ }, ({ kind, path }) =>
            kind === 'entry-point' ? { path: `${path}.mjs`, namespace: 'entries' } : null
          )
          onLoad({ filter: /.*/, namespace: 'entries' }, ({ path }) => ({
            contents: entries.get(path.slice(0, -4))!,
            resolveDir: process.cwd()
          }))
        }
      }
    ]
  })
  for (const { path, contents } of outputFiles) writeWhole(path, contents)
  const files = Object.entries(metafile.outputs).flatMap(([file, { entryPoint }]) =>
    entryPoint === undefined ? [] : [[entryPoint.slice('entries:'.length, -4), relative(outdir, file)]]
  )
  return Object.fromEntries(files) as Libraries['files']
}

/** Replaces a file atomically, since other processes may read or write it. */
function writeWhole(path: string, contents: string | Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true })
  const partial = `${path}.${process.pid}`
  writeFileSync(partial, contents)
  renameSync(partial, path)
}

const [directory = 'node_modules/.libraries'] = process.argv.slice(2)
const isPublished = process.argv.length > 2
const index = join(directory, 'index.json')
const names = importedNames()
const maker = hash('sha256', readFileSync(import.meta.filename))
const installed = isPublished ? null : hash('sha256', readFileSync('node_modules/.package-lock.json'))
const stamp = isPublished ? null : stampOf('node_modules/.package-lock.json')
const made = existsSync(index) ? (JSON.parse(readFileSync(index, 'utf8')) as Libraries) : null
const isCurrent = made?.maker === maker && made.installed === installed && names.every((name) => name in made.files)
if (isPublished || !isCurrent)
  writeWhole(
    index,
    JSON.stringify({ installed, stamp, maker, files: await bundle(names, directory) } satisfies Libraries)
  )
