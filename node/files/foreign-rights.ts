/**
 * Owners, groups and access lists (ACL) that name other users (SPEC H8). In a sandbox these users do not exist, so that the copy of a
 * state lacks them until the daemon adds them. Objects may still change both trees, so no link in them is followed.
 */
import { closeSync, constants, fstatSync } from 'node:fs'
import { yieldTurn } from '../os/event-loop.ts'
import { obstacle } from '../os/system-errors.ts'
import { bytePath, shownPath } from './byte-paths.ts'
import { copyAttributes } from './file-attributes.ts'
import { syncAll } from './file-sync.ts'
import { HeldDirectory } from './held-directory.ts'
import { openEntry } from './mirror.ts'

/** @returns what the system does not let the copy have, each kind once */
export async function copyForeignRights(from: string, to: string): Promise<string[]> {
  const unkept = new Map<string, string>()
  const changed = new Map<string, number>()

  const copyEntry = (original: HeldDirectory, copy: HeldDirectory, name: string): void => {
    const source = openEntry({ directory: original, name }, constants.O_RDONLY)
    try {
      const target = openEntry({ directory: copy, name }, constants.O_RDONLY)
      try {
        const [status, now] = [fstatSync(source), fstatSync(target)]
        const refused = (what: string, cause: unknown): void => {
          const path = shownPath(original.pathOf(name))
          if (!unkept.has(what)) unkept.set(what, `${path}: not kept in the copy: ${what} (${obstacle(cause)})`)
        }
        if (copyAttributes(source, target, { status, owner: status, keepsSetuid: true }, now, refused))
          changed.set(copy.pathOf(name), now.dev)
      } finally {
        closeSync(target)
      }
    } finally {
      closeSync(source)
    }
  }
  const visit = async (original: HeldDirectory, copy: HeldDirectory): Promise<void> => {
    try {
      const present = new Set(copy.names())
      for (const name of original.names().filter((one) => present.has(one))) {
        await yieldTurn()
        const status = original.statusOf(name)
        if (status?.isDirectory() === true) await visit(original.openChild(name), copy.openChild(name))
        if (status?.isDirectory() === true || status?.isFile() === true) copyEntry(original, copy, name)
      }
    } finally {
      original.close()
      copy.close()
    }
  }
  await visit(HeldDirectory.open(bytePath(from)), HeldDirectory.open(bytePath(to)))
  await syncAll(changed)
  return [...unkept.values()]
}
