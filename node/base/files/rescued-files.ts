/** Copies deleted files from their descriptors, and moves the copies into a state directory. Relative paths are byte paths. */
import { existsSync, mkdirSync, renameSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { hasCode, unlessCode } from '../../../src/error-codes.ts'
import { bytePath } from './byte-paths.ts'
import { readFully } from './file-contents.ts'
import { syncNow, syncOne } from './file-sync.ts'
import { HeldDirectory, openReadable } from './held-directory.ts'
import { removeFile } from './removed-trees.ts'
import { copyOpenFile } from './single-files.ts'
import { makeDurableDirectory } from './state-files.ts'
import { PARTIAL } from './whole-file.ts'

/** The header of a WAL changes whenever SQLite writes the WAL from its start again. */
const WAL_HEADER_BYTES = 32

/** Writes durable copies to a new directory. Each copy is named after its index. */
export async function copyOpenFiles(descriptors: readonly number[], to: string): Promise<void> {
  await makeDurableDirectory(to)
  for (const [index, descriptor] of descriptors.entries()) await copyOpenFile(descriptor, join(to, String(index)))
  await syncOne(to)
}

/** Hosted code controls the state, so no symlink in it is followed. */
function openParent(stack: DisposableStack, state: string, path: string): HeldDirectory {
  let directory = stack.use(HeldDirectory.open(bytePath(state)))
  for (const name of path.split('/').slice(0, -1)) {
    unlessCode(() => mkdirSync(directory.at(name), { mode: 0o700 }), undefined, 'EEXIST')
    syncNow(directory.at('.'))
    directory = stack.use(directory.openChild(name))
  }
  return directory
}

/**
 * Moves the copies to their paths. After a crash, another call continues the work.
 * @param suffix is added to the name of a file that has taken the place of a deleted file
 * @param unmoved the WALs that have never left their places. Such a WAL stays if it has only grown since its copy was made.
 * @returns the new paths of such files
 */
export async function moveCopiesBack(
  copies: string,
  paths: readonly string[],
  state: string,
  suffix: string,
  unmoved: readonly string[] = []
): Promise<string[]> {
  await makeDurableDirectory(state)
  const displaced: string[] = []
  for (const [index, path] of paths.entries()) {
    using stack = new DisposableStack()
    const directory = openParent(stack, state, path)
    const name = basename(path)
    const copy = join(copies, String(index))
    // SQLite finds a WAL or a journal by the name of its database, and would apply it to the wrong one.
    const [, stem, ending = ''] = /^(.*?)(-wal)?$/s.exec(name)!
    const aside = `${stem}${suffix}${ending}`
    if (existsSync(copy) && !(unmoved.includes(path) && hasSameHeader(copy, directory.at(name)))) {
      const successor = directory.statusOf(name)
      const isEmptyWal = ending !== '' && successor?.size === 0
      if (successor !== undefined && !isEmptyWal && directory.statusOf(aside) === undefined)
        for (const end of paths.includes(`${path}-wal`) ? ['-journal', ''] : ['-wal', '-journal', ''])
          unlessCode(() => renameSync(directory.at(name + end), directory.at(aside + end)), undefined, 'ENOENT')
      await moveFile(copy, directory, name)
    }
    if (directory.statusOf(aside) !== undefined) displaced.push(join(dirname(path), aside))
  }
  return displaced
}

function hasSameHeader(...paths: (string | Buffer)[]): boolean {
  const [first, second] = paths.map((path) => {
    using file = openReadable(path)
    const header = Buffer.alloc(WAL_HEADER_BYTES)
    readFully(file.descriptor, header, 0)
    return header
  })
  return first!.equals(second!)
}

/** Durably removes a file of the state. */
export function removeFromState(state: string, path: string): void {
  using stack = new DisposableStack()
  const directory = openParent(stack, state, path)
  removeFile(directory.at(basename(path)))
  syncNow(directory.at('.'))
}

async function moveFile(from: string, directory: HeldDirectory, name: string): Promise<void> {
  try {
    renameSync(from, directory.at(name))
  } catch (error) {
    // An operator may have moved the objects to another disk.
    if (!hasCode(error, 'EXDEV')) throw error
    using source = openReadable(from)
    removeFile(directory.at(name + PARTIAL))
    await copyOpenFile(source.descriptor, directory.at(name + PARTIAL))
    renameSync(directory.at(name + PARTIAL), directory.at(name))
  }
  await syncOne(directory.at('.'))
  removeFile(from)
}
