/**
 * Loads the dependencies from about 50 bundled files instead of about 700, which halves the startup time. Node
 * imports this module before each of this package's programs. `scripts/libraries.ts` generates the files, both in a checkout
 * and for the published package. If they are missing or out of date, the dependencies are loaded normally.
 *
 * The package's own sources remain separate modules, because a checkout must run without a build and `upstart pack` copies
 * individual modules into upgrade bundles. Only the daemon and `deploy` also have prebuilt files (`prebuilt-programs.ts`).
 */
import { registerHooks } from 'node:module'

// Importing a built-in module also loads everything that it exports lazily, which many programs do not need.
const { readFileSync, statSync } = process.getBuiltinModule('node:fs')

/** The contents of `index.json`, which is next to the bundled files. */
export interface Libraries {
  /** The hash of npm's `.package-lock.json` when the files were generated, or null in the published package. */
  installed: string | null
  /** The stamp of that file. If the stamp still matches, the hash is not computed. */
  stamp: string | null
  /** The hash of the script that generated the files. */
  maker: string
  /** Maps each import specifier to its bundled file. */
  files: Record<string, string>
}

export const isBuilt = import.meta.url.endsWith('.js')
/** The directory of this package. */
export const ROOT = new URL(isBuilt ? '../../../../' : '../../../', import.meta.url).href
const INSTALLED = `${ROOT}node_modules/`
export const DIRECTORY = isBuilt ? `${ROOT}dist/libraries/` : `${INSTALLED}.libraries/`

function textAt(url: string): string | null {
  try {
    return readFileSync(new URL(url), 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw error
  }
}

/** Returns a string that changes when a file is modified. It is much cheaper than a hash, which would load `node:crypto`. */
export function stampOf(path: string | URL): string {
  const found = statSync(path, { throwIfNoEntry: false })
  return `${found?.mtimeMs} ${found?.size}`
}

function libraries(): Libraries['files'] {
  const index = textAt(`${DIRECTORY}index.json`)
  if (index === null) return {}
  const { installed, stamp, files } = JSON.parse(index) as Libraries
  // npm rewrites `.package-lock.json` whenever it changes the installed packages.
  const lock = `${INSTALLED}.package-lock.json`
  if (installed === null || stamp === stampOf(new URL(lock))) return files
  return installed === process.getBuiltinModule('node:crypto').hash('sha256', textAt(lock) ?? '') ? files : {}
}

const found = new Map(Object.entries(libraries()).map(([name, file]) => [name, DIRECTORY + file]))
const module = (url: string, format = 'module') => ({ url, format, shortCircuit: true })

registerHooks({
  resolve(specifier, context, next) {
    const { parentURL } = context
    // Only redirect imports from this package's own modules, not imports from hosted code or from programs that embed a peer.
    if (parentURL?.startsWith(ROOT) !== true || parentURL.startsWith(INSTALLED)) return next(specifier, context)
    if (specifier.startsWith('node:')) return module(specifier, 'builtin')
    const library = found.get(specifier)
    if (library !== undefined) return module(library)
    // This package's modules import each other by exact file name. Skip Node's resolution, which takes longer than reading the
    // files.
    if (specifier.startsWith('.') && specifier.endsWith(isBuilt ? '.js' : '.ts'))
      return module(new URL(specifier, parentURL).href, isBuilt ? 'module' : 'module-typescript')
    return next(specifier, context)
  }
})
