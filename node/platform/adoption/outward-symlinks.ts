/**
 * Finds the symlinks in a service's data whose targets would stay behind (SPEC Z18). The copier never follows a symlink, because the
 * service's account must not decide which files root copies (Z11). The operator therefore names each target as a further source,
 * or says that the symlink is to stay one.
 */
import { type Dirent, readdirSync, readlinkSync, realpathSync, statSync } from 'node:fs'
import { dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { quoted } from '../../../src/shell-words.ts'
import { bytePath, isWithin, shownPath, systemPath } from '../../base/files/byte-paths.ts'
import type { Source } from '../../base/files/mirror.ts'
import { fromFlag } from './application-sources.ts'
import type { Journal } from './journal.ts'

type Copied = Pick<Journal, 'sources' | 'keptSymlinks'>

/** These directories hold no data, although `/dev/stdout` may lead to a regular file. */
const SYSTEM_DIRECTORIES = ['/dev', '/proc']
const MAX_ADVISED = 10

/** An entry may vanish or change while the service runs. */
const unlessGone = <Result>(read: () => Result): Result | undefined =>
  unlessCode(read, undefined, 'ENOENT', 'ENOTDIR', 'ELOOP', 'EINVAL')

/** Returns the name that a path of the service has in the copy, or undefined if no source contains it. */
function findName(path: string, sources: readonly Source[]): string | undefined {
  const source = sources.find((one) => isWithin(path, one.path))
  return source && join(source.name, relative(source.path, path))
}

/** Whether a source takes the place of a symlink in another source, and is what that symlink leads to. */
export function replacesSymlink(inner: Source, outer: Source): boolean {
  if (isWithin(inner.path, outer.path) || !isWithin(join('/', inner.name), join('/', outer.name))) return false
  const place = join(outer.path, relative(join('/', outer.name), join('/', inner.name)))
  return unlessGone(() => realpathSync(place)) === inner.path
}

/**
 * Returns the file or directory that a symlink leads to, if the copy of the symlink would not lead to a copy of it.
 * @param link a byte path
 */
function findLostTarget(link: string, name: string, sources: readonly Source[]): string | undefined {
  const bytes = unlessGone(() => readlinkSync(systemPath(link), 'latin1'))
  if (bytes === undefined) return undefined
  const text = shownPath(bytes)
  const named = resolve(dirname(shownPath(link)), text)
  if (SYSTEM_DIRECTORIES.some((one) => isWithin(named, one))) return undefined
  const copied = findName(named, sources)
  // The copier redirects an absolute symlink, whereas a relative one has to fit the names of the copy.
  if (copied !== undefined && (isAbsolute(text) || copied === join(dirname(name), text).replace(/\/$/, '')))
    return undefined
  const status = unlessGone(() => statSync(systemPath(link)))
  if (status === undefined || !(status.isFile() || status.isDirectory())) return undefined
  return unlessGone(() => shownPath(realpathSync.native(systemPath(link), 'latin1')))
}

/** @param links byte paths @throws Refusal if one of these symlinks leads to files that would stay behind */
export function checkSymlinks(links: readonly string[], { sources, keptSymlinks = [] }: Copied): void {
  const settled = new Set([...sources.map(({ name }) => name), ...keptSymlinks])
  const lost = links.flatMap((link): Source[] => {
    const name = findName(shownPath(link), sources)
    if (name === undefined || settled.has(name)) return []
    const path = findLostTarget(link, name, sources)
    return path === undefined ? [] : [{ path, name }]
  })
  if (lost.length === 0) return
  const listed = formatSome(lost.map(({ path, name }) => `${name} (to ${path})`))
  throw new Refusal(
    'Usage',
    `the files behind ${lost.length === 1 ? 'the symlink' : 'the symlinks'} ${listed} would stay behind`,
    {
      fix: adviseOn(lost.slice(0, MAX_ADVISED), sources)
    }
  )
}

function adviseOn(lost: readonly Source[], sources: readonly Source[]): string {
  const added: Source[] = []
  // A file can be copied to only one place.
  for (const one of lost)
    if (![...sources, ...added].some(({ path }) => isWithin(one.path, path) || isWithin(path, one.path)))
      added.push(one)
  const repair =
    added.length === 0
      ? 'replace each symlink with one that stays inside the data'
      : `to import them, add ${added.map(fromFlag).join(' ')}`
  const flags = lost.map(({ name }) => `--keep-symlink ${quoted(name)}`).join(' ')
  return `${repair}; if the service needs no copy of them, add ${flags}`
}

/** The copier reports a directory that cannot be read, and also finds the symlinks at very long paths. */
function listEntries(directory: string): Dirent[] {
  const read = (): Dirent[] => readdirSync(systemPath(directory), { withFileTypes: true, encoding: 'latin1' })
  return unlessCode(read, [], 'ENOENT', 'ENOTDIR', 'EACCES', 'ENAMETOOLONG')
}

/** Searches all of the data. Returns notes on what is not copied. @throws Refusal as `checkSymlinks` does */
export function surveySources(copied: Copied): string[] {
  const links: string[] = []
  const special: string[] = []
  const directories = copied.sources.map(({ path }) => bytePath(path))
  // The loop also visits the directories that it adds.
  for (const directory of directories)
    for (const entry of listEntries(directory)) {
      const path = join(directory, entry.name)
      if (entry.isDirectory()) directories.push(path)
      else if (entry.isSymbolicLink()) links.push(path)
      else if (!entry.isFile()) special.push(shownPath(path))
    }
  checkSymlinks(links, copied)
  const found = new Set(links.map((link) => findName(shownPath(link), copied.sources)))
  const kept = (copied.keptSymlinks ?? [])
    .filter((name) => found.has(name))
    .map((name) => `${name} stays a symlink, and its target is not copied`)
  return special.length === 0 ? kept : [...kept, `sockets, FIFOs and devices are not copied: ${formatSome(special)}`]
}

/**
 * Returns the byte paths in the service's data that an undo has to leave alone. These are the symlinks whose targets are sources of
 * their own, and the kept ones, which the peer may have redirected to a volume. A file or a directory that has taken the place of a kept
 * symlink holds writes, so it is returned.
 * @param state the directory from which the data is returned
 * @param returned the names in it that are copied to places of their own
 */
export function listSpared(
  state: string,
  returned: readonly string[],
  { sources, keptSymlinks = [] }: Copied
): Set<string> {
  const isSymlink = (name: string): boolean => unlessGone(() => readlinkSync(join(state, name))) !== undefined
  const names = [...returned, ...keptSymlinks.filter(isSymlink)].map((name) => join('/', name))
  const places = sources.flatMap((source) => {
    const outer = join('/', source.name)
    const inner = names.filter((name) => name !== outer && isWithin(name, outer))
    return inner.map((name) => bytePath(join(source.path, relative(outer, name))))
  })
  return new Set(places)
}
