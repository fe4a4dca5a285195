/**
 * Decides whether the author has chosen to ship a file (SPEC U31). A file that merely lies in the application's directory may be
 * anything, such as a dump of the production database, and every peer and watcher can download a release.
 */
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import ignore, { type Ignore } from 'ignore'
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { type FoundFile, isFile } from '../pack/programs/file-trees.ts'
import { listParents, type Selection } from './file-selection.ts'
import { refuseMisread } from './git-files.ts'
import type { ServiceFile } from './service-file.ts'

export interface UnchosenFiles {
  /** The files and symlinks that git does not track. The build may have created them. */
  untracked: string[]
  /** The paths that are in no repository, and that a .gitignore lists. They may be needed, like installed packages, or secret. */
  ignored: string[]
}

const MAX_NAMED_FILES = 10

function readRules(directory: string): Ignore {
  const file = join(directory, '.gitignore')
  refuseMisread(file)
  return ignore({ ignorecase: false }).add(isFile(file) ? readFileSync(file, 'utf8') : '')
}

export function findUnchosen(service: ServiceFile, selection: Selection, files: readonly FoundFile[]): UnchosenFiles {
  const { listing, built, symlinks } = selection
  const rules = new Map<string, Ignore>()
  /** The nearest .gitignore that mentions a path decides. @param suffix a slash for a directory */
  const isIgnored = (path: string, suffix = ''): boolean => {
    for (const place of [...listParents(path), '']) {
      const below = place === '' ? path : path.slice(place.length + 1)
      const { ignored, unignored } = rules
        .getOrInsertComputed(join(service.directory, place), readRules)
        .test(below + suffix)
      if (ignored || unignored) return ignored
    }
    return false
  }
  const partlyIncluded = new Set([...built].flatMap(listParents))
  const shipped = new Set(files.map(({ path }) => path))
  const untracked = new Set<string>()
  const ignored = new Set<string>()
  for (const { path } of [...files.filter(({ type }) => type === 'file'), ...symlinks]) {
    // The commands write the service file and extend .gitignore themselves, and neither has anything that the release keeps secret.
    const isOwn = path === basename(service.path) || basename(path) === '.gitignore'
    if (isOwn || built.has(path)) continue
    const isTracked = listing.unignored.get(path)
    if (!shipped.has(path) || isTracked === true) continue
    if (isTracked === false) {
      untracked.add(path)
      continue
    }
    const directory = listParents(path).findLast((one) => !partlyIncluded.has(one) && isIgnored(one, '/'))
    if (directory !== undefined || isIgnored(path)) ignored.add(directory ?? path)
  }
  return { untracked: [...untracked], ignored: [...ignored] }
}

/** @throws Refusal UntrackedFiles unless both lists are empty */
export function refuseUnchosen({ untracked, ignored }: UnchosenFiles): void {
  const refuse = (paths: readonly string[], which: string, fix: string): never => {
    const problem = `every peer and watcher would get files that ${which}: ${formatSome(paths, MAX_NAMED_FILES)}`
    throw new Refusal('UntrackedFiles', problem, { fix })
  }
  if (untracked.length > 0)
    refuse(
      untracked,
      'git does not track',
      'move them away or list them in .gitignore. To ship a file, run "git add" for it, or list it in "include"'
    )
  if (ignored.length > 0)
    refuse(
      ignored,
      '.gitignore lists, outside of a git repository',
      'list each of them in "exclude", or in "include" if the service needs it'
    )
}
