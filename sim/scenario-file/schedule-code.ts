/** Loads the code of a scenario's custom conditions. The code is sent to worker threads as a string. */
import { runInThisContext } from 'node:vm'
import { Refusal } from '../../src/errors.ts'
import type { ScheduleCode } from '../scenario.ts'

type Decide = ScheduleCode[string]

/** Returns the modules of all custom conditions within a plain value. */
export function customModulesIn(plain: unknown): string[] {
  if (typeof plain !== 'object' || plain === null) return []
  const { kind, module } = plain as { kind?: unknown; module?: unknown }
  const own = kind === 'custom' && typeof module === 'string' ? [module] : []
  return [...own, ...Object.values(plain).flatMap(customModulesIn)]
}

/** Bundles a module and its imports into one script. @throws Refusal Malformed if the module is missing or does not compile */
export async function readCode(path: string): Promise<string> {
  const { build } = await import('esbuild')
  try {
    const options = { bundle: true, format: 'cjs', platform: 'neutral', write: false, logLevel: 'silent' } as const
    const { outputFiles } = await build({ ...options, entryPoints: [path] })
    return outputFiles[0]!.text
  } catch (error) {
    const why = (error as Error).message.split('\n').at(-1)!
    throw new Refusal('Malformed', why, { fix: 'specify a module whose default export is a ScheduleFunction' })
  }
}

const compiled = new Map<string, Decide>()

/** Evaluates a bundled module and returns its default export. @throws Error if the default export is not a function */
export function evaluateModule(text: string): Decide {
  let found = compiled.get(text)
  if (found === undefined) {
    const made: { exports: { default?: unknown } } = { exports: {} }
    runInThisContext(`(module, exports) => {${text}\n}`)(made, made.exports)
    if (typeof made.exports.default !== 'function')
      throw new Error('the default export of the module is not a function')
    found = made.exports.default as Decide
    compiled.set(text, found)
  }
  return found
}
