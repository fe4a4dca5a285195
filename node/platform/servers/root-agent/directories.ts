/**
 * Installs the files of a bundle for a unit (SPEC X32). The agent parses no archive and reads no file of the peer. It receives the
 * entries one by one, and creates each in a new directory that only root can enter.
 *
 * - An entry's parent is a directory that the same upload has created, and an upload uses each path only once. A path therefore never
 *   leads through a symlink, even if another process has deleted entries in the meantime.
 * - Root owns all entries, and the agent chooses their modes. Nothing becomes setuid, and the service cannot change its files.
 * - A directory gets its final name only when it is complete and on the disk.
 */

import {
  appendFileSync,
  chmodSync,
  closeSync,
  constants,
  existsSync,
  fsyncSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  statfsSync,
  symlinkSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { dirname, join } from 'node:path'
import { Correctable } from './correctable.ts'
import type { System } from './system.ts'

/** The directory is not below /opt/upstart-peer, because a server must survive the removal of its peer. */
export const DIRECTORIES = '/opt/upstart-units'

/** How many directories of a unit are kept, in addition to the directory that its drop-in names. */
const KEPT = 4
const MAX_ENTRIES = 200_000
const MAX_BYTES = 4 * 2 ** 30
/** An upload never takes the last free space from the server. */
const RESERVE_BYTES = 64 * 2 ** 20

/** systemd does not accept every character of a unit's name in the path of a program. */
const parentOf = (system: System, unit: string): string => join(system.root, DIRECTORIES, unit.replaceAll(':', '+'))
export const directoryOf = (system: System, unit: string, id: string): string => join(parentOf(system, unit), id)

export function sync(path: string): void {
  const descriptor = openSync(path, 'r')
  try {
    fsyncSync(descriptor)
  } finally {
    closeSync(descriptor)
  }
}

/** Returns whether a file or directory exists, and marks it as recently used. */
export function touch(path: string): boolean {
  if (!existsSync(path)) return false
  utimesSync(path, new Date(), new Date())
  return true
}

/** Creates a directory for unfinished work, which `prune` spares for as long as this process runs. */
export const makeDraft = (parent: string): string => mkdtempSync(join(parent, `partial-${process.pid}-`))

function isLiveDraft(name: string): boolean {
  const [, pid] = /^partial-(\d+)-/.exec(name) ?? []
  return pid !== undefined && existsSync(`/proc/${pid}`)
}

/** Removes all but the most recently used entries of a directory. */
export function prune(directory: string, kept: number, isInUse: (path: string) => boolean = () => false): void {
  const paths = readdirSync(directory)
    .filter((name) => !isLiveDraft(name))
    .map((name) => join(directory, name))
  const unused = paths.filter((path) => !isInUse(path)).sort((a, b) => lstatSync(b).mtimeMs - lstatSync(a).mtimeMs)
  for (const path of unused.slice(kept)) rmSync(path, { recursive: true, force: true })
}

export class Upload {
  readonly unit: string
  readonly #target: string
  readonly #draft: string
  readonly #directories = new Set(['.'])
  readonly #files: string[] = []
  readonly #paths = new Set<string>()
  #bytes = 0

  /** @param dropIn the contents of the unit's drop-in */
  constructor(system: System, unit: string, id: string, dropIn: string) {
    const parent = parentOf(system, unit)
    mkdirSync(parent, { recursive: true })
    prune(parent, KEPT - 1, (path) => dropIn.includes(path))
    this.unit = unit
    this.#target = directoryOf(system, unit, id)
    this.#draft = makeDraft(parent)
  }

  addDirectory(path: string): void {
    mkdirSync(this.#place(path), { mode: 0o755 })
    this.#directories.add(path)
  }

  addSymlink(path: string, target: string): void {
    symlinkSync(target, this.#place(path))
  }

  addFile(path: string, isExecutable: boolean): void {
    writeFileSync(this.#place(path), '', { flag: 'wx', mode: isExecutable ? 0o755 : 0o644 })
    this.#files.push(path)
  }

  /** Appends to the file that was added last. */
  append(bytes: Buffer): void {
    const path = this.#files.at(-1)
    if (path === undefined) throw new Error('no file has been added')
    this.#bytes += bytes.length
    if (this.#bytes > MAX_BYTES) throw new Error('the directory is too large')
    this.#checkSpace()
    const descriptor = openSync(join(this.#draft, path), constants.O_WRONLY | constants.O_APPEND | constants.O_NOFOLLOW)
    try {
      appendFileSync(descriptor, bytes)
    } finally {
      closeSync(descriptor)
    }
  }

  close(): void {
    chmodSync(this.#draft, 0o755)
    for (const path of [...this.#files, ...this.#directories]) sync(join(this.#draft, path))
    // Another connection may have installed the same directory in the meantime.
    if (existsSync(this.#target)) return this.discard()
    renameSync(this.#draft, this.#target)
    for (let path = this.#target; path !== dirname(path); path = dirname(path)) sync(dirname(path))
  }

  discard(): void {
    rmSync(this.#draft, { recursive: true, force: true })
  }

  #place(path: string): string {
    if (!this.#directories.has(dirname(path))) throw new Error(`${path} is not inside a directory of the upload`)
    if (this.#paths.has(path)) throw new Error(`the upload already has ${path}`)
    this.#paths.add(path)
    if (this.#paths.size > MAX_ENTRIES) throw new Error('the directory has too many files')
    this.#checkSpace()
    return join(this.#draft, path)
  }

  #checkSpace(): void {
    const { bavail, bsize } = statfsSync(this.#draft)
    if (bavail * bsize < RESERVE_BYTES) throw new Correctable(`the disk of ${DIRECTORIES} is full`, 'free up space')
  }
}
