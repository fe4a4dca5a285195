/** Creates and moves directories, and changes their owners. */

import { existsSync, lchownSync, linkSync, lstatSync, mkdirSync, renameSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { bytePath } from './byte-paths.ts'
import { syncNow } from './file-sync.ts'
import { walk } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'

/**
 * Creates a directory and its missing parents. The directory may already exist or be created concurrently by another process.
 * Node's recursive `mkdir` is avoided, because it reports an exceeded quota as a missing directory and hangs in /proc.
 */
export function makeDirectories(directory: string, mode = 0o777): void {
  if (existsSync(directory)) return
  makeDirectories(dirname(directory), mode)
  unlessCode(() => mkdirSync(directory, { mode }), undefined, 'EEXIST')
}

/** Renames a file or directory within one file system. The new name is not durable until its parent directory is synced. */
export const move = (from: string | Buffer, to: string | Buffer): void => renameSync(from, to)

/** Gives a file a second name. Nothing may write to the file afterwards, because both names would show the change. */
export const addHardLink = (file: string, name: string): void => linkSync(file, name)

/** Like `move`, but makes the rename durable. */
export function moveDurably(from: string, to: string): void {
  renameSync(from, to)
  for (const directory of new Set([dirname(to), dirname(from)])) syncNow(directory)
}

/**
 * Moves a directory durably. Returns false if the source is missing or the target exists. Either case means that another
 * process has already moved the directory.
 */
export function moveDirectory(from: string, to: string): boolean {
  if (!existsSync(from) || existsSync(to)) return false
  makeDirectories(dirname(to))
  moveDurably(from, to)
  return true
}

/**
 * Changes the owner of a tree that root has written. The top directory is changed last, so that the new owner cannot interfere
 * while the rest of the tree is being changed.
 */
export function giveTree(tree: string, { uid, gid }: Owner): void {
  const top = bytePath(resolve(tree))
  for (const { directory, name, path } of walk(tree)) if (path !== top) lchownSync(directory.at(name), uid, gid)
  lchownSync(tree, uid, gid)
}

/** Rejects a symlink, through which another user could make root open an arbitrary file. @throws Refusal */
export function refuseLink(path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true)
    throw new Refusal('Usage', `${path} is a symlink, but a peer never creates a symlink there`, {
      fix: 'remove the symlink'
    })
}
