/** What the package is made of, away from this checkout, and a project that installs it. */
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

export const ROOT = join(import.meta.dirname, '../..')
/** Of a clone, what the package is made of. */
const SOURCES = [
  ...['package.json', 'package-lock.json', '.npmrc', '.gitignore'],
  ...['tsconfig.json', 'tsconfig.build.json', 'tsconfig.types.json'],
  ...['README.md', 'CHANGELOG.md', 'LICENSE', 'docs', 'node', 'src', 'sim', 'scripts']
]
/** npm's words for a registry that it cannot reach, and lacks in its cache. */
export const UNREACHED = /ENOTCACHED|ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ETIMEDOUT|ENETUNREACH/
export const FLAGS = ['--prefer-offline', '--no-audit', '--no-fund']

export interface Manifest {
  exports: Record<string, unknown>
  dependencies: Record<string, string>
  devDependencies: Record<string, string>
  version: string
  workspaces?: string[]
}

export const manifestOf = (directory: string) =>
  JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8')) as Manifest

/** The sources as of this moment, with what is not committed; as a package of its own. @param change of its package.json */
export function copySources(directory: string, change: (manifest: Manifest) => Partial<Manifest> = () => ({})): void {
  mkdirSync(directory)
  for (const name of SOURCES) cpSync(join(ROOT, name), join(directory, name), { recursive: true })
  const { workspaces: _, ...manifest } = manifestOf(ROOT)
  writeFileSync(join(directory, 'package.json'), JSON.stringify({ ...manifest, ...change(manifest) }))
}

export interface Lock {
  packages: Record<string, { name?: string; version: string; resolved?: string; dev?: boolean; link?: boolean }>
}

export const lockOf = (directory: string) =>
  JSON.parse(readFileSync(join(directory, 'package-lock.json'), 'utf8')) as Lock

/** The libraries that npm would install with the package, from here: npm keeps them. */
export function copyLibraries(project: string): void {
  for (const [path, { dev, link }] of Object.entries(lockOf(ROOT).packages))
    if (/^node_modules\/(?!node-)/.test(path) && !dev && !link && existsSync(join(ROOT, path)))
      cpSync(join(ROOT, path), join(project, path), { recursive: true })
}
