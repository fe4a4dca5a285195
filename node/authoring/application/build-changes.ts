/**
 * Tells the changes that a build makes to a work tree, such as a version stamp in a committed file, from somebody's uncommitted
 * work (SPEC U43). The former follow from the commit, so they do not keep a release from being promoted. The next build finds them
 * in the work tree, so the git directory has a list of them.
 */
import { hash } from 'node:crypto'
import { lstatSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join, relative, resolve } from 'node:path'
import { isSystemError } from '../../../src/error-codes.ts'
import { listParents } from './file-selection.ts'
import { askGit, type Checkout, listFromGit } from './git.ts'

/** Each entry of `git status --porcelain` starts with two letters and a space. */
const STATUS_LENGTH = 3
/** Marks a file that an incremental build has left as the build of another commit wrote it. It may ship, but not be promoted. */
const OF_OTHER_COMMIT = /^~/

/** Without the list, the changes of an earlier build merely count as uncommitted work. */
function goOnWithoutList(error: unknown): string {
  if (!isSystemError(error)) throw error
  return ''
}

export interface WatchedBuild {
  /** Whether this build or an earlier one has created a file of the application. */
  hasCreated(path: string): boolean
  /** Returns whether only builds of this commit have changed these paths of the application, and remembers them. */
  claim(paths: readonly string[]): Promise<boolean>
}

/** Call this before the build. @param commit empty in a repository that has none yet */
export async function watchBuild({ top, directory }: Checkout, commit: string): Promise<WatchedBuild> {
  const startedAt = Date.now()
  const changedAt = (path: string) => lstatSync(join(directory, path), { throwIfNoEntry: false })?.ctimeMs
  const status = ['status', '--porcelain', '-z', '--no-renames', '--untracked-files=all', '--', '.']
  const entries = await listFromGit(directory, status)
  const earlier = new Set(entries.map((entry) => relative(directory, join(top, entry.slice(STATUS_LENGTH)))))

  const name = `upstart-build-${hash('sha256', directory).slice(0, 16)}`
  const list = resolve(directory, (await askGit(directory, 'rev-parse', '--git-path', name))!)
  const [builtCommit, ...fields] = (await readFile(list, 'utf8').catch(goOnWithoutList)).split('\0')
  const toField = (path: string): string => `${changedAt(path)} ${path}`
  const toPath = (field: string): string => field.slice(field.indexOf(' ') + 1)
  const intact = fields.filter((field) => field.replace(OF_OTHER_COMMIT, '') === toField(toPath(field)))
  const leftByBuild = new Set(intact.map(toPath))
  const ofLastCommit = new Set(intact.filter((field) => !OF_OTHER_COMMIT.test(field)).map(toPath))

  const isOfBuild = (path: string): boolean => {
    if (ofLastCommit.has(path) && builtCommit === commit) return true
    if (!leftByBuild.has(path) && ['', path, ...listParents(path)].some((one) => earlier.has(one))) return false
    // Git can be told to overlook an edit, and another commit may have had another build, so the file must have been written since.
    return (changedAt(path) ?? startedAt) >= startedAt
  }
  const hasCreated = (path: string): boolean => leftByBuild.has(path) || isOfBuild(path)
  const claim = async (paths: readonly string[]): Promise<boolean> => {
    const built = paths.filter(isOfBuild)
    const unchanged = [...leftByBuild].filter((path) => !isOfBuild(path)).map((path) => `~${toField(path)}`)
    const text = [commit, ...built.map(toField), ...unchanged].join('\0')
    if (built.length > 0) await writeFile(list, text).catch(goOnWithoutList)
    return built.length === paths.length
  }
  return { hasCreated, claim }
}
