/** Matches the files of an existing service with the `data` of the application that adopts them (SPEC Z4). */
import { existsSync, globSync, readdirSync, realpathSync } from 'node:fs'
import { join, relative } from 'node:path'
import { unlessMissing } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { quoted } from '../../../src/shell-words.ts'
import { ApplicationPaths } from '../../../src/upgrade/application/application-paths.ts'
import { isWithin } from '../../base/files/byte-paths.ts'
import type { Source } from '../../base/files/mirror.ts'
import { removeTreeSync } from '../../base/files/removed-trees.ts'

export const fromFlag = ({ path, name }: Source): string => `--from ${quoted(name === '' ? path : `${path}=${name}`)}`

const NOT_DATA = /(^|\/)(node_modules|vendor|tests?|fixtures)(\/|$)/

const toPaths = (data: readonly string[]): ApplicationPaths => new ApplicationPaths({ data, scratch: [] })

function listOutermost(data: readonly string[]): string[] {
  const names = [...new Set(toPaths(data).data)]
  return names.filter((name) => !toPaths(names.filter((other) => other !== name)).isData(name))
}

/**
 * Picks the data from the directory of an old installation. Its other files would be stray files, and would halt the next release.
 * @param named the sources that the operator has given in addition
 * @throws Refusal if an entry is missing, or leads out of the directory
 */
export function pickData(directory: string, data: readonly string[], named: readonly Source[]): Source[] {
  if (data.length === 0)
    throw new Refusal('Usage', 'the service file lists no "data", so there is nothing to adopt', {
      fix: 'add that key and deploy again, or stop the old service and pass --empty'
    })
  const names = listOutermost(data).filter((name) => !named.some((one) => one.name === name))
  const missing = names.filter((name) => !existsSync(join(directory, name)))
  if (missing.length > 0)
    throw new Refusal(
      'Usage',
      `${directory} has no ${missing.join(' and no ')}, which the service file lists in "data"`,
      {
        fix: `pass the directory that has these paths, create the missing ones, or name each path as in --from PATH=${missing[0]}`
      }
    )
  const sources = names.map((name) => ({ path: realpathSync(join(directory, name)), name }))
  // The old service's account may have made the symlink, and must not decide which files root copies (Z11).
  const outside = sources.find(({ path, name }) => !isWithin(path, directory) || name.split('/').includes('..'))
  if (outside === undefined) return sources
  throw new Refusal('Usage', `${outside.name} leads out of ${directory}`, {
    fix: `if these are the right paths, pass ${[...sources, ...named].map(fromFlag).join(' ')}`
  })
}

/** Returns a note on what stays in the old directory. @throws Refusal if that includes a database */
export function checkLeftBehind(directory: string, sources: readonly Source[]): string[] {
  const paths = toPaths(sources.flatMap(({ path, name }) => [name, relative(directory, path)]))
  const isIrrelevant = (path: string): boolean => paths.isData(path) || paths.isScratch(path) || NOT_DATA.test(path)
  const list = (pattern: string): string[] =>
    globSync(pattern, { cwd: directory })
      .filter((path) => !isIrrelevant(path))
      .sort()
  const databases = list('{,*/,*/*/}*.{db,sqlite,sqlite3}')
  if (databases.length > 0)
    throw new Refusal('Usage', `${formatSome(databases)} would stay behind in ${directory}`, {
      fix: `add what the service needs to "data" and deploy again, or else pass ${sources.map(fromFlag).join(' ')}`
    })
  const others = list('*').filter((path) => !paths.containsData(path))
  const example = others.length === 0 ? '' : `, such as ${others.join(', ')}`
  return [
    `only "data" is copied: ${sources.map(({ name }) => name).join(', ')}. Everything else stays behind${example}`
  ]
}

/** @throws Refusal unless the sources match the data. `--undo` could not return what is written to an entry without a source. */
export function compareWithData(sources: readonly Source[], data: readonly string[]): void {
  const paths = toPaths(data)
  const unlisted = sources.find(({ name }) => !paths.isData(name) && !paths.containsData(name))
  if (unlisted !== undefined)
    throw new Refusal('Usage', `${unlisted.name} is not in "data", which lists ${paths.data.join(', ') || 'nothing'}`, {
      fix: 'correct the name after "=" in --from, or add that name to "data" and deploy again'
    })
  const given = toPaths(sources.map(({ name }) => name))
  const omitted = listOutermost(data).find((name) => !given.isData(name))
  if (omitted !== undefined)
    throw new Refusal('Usage', `no --from covers ${omitted}, which the service file lists in "data"`, {
      fix: `pass the old directory, or each path as in --from PATH=${omitted}. Create a path that does not exist yet`
    })
}

/**
 * Removes everything but the sources from the copy. A copy pass reverts only the sources, so the record of an earlier start would
 * claim that `migrate` has run on data that is in its old form again.
 */
export function clearAroundSources(copy: string, sources: readonly Source[], below = ''): void {
  const names = sources.map(({ name }) => name)
  if (names.includes('')) return
  const paths = toPaths(names)
  for (const entry of unlessMissing(() => readdirSync(join(copy, below), { withFileTypes: true }), [])) {
    const path = join(below, entry.name)
    if (paths.isData(path)) continue
    if (entry.isDirectory() && paths.containsData(path)) clearAroundSources(copy, sources, path)
    else removeTreeSync(join(copy, path))
  }
}
