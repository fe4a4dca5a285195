/**
 * Keeps the compile cache of hosted processes from growing with each release. Without a sandbox, a process also caches the modules of
 * its bundle, and those files outlast the bundle. Their names do not tell which module they belong to, so the whole cache is emptied.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { unlessMissing } from '../../../src/error-codes.ts'
import { emptyDirectory } from '../../base/files/removed-trees.ts'

/** The file that lists the cached modules of objects, one on each line. */
const LOADED = 'loaded-modules'
/** Each deleted module wastes a few hundred kilobytes, and filling the cache again delays one upgrade by a fraction of a second. */
export const MAX_STALE_MODULES = 8

/** Records that a process is about to load a module, and first empties the cache if it holds too many deleted modules. */
export async function dropStaleCompiledCode(cache: string, module: string): Promise<void> {
  const file = join(cache, LOADED)
  const listed = unlessMissing(() => readFileSync(file, 'utf8').split('\n'), [])
  const isStale = listed.filter((one) => !existsSync(one)).length >= MAX_STALE_MODULES
  mkdirSync(cache, { recursive: true })
  if (isStale) await emptyDirectory(cache)
  writeFileSync(file, [...new Set([...(isStale ? [] : listed), module])].join('\n'))
}
