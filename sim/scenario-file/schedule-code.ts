/** Loads the code of a scenario's custom conditions. The code is sent to worker threads as a string. */
import { basename, dirname } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { BuildFailure, BuildOptions } from 'esbuild'
import { errorMessage } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { loadSchedule } from './confined-schedule.ts'

const FIX = 'specify a module whose default export is a ScheduleFunction'

/** Returns the modules of all custom conditions within a plain value. */
export function customModulesIn(plain: unknown): string[] {
  if (typeof plain !== 'object' || plain === null) return []
  const { kind, module } = plain as { kind?: unknown; module?: unknown }
  const own = kind === 'custom' && typeof module === 'string' ? [module] : []
  return [...own, ...Object.values(plain).flatMap(customModulesIn)]
}

/**
 * Bundles a module and its imports into one script. Its comments name the files relative to the module, so that its hash is
 * the same in every directory.
 * @throws Refusal Malformed if the module is missing or cannot be loaded
 */
export const readCode = (path: string): Promise<string> =>
  buildScript(path, { entryPoints: [path], absWorkingDir: dirname(path) })

/**
 * Converts a module of a bundle, which already contains its imports, into a script.
 * @throws Refusal Malformed if the module cannot be loaded
 */
export const convertPackedCode = (path: string, contents: string): Promise<string> =>
  buildScript(path, { stdin: { contents, sourcefile: basename(path) } })

async function buildScript(path: string, source: BuildOptions): Promise<string> {
  const { build } = await import('esbuild')
  const define = { 'import.meta.url': JSON.stringify(pathToFileURL(path).href) }
  try {
    const options = { bundle: true, format: 'cjs', platform: 'node', write: false, logLevel: 'silent' } as const
    const { text } = (await build({ ...source, ...options, define })).outputFiles[0]!
    loadSchedule(text)
    return text
  } catch (error) {
    const why = (error as Partial<BuildFailure>).errors?.[0]?.text ?? errorMessage(error)
    throw new Refusal('Malformed', `${path}: ${why}`, { fix: FIX })
  }
}
