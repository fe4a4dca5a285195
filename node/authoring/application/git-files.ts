/** Lists the files that a commit has in a directory, and the other files there that git does not ignore (SPEC U31). */
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { advise, system } from '../../../src/remedy.ts'
import { isFile } from '../pack/programs/file-trees.ts'
import { askGit, findTop, listFromGit, listTree, MODES, resolveCommit } from './git.ts'

export interface CommittedFile {
  mode: string
  /** The id of the contents. */
  id: string
  /** The directory in which git knows the file as `path`. */
  directory: string
  path: string
  /** Whether git has been told that the file need not be in the work tree. */
  isSparse: boolean
  /** False if git has been told that the file system does not keep the executable bit. */
  hasTrueMode: boolean
}

export class Listing {
  /** The files of a submodule are those of the commit that the enclosing repository records. */
  readonly committed = new Map<string, CommittedFile>()
  /** All files that are not ignored, and whether git tracks them. */
  readonly unignored = new Map<string, boolean>()
  /** The submodules that have another commit than the recorded one. */
  readonly movedSubmodules: string[] = []

  /** Adds the listing of a subdirectory. No file of an untracked clone counts as tracked, whatever the clone itself says. */
  add(directory: string, inner: Listing, isTracked = true): void {
    for (const [path, file] of inner.committed) this.committed.set(`${directory}/${path}`, file)
    for (const [path, isKnown] of inner.unignored) this.unignored.set(`${directory}/${path}`, isTracked && isKnown)
    this.movedSubmodules.push(...inner.movedSubmodules.map((path) => `${directory}/${path}`))
  }
}

/** Git would apply none of the patterns of such a file, so the release would ship what its author meant to exclude. */
export function refuseMisread(file: string): void {
  if (!isFile(file) || !/\0|\r(?!\n|$)/.test(readFileSync(file, 'latin1'))) return
  throw new Refusal('Malformed', `git cannot read ${file}, because it is in UTF-16 or has lone carriage returns`, {
    fix: 'save it as UTF-8, with Unix or Windows line ends'
  })
}

/** Lists the untracked files that are not ignored. A nested repository is one entry, which ends with a slash. */
async function listUntracked(directory: string, tracked: readonly string[]): Promise<string[]> {
  const untracked = await listFromGit(directory, ['ls-files', '-z', '--others', '--exclude-standard'])
  const top = findTop(directory)!
  const below = [...tracked, ...untracked].filter((path) => path.endsWith('/.gitignore'))
  const places = below.map((path) => join(directory, dirname(path)))
  for (let at = directory; at !== top; at = dirname(at)) places.push(at)
  for (const place of [top, ...places]) refuseMisread(join(place, '.gitignore'))
  return untracked
}

/** An entry of `ls-files -t --stage`. The tag S marks a file that need not be in the work tree. */
const STAGED = /^(?<tag>.) (?<mode>\d+) [^\t]*\t(?<path>.*)$/s

/**
 * Lists a directory of a work tree, including its submodules and nested repositories.
 * @param commit undefined if no file here counts as committed
 * @param isWanted whether a submodule is shipped. The others need not be checked out.
 */
export async function listFiles(
  directory: string,
  commit: string | undefined,
  isWanted: (path: string) => boolean
): Promise<Listing> {
  const [index, tree, fileMode] = await Promise.all([
    listFromGit(directory, ['ls-files', '-z', '-t', '--stage']),
    commit === undefined ? [] : listTree(directory, commit),
    askGit(directory, 'config', '--bool', 'core.fileMode')
  ])
  const staged = index.map((line) => STAGED.exec(line)!.groups as Record<'tag' | 'mode' | 'path', string>)
  const sparse = new Set(staged.filter(({ tag }) => tag === 'S').map(({ path }) => path))
  const listing = new Listing()
  /** The nested repositories, and whether git tracks them. */
  const nested = new Map<string, boolean>()
  for (const path of await listUntracked(
    directory,
    staged.map(({ path }) => path)
  )) {
    if (path.endsWith('/')) nested.set(path.slice(0, -1), false)
    else listing.unignored.set(path, false)
  }
  for (const { mode, path } of staged) {
    if (mode === MODES.submodule) nested.set(path, true)
    else listing.unignored.set(path, true)
  }
  const hasTrueMode = fileMode !== 'false'
  for (const [path, entry] of tree) {
    listing.committed.set(path, { ...entry, directory, path, isSparse: sparse.has(path), hasTrueMode })
    if (entry.mode !== MODES.submodule) listing.unignored.set(path, true)
  }
  for (const [path, isTracked] of nested)
    if (isWanted(path)) listing.add(path, await listNested(listing, directory, path, isWanted), isTracked)
  return listing
}

async function listNested(
  listing: Listing,
  outer: string,
  path: string,
  isWanted: (path: string) => boolean
): Promise<Listing> {
  const directory = join(outer, path)
  if (!existsSync(join(directory, '.git')))
    throw new UsageRefusal(
      'IncompleteCheckout',
      `the submodule ${path} is not checked out, so its files would be missing`,
      {
        fix: advise('repair', 'check it out', system`git submodule update --init --recursive`)
      }
    )
  const entry = listing.committed.get(path)
  const recorded = entry?.mode === MODES.submodule ? entry.id : undefined
  if (recorded !== undefined) {
    listing.committed.delete(path)
    if (recorded !== (await resolveCommit(directory, 'HEAD'))) listing.movedSubmodules.push(path)
  }
  const commit = recorded && (await resolveCommit(directory, recorded))
  return await listFiles(directory, commit, (below) => isWanted(`${path}/${below}`))
}

/** Returns the commit that a work tree must have according to a commit of the same or an enclosing one, if there is any. */
export async function findRecordedCommit(
  top: string,
  outer: { top: string; commit: string }
): Promise<string | undefined> {
  if (top === outer.top) return outer.commit
  const enclosing = dirname(top) === top ? undefined : findTop(dirname(top))
  const commit = enclosing && (await findRecordedCommit(enclosing, outer))
  if (enclosing === undefined || commit === undefined) return undefined
  const recorded = await askGit(enclosing, 'rev-parse', '--quiet', '--verify', `${commit}:${relative(enclosing, top)}`)
  return recorded && (await resolveCommit(top, recorded))
}
