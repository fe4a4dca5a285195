/**
 * Shares files with the peer's earlier backups in the same directory, through hard links (SPEC D34). Each backup remains complete
 * by itself, so any of them can be copied, renamed or deleted.
 */
import { fstatSync, realpathSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { formatSome } from '../../../src/format.ts'
import { addHardLink, makeDirectories, move } from '../../base/files/directories.ts'
import { copyTimes, hasSameTime } from '../../base/files/file-attributes.ts'
import { hasSameContents } from '../../base/files/file-contents.ts'
import { openReadable } from '../../base/files/held-directory.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { yieldTurn } from '../../base/os/event-loop.ts'
import { listBackups, unlessUnreadable } from './contents.ts'

/** The newest backup nearly always has a file if any has. */
const MAX_SEARCHED = 3
/** A link has this name in the draft until it has been compared. */
const CANDIDATE = 'shared.partial'

/** Backups share files, so another account that can write to an earlier backup could also change the new one. */
function isPrivate(directory: string): boolean {
  const { uid, mode } = statSync(directory)
  return uid === process.geteuid?.() && (mode & 0o022) === 0
}

export class EarlierBackups {
  /** The size of the files that take no further space. */
  sharedBytes = 0
  readonly #draft: string
  readonly #backups: string[]
  readonly #suspects: string[] = []

  constructor(draft: string, peer: string) {
    this.#draft = draft
    this.#backups = listBackups(realpathSync(dirname(draft)))
      .filter(({ path, about }) => about.peer === peer && unlessUnreadable(() => isPrivate(path)))
      .sort((a, b) => b.about.at.localeCompare(a.about.at))
      .slice(0, MAX_SEARCHED)
      .map(({ path }) => path)
  }

  get notes(): string[] {
    if (this.#suspects.length === 0) return []
    return [
      `check the disks, because code in earlier backups is unreadable or differs from the peer's: ${formatSome(this.#suspects)}`
    ]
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
      if (unlessUnreadable(() => linkRealFile(join(backup, path), candidate)) !== true) continue
      const { size } = statSync(candidate)
      const verdict = await compare(original, candidate)
      if (verdict === 'damaged') this.#suspects.push(join(backup, path))
      if (verdict === 'equal' && unlessUnreadable(() => place(candidate, join(this.#draft, path)))) {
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
  addHardLink(file, link)
  return true
}

function place(file: string, path: string): true {
  makeDirectories(dirname(path))
  const parent = statSync(dirname(path))
  move(file, path)
  copyTimes(parent, dirname(path))
  return true
}

/** Files with the same metadata and other bytes cannot both be sound, and neither can files that are unreadable. */
async function compare(path: string, otherPath: string): Promise<'equal' | 'different' | 'damaged'> {
  using file = unlessUnreadable(() => openReadable(path))
  if (file === undefined) return 'different'
  using other = unlessUnreadable(() => openReadable(otherPath))
  if (other === undefined) return 'damaged'
  const status = fstatSync(file.descriptor)
  const otherStatus = fstatSync(other.descriptor)
  const differs = (['mode', 'uid', 'gid', 'size'] as const).some((field) => status[field] !== otherStatus[field])
  if (differs || !hasSameTime(status, otherStatus)) return 'different'
  for (const steps = hasSameContents(file.descriptor, other.descriptor); ; await yieldTurn()) {
    const step = unlessUnreadable(() => steps.next())
    if (step === undefined) return 'damaged'
    if (step.done === true) return step.value ? 'equal' : 'damaged'
  }
}
