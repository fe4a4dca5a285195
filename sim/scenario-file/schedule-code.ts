/** Loads the code of a scenario's custom conditions. The code is sent to worker threads as a string. */
import { createRequire } from 'node:module'
import { basename, dirname } from 'node:path'
import { pathToFileURL } from 'node:url'
import { createContext, runInContext, Script } from 'node:vm'
import type { BuildFailure, BuildOptions } from 'esbuild'
import { errorMessage } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import type { ScheduleCode } from '../scenario.ts'

type Decide = ScheduleCode[string]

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
    evaluateModule(text)
    return text
  } catch (error) {
    const why = (error as Partial<BuildFailure>).errors?.[0]?.text ?? errorMessage(error)
    throw new Refusal('Malformed', `${path}: ${why}`, { fix: FIX })
  }
}

const compiled = new Map<string, Decide>()
const EMPTY_SCRIPT = new Script('')

/**
 * Evaluates a bundled module and returns its default export as a synchronous function, because a run never yields. The module
 * gets a context with its own queue of promise jobs, which any script in that context empties. The context is not a sandbox.
 * @throws Error if the default export is not a function
 */
export function evaluateModule(text: string): Decide {
  const known = compiled.get(text)
  if (known !== undefined) return known
  const context = createContext({}, { microtaskMode: 'afterEvaluate' })
  const builtIn = new Set<string>(runInContext('Object.getOwnPropertyNames(globalThis)', context))
  // A new context has only the globals of the language, and its console prints nothing.
  builtIn.delete('console')
  for (const name of Object.getOwnPropertyNames(globalThis))
    if (!builtIn.has(name)) Object.defineProperty(context, name, { get: () => Reflect.get(globalThis, name) })
  const made: { exports: { default?: unknown } } = { exports: {} }
  runInContext(`(module, exports, require) => {${text}\n}`, context)(made, made.exports, createRequire(import.meta.url))
  const exported = made.exports.default
  if (typeof exported !== 'function') throw new Error('the default export of the module is not a function')
  const watch: (promise: unknown) => Settled = runInContext(WATCH, context)
  const decide: Decide = (facts) => {
    const returned = exported(facts)
    if (typeof returned?.then !== 'function') return returned
    const settled = watch(returned)
    EMPTY_SCRIPT.runInContext(context)
    if ('error' in settled) throw settled.error
    if ('value' in settled) return settled.value
    throw new Error('it awaits a timer or I/O, which the simulator cannot run')
  }
  compiled.set(text, decide)
  return decide
}

/** The result of a promise. It has neither field while the promise is pending. */
interface Settled {
  value?: unknown
  error?: unknown
}

/** This runs inside the context, because a promise job joins the queue of the context in which its handler was created. */
const WATCH = `(promise) => {
  const settled = {}
  promise.then((value) => { settled.value = value }, (error) => { settled.error = error })
  return settled
}`
