/** Reads the archive of a server's `directory`, and finds the scripts in it that only hooks can run (SPEC X26). */
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { basename, extname, isAbsolute, join } from 'node:path'
import type { ServerCommand } from '../../../../src/upgrade/server-recipe.ts'
import { toEntries } from '../../../peer/bundles/archive-stages.ts'

export interface ShippedFile {
  /** It covers the type, the permissions and the contents. */
  fingerprint: string
  isScript: boolean
  /** Whether a hook that names the file probably runs it, and does not merely read it. */
  isCode: boolean
  /** The searched strings that occur in the contents, or in the target of a symlink. */
  mentions: ReadonlySet<string>
}

export type ShippedFiles = ReadonlyMap<string, ShippedFile>

const SOURCES: ReadonlySet<string> = new Set(['.py', '.js', '.mjs', '.cjs', '.ts', '.rb', '.pl', '.sql'])

/** Returns the entries of an archive by their paths. It never holds a whole file in memory. */
export async function readShipped(archive: string | undefined, searched: readonly string[]): Promise<ShippedFiles> {
  const files = new Map<string, ShippedFile>()
  if (archive === undefined) return files
  const overlap = Math.max(1, ...searched.map((text) => Buffer.byteLength(text)))
  for await (const entry of toEntries(createReadStream(archive))) {
    const { name, type, mode, linkname } = entry.header
    const hash = createHash('sha256').update(JSON.stringify([type, mode, linkname]))
    const mentions = new Set(searched.filter((text) => linkname?.includes(text)))
    let head = ''
    let window = Buffer.alloc(0)
    for await (const chunk of entry.contents as AsyncIterable<Buffer>) {
      hash.update(chunk)
      head += chunk.toString('latin1', 0, 2 - head.length)
      window = Buffer.concat([window.subarray(-overlap), chunk])
      for (const text of searched) if (window.includes(text)) mentions.add(text)
    }
    const isScript = head === '#!' || extname(name) === '.sh'
    const isCode = isScript || ((mode ?? 0) & 0o100) !== 0 || SOURCES.has(extname(name))
    files.set(name, { fingerprint: hash.digest('hex'), isScript, isCode, mentions })
  }
  return files
}

/** Returns the words of a hook that could be paths of shipped files. A file that is overlooked counts as the server's. */
export function listHookPrograms(hook: ServerCommand = []): string[] {
  const words = [hook].flat().flatMap((line) => line.split(/[\s;&|<>()'"`]/))
  return words
    .filter((word) => !isAbsolute(word) && (word.includes('/') || extname(word) !== ''))
    .map((word) => join(word))
}

/** Returns the string by which other code would refer to a script. Most languages import a module without its extension. */
export const nameInCode = (path: string): string =>
  extname(path) === '.sh' ? basename(path) : basename(path, extname(path))

/**
 * Returns those of the hooks' programs that the server cannot be using. A script counts as used as soon as its name occurs in the
 * server's settings or in any other used file. A binary always counts as used, because servers are often their own clients.
 */
export function findHookScripts(files: ShippedFiles, programs: readonly string[], settings: string): Set<string> {
  const scripts = new Set(programs.filter((path) => files.get(path)?.isScript && !settings.includes(nameInCode(path))))
  const used = [...files.keys()].filter((path) => !scripts.has(path))
  for (const user of used)
    for (const path of scripts)
      if (files.get(user)!.mentions.has(nameInCode(path)) && scripts.delete(path)) used.push(path)
  return scripts
}
