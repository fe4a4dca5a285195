/** Passes the faster loading of dependencies (`bundled-dependencies.ts`) and the compile cache on to child processes and threads. */
import { getCompileCacheDir } from 'node:module'
import { dirname, extname } from 'node:path'

/** The Node flags that make another process or thread load libraries as quickly as this process does. */
export const LOADING: readonly string[] = [
  '--import',
  new URL(`./bundled-dependencies${extname(import.meta.filename)}`, import.meta.url).href
]

/** Returns an environment with which another process or thread uses the compile cache of this process. */
export function sharingCompiled(): NodeJS.ProcessEnv {
  const compiled = getCompileCacheDir()
  // Pass the parent directory, because Node appends a subdirectory for its own version.
  return compiled === undefined ? process.env : { ...process.env, NODE_COMPILE_CACHE: dirname(compiled) }
}
