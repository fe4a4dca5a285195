/**
 * Removes the pid files and the sockets that an earlier process has left in an application's directory (SPEC Y35). Each sandbox
 * numbers its processes from 1, so the id in a pid file usually belongs to the new process itself, which then refuses to start. A
 * copy for a rehearsal and a restored backup have such files too, because they are taken while the application runs.
 */

import { type Dirent, lstatSync, opendirSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { basename, dirname, join } from 'node:path'
import { hasCode, unlessCode } from '../../../../src/error-codes.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { initialPath } from '../../../../src/upgrade/application/initial-contents.ts'
import { makeDirectories, moveDurably } from '../../../base/files/directories.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { SAVED } from '../../../library/program/installation-plan.ts'
import { readRecord } from '../../../library/program/installation-record.ts'
import { readMigration } from './application-record.ts'
import { hasContents } from './stray-files.ts'

/** The search is part of the downtime, so it is bounded. It goes breadth first, because such files are never deep inside uploads. */
const MAX_DEPTH = 5
const MAX_ENTRIES = 20_000
const MAX_PER_DIRECTORY = 2_000
const SKIPPED: ReadonlySet<string> = new Set(['node_modules', '__pycache__', SAVED])

/** Linux has process ids up to 4,194,304. A process that was killed early may have left the file empty. */
const PROCESS_ID = /^\s*\d{0,7}\s*$/
const PID_FILE_NAME = /(^|\.)pid(file)?$/
const MAX_PID_FILE_BYTES = 16
const SAVED_PID_FILES = join(SAVED, 'pid-files')

/** An entry may be unreadable, or have a name that is not UTF-8. The application then reports the file itself if it is in its way. */
const unlessUnreachable = <Result>(work: () => Result, otherwise: Result): Result =>
  unlessCode(work, otherwise, 'ENOENT', 'EACCES')

/**
 * Workers may be running. A socket on which one of them listens stays, but its pid file cannot be told from a stale one.
 * @param since a Unix time in milliseconds. Older files belong to a process that is still running, and stay.
 */
export async function removeStaleFiles(directory: string, log: (message: string) => void, since = 0): Promise<void> {
  const paths = new ApplicationPaths({ data: readMigration(directory)?.data ?? [], scratch: [] })
  /** The record of a large application takes a while to read, and most starts do not need it. */
  let shipped: Map<string, string> | undefined
  const isCommitted = (path: string): boolean => {
    shipped ??= new Map(Object.entries(readRecord(directory).files))
    const print = shipped.get(path) ?? shipped.get(initialPath(path))
    if (print === undefined) return false
    // A real pid file may have been committed by mistake. It is stale once a process has written its id there.
    const isForProcess = PID_FILE_NAME.test(basename(path)) || paths.isScratch(path)
    return !isForProcess || hasContents(join(directory, path), print)
  }
  const clear = (path: string, entry: Dirent): void => {
    const file = join(directory, path)
    const isOfProcess = entry.isSocket() || (entry.isFile() && isPidFile(file))
    if (!isOfProcess || (since > 0 && lstatSync(file).mtimeMs < since)) return
    if (entry.isFile() && isCommitted(path)) return
    if (entry.isSocket() || paths.isScratch(path)) return removeFile(file)
    // Nothing has declared that this file may be dropped, so it is only moved out of the way.
    const saved = join(SAVED_PID_FILES, path)
    makeDirectories(dirname(join(directory, saved)))
    moveDurably(file, join(directory, saved))
    log(`${path} is the pid file of an earlier process, and has been moved to ${saved}`)
  }
  for (const [path, entry] of listEntries(directory)) {
    if (entry.isSocket() && (await isBound(join(directory, path)))) continue
    unlessUnreachable(() => clear(path, entry), undefined)
  }
}

/** The two errors come from a listener that is busy, and from a datagram socket. */
function isBound(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ path }, () => {
      socket.destroy()
      resolve(true)
    })
    socket.on('error', (error) => resolve(hasCode(error, 'EAGAIN', 'EPROTOTYPE')))
  })
}

/** A pid file may lie among the data, so its name alone does not decide. It must hold nothing but a process id. */
function isPidFile(file: string): boolean {
  if (!isNamedAsPidFile(file) || lstatSync(file).size > MAX_PID_FILE_BYTES) return false
  return PROCESS_ID.test(readFileSync(file, 'latin1'))
}

function isNamedAsPidFile(file: string): boolean {
  const name = basename(file)
  if (PID_FILE_NAME.test(name)) return true
  return basename(dirname(file)) === 'pids' && !name.startsWith('.')
}

function* listEntries(root: string): Iterable<[path: string, entry: Dirent]> {
  const directories = [{ below: '', depth: 1 }]
  let left = MAX_ENTRIES
  for (const { below, depth } of directories) {
    if (left <= 0) return
    for (const entry of unlessUnreachable(() => readFirstEntries(join(root, below)), [])) {
      left -= 1
      const path = join(below, entry.name)
      if (!entry.isDirectory()) yield [path, entry]
      else if (depth < MAX_DEPTH && !SKIPPED.has(entry.name)) directories.push({ below: path, depth: depth + 1 })
    }
  }
}

function readFirstEntries(directory: string): Dirent[] {
  using opened = opendirSync(directory)
  const entries: Dirent[] = []
  while (entries.length < MAX_PER_DIRECTORY) {
    const entry = opened.readSync()
    if (entry === null) break
    entries.push(entry)
  }
  return entries
}
