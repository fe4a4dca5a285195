/** Finds the shared libraries that the running Node.js has outside of the system's directories, as that of conda-forge does. */

import { spawnSync } from 'node:child_process'
import { resolve } from 'node:path'
import { isWithin } from '../../base/files/byte-paths.ts'
import { SYSTEM } from './sandbox-mounts.ts'

/** A line of glibc's listing, such as `libuv.so.1 => /opt/node/bin/../lib/libuv.so.1 (0x7f00)`. The loader's own has no name. */
const LIBRARY = /^\s*(?:\S+ => )?(\/.*) \(0x[\da-f]+\)$/gm

const isOutside = (path: string): boolean => !SYSTEM.some((directory) => isWithin(path, directory))

let libraries: readonly string[] | undefined

/**
 * Returns the paths at which a new process looks for the libraries. They come from the loader, as with `ldd`, because this process
 * knows only the targets of their symlinks, and may have loaded other libraries since. Other loaders ignore the variable.
 */
export function listNodeLibraries(): readonly string[] {
  if (libraries !== undefined) return libraries
  const env = { LD_TRACE_LOADED_OBJECTS: '1' }
  const { stdout, error } = spawnSync(process.execPath, ['--version'], { env, encoding: 'utf8' })
  if (error !== undefined) throw error
  libraries = [...stdout.matchAll(LIBRARY)].map(([, path]) => resolve(path!)).filter(isOutside)
  return libraries
}
