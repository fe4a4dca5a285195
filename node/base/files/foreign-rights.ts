/**
 * Copies the owners, groups and access control lists (ACLs) that refer to other users (SPEC H8). Those users do not exist
 * inside a sandbox, so the daemon has to add this metadata to the copy afterwards. Objects may still modify both trees, so
 * symlinks are never followed.
 */
import { constants, fstatSync } from 'node:fs'
import { yieldTurn } from '../os/event-loop.ts'
import { bytePath } from './byte-paths.ts'
import { copyAttributes, noteUnkept } from './file-attributes.ts'
import { syncAll } from './file-sync.ts'
import { HeldDirectory, HeldFile, ITSELF } from './held-directory.ts'

/** @returns a description of each kind of metadata that could not be preserved */
export async function copyForeignRights(from: string, to: string): Promise<string[]> {
  const unkept = new Map<string, string>()
  const changed = new Map<string, number>()

  const copyEntry = (original: HeldDirectory, copy: HeldDirectory, name: string): void => {
    using source = new HeldFile(original.at(name), constants.O_RDONLY | ITSELF)
    using target = new HeldFile(copy.at(name), constants.O_RDONLY | ITSELF)
    const status = fstatSync(source.descriptor)
    const now = fstatSync(target.descriptor)
    const refused = (what: string, cause: unknown): void => noteUnkept(unkept, what, original.pathOf(name), cause)
    if (copyAttributes(source, target, { status, owner: status, keepsSetuid: true }, now, refused))
      changed.set(copy.pathOf(name), now.dev)
  }
  const visit = async (original: HeldDirectory, copy: HeldDirectory): Promise<void> => {
    const present = new Set(copy.names())
    for (const name of original.names().filter((one) => present.has(one))) {
      await yieldTurn()
      const status = original.statusOf(name)
      if (status?.isDirectory() === true) {
        using innerOriginal = original.openChild(name)
        using innerCopy = copy.openChild(name)
        await visit(innerOriginal, innerCopy)
      }
      if (status?.isDirectory() === true || status?.isFile() === true) copyEntry(original, copy, name)
    }
  }
  using original = HeldDirectory.open(bytePath(from))
  using copy = HeldDirectory.open(bytePath(to))
  await visit(original, copy)
  await syncAll(changed)
  return [...unkept.values()]
}
