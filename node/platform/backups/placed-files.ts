/** Moves a part of a restored backup to its place in the data directory (SPEC D35). */
import { existsSync, mkdirSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { hasCode } from '../../../src/error-codes.ts'
import { giveTree, moveDurably } from '../../base/files/directories.ts'
import { syncNow } from '../../base/files/file-sync.ts'
import { mirror } from '../../base/files/mirror.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { PARTIAL } from '../../base/files/whole-file.ts'

/** Durably creates a directory for the owner of its parent. */
function makeMissing(directory: string): void {
  if (existsSync(directory)) return
  makeMissing(dirname(directory))
  mkdirSync(directory, { mode: 0o700 })
  if (process.geteuid?.() === 0) giveTree(directory, statSync(dirname(directory)))
  syncNow(dirname(directory))
}

export async function moveInto(from: string, to: string): Promise<void> {
  makeMissing(dirname(to))
  await removeTree(to)
  try {
    moveDurably(from, to)
  } catch (error) {
    // An operator may have moved the objects or the bundles to another disk.
    if (!hasCode(error, 'EXDEV')) throw error
    const draft = to + PARTIAL
    // The copy gets its name last, because an earlier state counts as complete once it has one.
    try {
      await mirror([{ from, to: draft }], { owner: 'original' })
      moveDurably(draft, to)
    } finally {
      await removeTree(draft)
    }
  }
}
