/** Creates and moves directories, and changes their owners. */

import { existsSync, lchownSync, lstatSync, mkdirSync, renameSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { hasCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { bytePath } from './byte-paths.ts'
import { syncNow } from './file-sync.ts'
import { walk } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'

/**
 * Creates a directory and its missing parents. It may exist already, or be created by another process at the same time. Node's recursive
 * `mkdir` is not used, because it reports a used-up quota as a missing directory and never returns in /proc.
 */
export function makeDirectories(directory: string, mode = 0o777): void {
  if (existsSync(directory)) return
  makeDirectories(dirname(directory), mode)
  try {
    mkdirSync(directory, { mode })
  } catch (error) {
    if (!hasCode(error, 'EEXIST')) throw error
  }
}

/** Gives a file or a directory another name on the same file system. The new name is not durable until its directory is synced. */
export const move = (from: string, to: string): void => renameSync(from, to)

/** Does the same as `move`, and makes the change durable. */
export function moveDurably(from: string, to: string): void {
  renameSync(from, to)
  for (const directory of new Set([dirname(to), dirname(from)])) syncNow(directory)
}

/** Moves a directory durably. Returns false if it is missing or the target exists, which means that another process has moved it. */
export function moveDirectory(from: string, to: string): boolean {
  if (!existsSync(from) || existsSync(to)) return false
  makeDirectories(dirname(to))
  moveDurably(from, to)
  return true
}

/** Gives a tree that root has written to another user. The top directory comes last, because until then it keeps that user out. */
export function giveTree(tree: string, { uid, gid }: Owner): void {
  const top = bytePath(resolve(tree))
  for (const { directory, name, path } of walk(tree)) if (path !== top) lchownSync(directory.at(name), uid, gid)
  lchownSync(tree, uid, gid)
}

/** Root would open what another user has named. @throws Refusal */
export function refuseLink(path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true)
    throw new Refusal('Usage', `${path} is a link, which no peer makes`, { fix: 'remove it' })
}
