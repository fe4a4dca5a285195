/**
 * The copier's interface (SPEC H8, Z4). It makes a target equal to its source: it writes only what differs, and removes what the source
 * lacks. A copy can therefore be repeated while a service still writes, so that little is left to copy once the service has stopped.
 * Upgrades, migrations, backups, restores, adoptions and exports all use it. `copy-pass.ts` does the work.
 */

import { existsSync, statSync, symlinkSync, unlinkSync } from 'node:fs'
import { dirname } from 'node:path'
import { Refusal } from '../../src/errors.ts'
import { systemPath } from './byte-paths.ts'
import { byteMove, type CopyInit, type Mirrored, type Move, movedPath, Pass, readLink } from './copy-pass.ts'
import { makeDirectories } from './directories.ts'
import { copyTimes } from './file-attributes.ts'
import { walk } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'

/** A file or directory, and the path of its copy in the state directory. An empty name stands for that whole directory. */
export interface Source {
  path: string
  name: string
}

export interface Pair {
  from: string
  to: string
  /** Whether the source may be missing. The target is then removed. */
  isOptional?: boolean
  /** The owner of new files if root copies. @default the owner that is given for the whole copy */
  owner?: Owner
}

/** The suffixes of the files that SQLite keeps next to a database. */
const COMPANIONS = ['-wal', '-shm', '-journal']
/** A service that writes as fast as its data is copied would otherwise be followed forever. */
const MAX_PASSES = 5

/** Adds SQLite's files to a pair of files. A pair of directories is returned by itself. */
export const withCompanions = (pair: Pair): Pair[] =>
  [pair.from, pair.to].some((path) => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true)
    ? [pair]
    : [pair, ...COMPANIONS.map((end) => ({ ...pair, from: pair.from + end, to: pair.to + end, isOptional: true }))]

/** @throws Refusal if a source that is not optional is missing */
export function checkSources(pairs: readonly Pair[]): void {
  for (const { from, isOptional = false } of pairs)
    if (!isOptional && !existsSync(from))
      throw new Refusal('DiskFailure', `${from} is missing, and nothing was copied`, { fix: 'is its disk mounted?' })
}

/**
 * Copies what differs. The copy is durable when the promise resolves.
 *
 * @throws Refusal with the path of something that can be neither copied nor left out
 */
export async function mirror(pairs: readonly Pair[], init: CopyInit = {}): Promise<Mirrored> {
  checkSources(pairs)
  const pass = new Pass(init)
  for (const { from, to, owner } of pairs) await pass.copy(from, to, owner)
  await pass.sync()
  return pass.result
}

/**
 * The pre-copy loop. It repeats a copy of data that is still being written, for as long as each pass finds less to copy than the one before.
 *
 * @param first the result of the pass that copied everything
 * @returns the last pass, which shows about how long the final one will take
 */
export async function catchUp(first: Mirrored, copy: () => Promise<Mirrored>): Promise<Mirrored> {
  let last = first
  for (let passes = 1; passes < MAX_PASSES; passes++) {
    const before = last.changedBytes
    last = await copy()
    if (last.changedBytes === 0 || last.changedBytes >= before) break
  }
  return last
}

/**
 * Copies a file or a directory with its owners, without making the copy durable.
 *
 * @returns the paths of sockets, FIFOs and devices, which are not copied
 */
export async function copyTree(from: string, to: string, init: CopyInit = {}): Promise<string[]> {
  makeDirectories(dirname(to))
  const pass = new Pass({ owner: 'original', ...init })
  await pass.copy(from, to)
  return pass.result.leftOut
}

/**
 * Copies a file, or adds the files of one directory to another. It is synchronous, because a migration need not await it. By default it
 * assumes that no other user can change the two trees, and redirects absolute symlinks into the source to the target.
 *
 * @returns what the system did not let the copy have
 */
export function copyInto(from: string, to: string, init: CopyInit = {}): string[] {
  const pass = new Pass({ owner: 'original', isGuarded: false, isMerged: true, moves: [{ from, to }], ...init })
  if (existsSync(from)) for (const _ of pass.steps(from, to));
  return pass.result.unkept
}

/** Changes the absolute symlinks in a tree that lead into a place which has moved. */
export function redirectLinks(tree: string, moves: readonly Move[]): void {
  const places = moves.map(byteMove)
  for (const entry of walk(tree)) {
    const wanted = entry.status.isSymbolicLink() ? movedPath(readLink(entry), places) : undefined
    if (wanted === undefined) continue
    const { directory, name, status } = entry
    unlinkSync(directory.at(name))
    symlinkSync(systemPath(wanted), directory.at(name))
    copyTimes(status, directory.at(name))
    copyTimes(directory.status, directory.at('.'))
  }
}
