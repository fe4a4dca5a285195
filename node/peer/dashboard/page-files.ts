/** Provides the dashboard's static files. They are prebuilt in the package. In a source checkout they are built on the first request. */
import { readdir, readFile } from 'node:fs/promises'
import { extname, join } from 'node:path'

export interface PageFile {
  type: string
  bytes: Uint8Array
}

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml'
}
const SOURCES = join(import.meta.dirname, 'page')
const isBuilt = import.meta.filename.endsWith('.js')

export async function pageFiles(): Promise<ReadonlyMap<string, PageFile>> {
  const files = isBuilt ? await filesOf(SOURCES) : await buildPage()
  return new Map(
    [...files].map(([name, bytes]) => [
      name === 'index.html' ? '/' : `/${name}`,
      { type: TYPES[extname(name)]!, bytes }
    ])
  )
}

async function filesOf(directory: string): Promise<Map<string, Uint8Array>> {
  const names = (await readdir(directory)).filter((name) => TYPES[extname(name)] !== undefined)
  return new Map(await Promise.all(names.map(async (name) => [name, await readFile(join(directory, name))] as const)))
}

/** Builds the dashboard, and returns the contents of each file by name. All libraries are bundled into the script. */
export async function buildPage(): Promise<Map<string, Uint8Array>> {
  const { build } = await import('esbuild')
  const { outputFiles } = await build({
    entryPoints: [join(SOURCES, 'page.tsx'), join(SOURCES, 'page.css')],
    outdir: SOURCES,
    write: false,
    bundle: true,
    minify: true,
    format: 'esm',
    target: ['chrome111', 'firefox113', 'safari16.4'],
    jsx: 'automatic',
    jsxImportSource: 'preact',
    legalComments: 'inline',
    logLevel: 'silent'
  })
  const files = new Map(outputFiles.map(({ path, contents }) => [path.slice(SOURCES.length + 1), contents] as const))
  for (const name of ['index.html', 'icon.svg']) files.set(name, await readFile(join(SOURCES, name)))
  return files
}
