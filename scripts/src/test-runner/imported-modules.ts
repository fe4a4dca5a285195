/** Finds the modules in `test/` on which a test file is built. */
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** @returns the text of the file, and of each module in `test/` that it imports directly or indirectly, by path */
export function readWithImports(path: string, found = new Map<string, string>()): Map<string, string> {
  const isInTests = path.startsWith('test/') && existsSync(path)
  if (!isInTests || found.has(path)) return found
  const text = readFileSync(path, 'utf8')
  found.set(path, text)
  for (const [, specifier] of text.matchAll(/^(?:import(?! type)|\}) .*from '(\.[^']+)'$/gm))
    readWithImports(join(dirname(path), specifier!), found)
  return found
}
