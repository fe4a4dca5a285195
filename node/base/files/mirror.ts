/**
 * The interface of the file copier (SPEC H8). Like rsync, the copier makes a target identical to its source by writing only
 * the differences and deleting extra entries. A copy can therefore be repeated while a service is still writing, so that little
 * remains to be copied once the service has stopped. Upgrades, migrations, backups, restores, adoptions and exports all use the
 * copier. The implementation is in `copy-pass.ts`.
 */

import { existsSync, statSync, symlinkSync, unlinkSync } from 'node:fs'
import { dirname } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { systemPath } from './byte-paths.ts'
import { byteMove, type CopyInit, type Mirrored, type Move, movedPath, Pass, readLink } from './copy-pass.ts'
import { makeDirectories } from './directories.ts'
import { copyTimes } from './file-attributes.ts'
import { walk } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'

/** A file or directory, and the path of its copy in the state directory. An empty name stands for the whole state directory. */
export interface Source {
  path: string
  name: string
}

export interface Pair {
  from: string
  to: string
  /** Whether the source may be missing. The target is then removed. */
  isOptional?: boolean
  /** The owner of new files if the copier runs as root. By default the owner given for the whole copy is used. */
  owner?: Owner
}

/** The suffixes of the files that SQLite keeps next to a database. */
const COMPANIONS = ['-wal', '-shm', '-journal']
/** Without this limit, the pre-copy loop might never end if a service writes data as fast as it is copied. */
const MAX_PASSES = 5

/** Returns the pair together with optional pairs for SQLite's WAL, shared memory and journal files. Directories get no extra pairs. */
export const withCompanions = (pair: Pair): Pair[] =>
  [pair.from, pair.to].some((path) => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true)
    ? [pair]
    : [pair, ...COMPANIONS.map((end) => ({ ...pair, from: pair.from + end, to: pair.to + end, isOptional: true }))]

/** @throws Refusal if a source that is not optional is missing */
export function checkSources(pairs: readonly Pair[]): void {
  for (const { from, isOptional = false } of pairs)
    if (!isOptional && !existsSync(from))
      throw new Refusal('DiskFailure', `${from} is missing, so nothing was copied`, {
        fix: 'check that its disk is mounted'
      })
}

/**
 * Copies the differences. The copy is durable when the promise resolves.
 * @throws Refusal that names any path that can be neither copied nor skipped
 */
export async function mirror(pairs: readonly Pair[], init: CopyInit = {}): Promise<Mirrored> {
  checkSources(pairs)
  const pass = new Pass(init)
  for (const { from, to, owner } of pairs) await pass.copy(from, to, owner)
  await pass.sync()
  return pass.result
}

/**
 * The pre-copy loop. It repeatedly copies data that is still being written, as long as each pass finds fewer changes than the
 * previous pass.
 * @param first the result of the initial full copy
 * @returns the result of the last pass, which indicates how long the final pass will take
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
 * Copies a file, or merges one directory into another. It is synchronous, because a migration is not required to await it. By
 * default it assumes that no other user can modify either tree, and it redirects absolute symlinks from the source to the
 * target.
 * @returns descriptions of the metadata that could not be preserved
 */
export function copyInto(from: string, to: string, init: CopyInit = {}): string[] {
  const pass = new Pass({ owner: 'original', isGuarded: false, isMerged: true, moves: [{ from, to }], ...init })
  if (existsSync(from)) for (const _ of pass.steps(from, to));
  return pass.result.unkept
}

/** Rewrites the absolute symlinks in a tree that point into a directory that has moved. */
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
