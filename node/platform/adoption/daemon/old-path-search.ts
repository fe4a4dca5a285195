/**
 * Searches the command and the settings of a server for the old location of its data, before `upstart adopt` stops the service.
 * A server gets no trial start, so its text is the only evidence that is available in advance. The search can miss
 * a path, such as a default that is compiled in. The sandbox and the check after the start cover those cases.
 */
import { readFile, stat } from 'node:fs/promises'
import { isAbsolute, resolve } from 'node:path'
import { onCode } from '../../../../src/error-codes.ts'
import type { ServerProgram } from '../../../../src/upgrade/server-recipe.ts'
import { isWithin } from '../../../base/files/byte-paths.ts'

export interface OldPathSearch {
  recipe: Pick<ServerProgram, 'command' | 'variables'>
  /** The old locations of the data. */
  paths: readonly string[]
  /** The directories in which relative names are looked up: the version's files, and the copy of the data. */
  directories: readonly string[]
  /** The host paths that the server may read. It may refer to them even if they are inside an old location. */
  granted: readonly string[]
}

/** Source code is not searched, because it often has a default path that a flag or a variable overrides. */
const SETTINGS_FILE = /\.(conf|config|cnf|cfg|ini|ya?ml|toml|json|properties|xml|sh)$/
const COMMENT = /^\s*(#|;|\/\/|<!--|%)/
const SEPARATORS = /[\s"'`=:,;<>()[\]{}|&]+/
/** Matches a variable or a command substitution at the start of a path. The rest of such a path only looks absolute. */
const EXPANSION = /(\$\{[^{}]{0,200}\}|\$\([^()]{0,200}\)|\$\w{1,200})["']{0,2}(?=\/)/g
const MAX_FILES = 32
const MAX_BYTES = 1024 * 1024

/** A path that starts with a variable, such as `$UPSTART_STATE/db.conf`, is taken to be relative to the server's directory. */
const splitWords = (text: string): Set<string> => new Set(text.replaceAll(EXPANSION, '.').split(SEPARATORS))

/** Describes the first reference to an old location, or returns undefined if there is none. Settings files are followed by name. */
export async function findOldPath({ recipe, paths, directories, granted }: OldPathSearch): Promise<string | undefined> {
  const isGranted = (path: string): boolean => granted.some((one) => isWithin(path, one))
  const texts = new Map([
    ['"command"', [recipe.command].flat().join(' ')],
    ['"variables"', Object.values(recipe.variables ?? {}).join(' ')]
  ])
  // The loop also visits the files that it adds.
  for (const [source, text] of texts)
    for (const word of splitWords(text)) {
      const path = isAbsolute(word) ? resolve(word) : undefined
      if (path !== undefined && !isGranted(path) && paths.some((one) => isWithin(path, one)))
        return `${source} refers to ${path}`
      if (!SETTINGS_FILE.test(word) || texts.has(word) || texts.size >= MAX_FILES) continue
      const places = path === undefined ? directories.map((one) => resolve(one, word)) : [path]
      const isVisible = (place: string): boolean => isGranted(place) || directories.some((one) => isWithin(place, one))
      texts.set(word, await readSettings(places.filter(isVisible)))
    }
  return undefined
}

/** Returns the first of these files that exists, without its comments. Returns an empty string if none can be read. */
async function readSettings(places: readonly string[]): Promise<string> {
  const unreadable = ['ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP', 'ENAMETOOLONG', 'ERR_INVALID_ARG_VALUE']
  for (const place of places) {
    const status = await stat(place).catch(onCode(undefined, ...unreadable))
    if (status?.isFile() !== true || status.size > MAX_BYTES) continue
    const lines = (await readFile(place, 'utf8').catch(onCode('', ...unreadable))).split('\n')
    return lines.flatMap((line) => (COMMENT.test(line) ? [] : line.replace(/\s#.*/, ''))).join('\n')
  }
  return ''
}
