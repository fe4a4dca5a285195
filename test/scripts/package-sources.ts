/** Copies the package's sources out of this checkout, and sets up a project that installs the package. */
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

export const ROOT = join(import.meta.dirname, '../..')
/** The parts of a clone from which the package is built. */
const SOURCES = [
  ...['package.json', 'package-lock.json', '.npmrc', '.gitignore'],
  ...['tsconfig.json', 'tsconfig.build.json', 'tsconfig.types.json'],
  ...['README.md', 'CHANGELOG.md', 'LICENSE', 'docs', 'node', 'src', 'sim', 'scripts', 'examples/recipes']
]
/** Matches npm's errors for an unreachable registry or a package that is not cached. */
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

/** Copies the current sources, including uncommitted changes, as a separate package. @param change modifies its package.json */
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

/** Copies the package's dependencies from this checkout, so that npm does not have to install them. */
export function copyLibraries(project: string): void {
  for (const [path, { dev, link }] of Object.entries(lockOf(ROOT).packages))
    if (/^node_modules\/(?!node-)/.test(path) && !dev && !link && existsSync(join(ROOT, path)))
      cpSync(join(ROOT, path), join(project, path), { recursive: true })
}
