/** Replaces the files of a tree with hard links to equal files of other trees. Nothing may write to any of these trees afterwards. */
import { fdatasync, fstatSync, linkSync, read, type Stats } from 'node:fs'
import { promisify } from 'node:util'
import { hasCode } from '../../../src/error-codes.ts'
import { yieldTurn } from '../os/event-loop.ts'
import { bytePath } from './byte-paths.ts'
import { move } from './directories.ts'
import { copyTimes, hasSameTime } from './file-attributes.ts'
import { fileCalls } from './file-calls.ts'
import { dataIn } from './file-contents.ts'
import { HeldDirectory, HeldFile, ITSELF } from './held-directory.ts'
import { removeFile } from './removed-trees.ts'

/** If a database has such a file next to it, SQLite writes to both, even when it is opened only for reading. */
const JOURNAL = /-(wal|shm|journal)$/
/** The file or its directory is protected, or the file system has no hard link to give. */
const UNSHAREABLE = ['EACCES', 'EPERM', 'EXDEV', 'EMLINK', 'ENOTSUP', 'ENOSYS']

export interface SharingInit {
  /** All trees with which the files may be shared. A file is shared only with the one that has the same path there. */
  others: readonly string[]
  /** A path outside of the trees, on their file system. A crash may leave a file there. */
  spare: string
  mustStop(): boolean
}

/** Each file is replaced in one step, and no symlink is followed. Resolves with false if it has stopped early. */
export async function shareFiles(tree: string, init: SharingInit): Promise<boolean> {
  using opened = new DisposableStack()
  const open = (path: string): HeldDirectory => opened.use(HeldDirectory.open(bytePath(path)))
  return await shareBelow(open(tree), init.others.map(open), init)
}

async function shareBelow(own: HeldDirectory, others: HeldDirectory[], init: SharingInit): Promise<boolean> {
  for (const name of others.length === 0 ? [] : own.names()) {
    if (init.mustStop()) return false
    const status = own.statusOf(name)
    try {
      if (status?.isFile() === true) await shareFile(own, others, name, init)
      if (status?.isDirectory() !== true) continue
      using opened = new DisposableStack()
      const open = (parent: HeldDirectory): HeldDirectory => opened.use(parent.openChild(name))
      const parents = others.filter((other) => other.statusOf(name)?.isDirectory() === true)
      if (!(await shareBelow(open(own), parents.map(open), init))) return false
    } catch (error) {
      if (!hasCode(error, ...UNSHAREABLE)) throw error
    } finally {
      await yieldTurn()
    }
  }
  return !init.mustStop()
}

async function shareFile(own: HeldDirectory, others: HeldDirectory[], name: string, init: SharingInit): Promise<void> {
  const status = own.statusOf(name)!
  const hasJournal = (directory: HeldDirectory): boolean =>
    ['-wal', '-journal'].some((suffix) => name.length < 248 && directory.statusOf(name + suffix) !== undefined)
  if (status.nlink > 1 || status.size === 0 || JOURNAL.test(name) || hasJournal(own)) return
  const statuses = others.map((other) => other.statusOf(name))
  // A further name might be in a tree that is still written, or would make two files of this tree one.
  const hasNoOtherName = ({ ino, nlink }: Stats): boolean => statuses.filter((one) => one?.ino === ino).length === nlink
  for (const [at, other] of others.entries()) {
    const candidate = statuses[at]
    if (candidate === undefined || !looksEqual(status, candidate)) continue
    if (!hasNoOtherName(candidate) || hasJournal(other)) continue
    using file = new HeldFile(own.at(name), ITSELF)
    using original = new HeldFile(other.at(name), ITSELF)
    if (!hasSameAttributes(file, original) || !(await hasSameBytes(file, original, init))) continue
    // The copy that is given up may be the only one that has reached the disk.
    await promisify(fdatasync)(original.descriptor)
    if (init.mustStop()) return
    const directoryTimes = own.status
    removeFile(init.spare)
    linkSync(other.at(name), init.spare)
    move(init.spare, own.at(name))
    return copyTimes(directoryTimes, own.at('.'))
  }
}

const looksEqual = (a: Stats, b: Stats): boolean =>
  (['dev', 'mode', 'uid', 'gid', 'size'] as const).every((field) => a[field] === b[field]) && hasSameTime(a, b)

function hasSameAttributes(...files: [HeldFile, HeldFile]): boolean {
  const calls = fileCalls()
  const [ours, theirs] = files.map(({ descriptor }) =>
    JSON.stringify(calls?.attributes(descriptor).map((name) => [name, calls.attribute(descriptor, name)]))
  )
  return ours === theirs
}

/** The files are read asynchronously, because the daemon calls this and must not block on the disk. */
async function hasSameBytes(file: HeldFile, other: HeldFile, { mustStop }: SharingInit): Promise<boolean> {
  const descriptors = [file.descriptor, other.descriptor]
  for (const { at, end } of dataIn(descriptors, fstatSync(file.descriptor).size)) {
    const [ours, theirs] = await Promise.all(
      descriptors.map((one) => promisify(read)(one, Buffer.allocUnsafe(end - at), 0, end - at, at))
    )
    const isComplete = ours!.bytesRead === end - at && theirs!.bytesRead === end - at
    if (!isComplete || !ours!.buffer.equals(theirs!.buffer) || mustStop()) return false
  }
  return true
}
