/** Calls functions of the C library for which Node has no binding, through the optional package koffi. */
import { createRequire } from 'node:module'
import { getSystemErrorName } from 'node:util'

/**
 * @param definition the function's declaration in C
 * @throws an error with the system's error code if the function returns -1 or NULL
 */
export type CallC = (definition: string, ...args: unknown[]) => unknown

type CFunction = ((...args: unknown[]) => number) & { async(...args: unknown[]): void }

interface Koffi {
  load(library: string | null): { func(definition: string): CFunction }
  errno(): number
}

/** @throws Error if the optional package is not installed, or has no build for this system */
export const requireKoffi = (): Koffi => createRequire(import.meta.url)('koffi') as Koffi

/** Like `requireKoffi`, for callers that can do without the package. */
export function findKoffi(): Koffi | undefined {
  try {
    return requireKoffi()
  } catch {
    return undefined
  }
}

let loaded: CallC | null | undefined

function load(): CallC | null {
  const koffi = findKoffi()
  if (koffi === undefined) return null
  const system = koffi.load(null)
  const functions = new Map<string, (...args: unknown[]) => unknown>()
  return (definition, ...args) => {
    const result = functions.getOrInsertComputed(definition, () => system.func(definition))(...args)
    if (result !== null && result !== -1) return result
    const code = getSystemErrorName(-koffi.errno())
    throw Object.assign(new Error(`${code}: ${definition}`), { code })
  }
}

/** Returns undefined if koffi cannot be loaded. */
export function loadCLibrary(): CallC | undefined {
  if (loaded === undefined) loaded = load()
  return loaded ?? undefined
}
