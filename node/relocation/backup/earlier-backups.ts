/**
 * Shares files with the peer's earlier backups in the same directory, through hard links (SPEC D34). Each backup remains complete
 * by itself, so any of them can be copied, renamed or deleted.
 */
import { fstatSync, linkSync, realpathSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { WITHOUT_LINKS } from '../../files/copy-pass.ts'
import { makeDirectories, move } from '../../files/directories.ts'
import { copyTimes, hasSameTime } from '../../files/file-attributes.ts'
import { hasSameContents } from '../../files/file-contents.ts'
import { openReadable } from '../../files/held-directory.ts'
import { removeFile } from '../../files/removed-trees.ts'
import { yieldTurn } from '../../os/event-loop.ts'
import { listBackups } from './contents.ts'

/** The newest backup nearly always has a file if any has. */
const MAX_SEARCHED = 3
/** A link has this name in the draft until it has been compared. */
const CANDIDATE = 'shared.partial'
/** After these errors, the backup keeps a copy of its own. */
const UNUSABLE = ['ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP', 'EXDEV', 'EROFS', 'ENAMETOOLONG', ...WITHOUT_LINKS]

const unlessUnusable = <Result>(use: () => Result): Result | undefined => unlessCode(use, undefined, ...UNUSABLE)

/** Whoever can reach a file of an earlier backup could change the new backup through it. */
function isPrivate(directory: string): boolean {
  const { uid, mode } = statSync(directory)
  return uid === process.geteuid?.() && (mode & 0o022) === 0
}

export class EarlierBackups {
  /** The size of the files that take no further space. */
  sharedBytes = 0
  readonly #draft: string
  readonly #backups: string[]

  constructor(draft: string, peer: string) {
    this.#draft = draft
    this.#backups = listBackups(realpathSync(dirname(draft)))
      .filter(({ path, about }) => about.peer === peer && unlessUnusable(() => isPrivate(path)))
      .sort((a, b) => b.about.at.localeCompare(a.about.at))
      .slice(0, MAX_SEARCHED)
      .map(({ path }) => path)
  }

  /**
   * Links a path of the draft to an earlier backup's file, if that equals the original. The contents are compared every time, so
   * that damage never passes from one backup to the next.
   * @param original the file to be copied, or the copy that is already at that path
   * @returns whether the file is shared now
   */
  async share(path: string, original: string): Promise<boolean> {
    const candidate = join(this.#draft, CANDIDATE)
    for (const backup of this.#backups) {
      if (unlessUnusable(() => linkRealFile(join(backup, path), candidate)) !== true) continue
      const { size } = statSync(candidate)
      const isEqual = await areEqual(original, candidate)
      if (isEqual && unlessUnusable(() => place(candidate, join(this.#draft, path)))) {
        this.sharedBytes += size
        return true
      }
      removeFile(candidate)
    }
    return false
  }
}

/** A service's symlinks may lead out of a backup. */
function linkRealFile(file: string, link: string): boolean {
  if (realpathSync.native(file) !== file) return false
  linkSync(file, link)
  return true
}

function place(file: string, path: string): true {
  makeDirectories(dirname(path))
  const parent = statSync(dirname(path))
  move(file, path)
  copyTimes(parent, dirname(path))
  return true
}

async function areEqual(path: string, otherPath: string): Promise<boolean> {
  using file = unlessUnusable(() => openReadable(path))
  using other = unlessUnusable(() => openReadable(otherPath))
  if (file === undefined || other === undefined) return false
  const status = fstatSync(file.descriptor)
  const otherStatus = fstatSync(other.descriptor)
  const differs = (['mode', 'uid', 'gid', 'size'] as const).some((field) => status[field] !== otherStatus[field])
  if (differs || !hasSameTime(status, otherStatus)) return false
  const steps = hasSameContents(file.descriptor, other.descriptor)
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value
    await yieldTurn()
  }
}
