/**
 * Waits for a service that responds first and saves on a timer (SPEC Y5). Few such services save on their stop signal, so they would
 * lose their last writes. A service that saves before it responds has changed a file since its last write began, and gets no wait.
 */
import { lstatSync, readdirSync, type Stats } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { unlessCode } from '../../../src/error-codes.ts'
import { type LastWrite, MAX_LATE_SAVE_MS } from '../../../src/http-method.ts'
import { isLog } from '../../../src/upgrade/application/application-paths.ts'
import { readFully } from '../../base/files/file-contents.ts'
import { HeldFile, ITSELF } from '../../base/files/held-directory.ts'

const POLL_MS = 25
/** The clock of a file system lags by up to one tick of the kernel. */
const TICK_MS = 4
/** Requests wait during the search, and a service does not keep its main file among thousands of uploads. */
const MAX_ENTRIES = 2_000
const CODE = /(^|\/)(node_modules|__pycache__|\.upstart[^/]*)$/
const SQLITE_HEADER = Buffer.from('SQLite format 3\0')

const unlessGone = <Result>(read: () => Result, otherwise: Result): Result =>
  unlessCode(read, otherwise, 'ENOENT', 'ENOTDIR', 'EACCES')

/** Lists the files and directories at and below some paths, those near the top first. */
function* walk(root: string, paths: readonly string[]): Iterable<[string, Stats]> {
  const queue = [...paths]
  for (const path of queue) {
    const status = unlessGone(() => lstatSync(join(root, path)), undefined)
    if (status === undefined) continue
    yield [join(root, path), status]
    if (!status.isDirectory() || queue.length >= MAX_ENTRIES) continue
    const below = unlessGone(() => readdirSync(join(root, path)), []).slice(0, MAX_ENTRIES - queue.length)
    queue.push(...below.map((name) => join(path, name)).filter((one) => !CODE.test(one) && !isLog(one)))
  }
}

function isDatabase(path: string): boolean {
  using file = new HeldFile(path, ITSELF)
  const start = Buffer.alloc(SQLITE_HEADER.length)
  readFully(file.descriptor, start, 0)
  return start.equals(SQLITE_HEADER)
}

/** @param paths where the service keeps its data, relative to `root` */
export async function awaitLateSave(root: string, paths: readonly string[], write: LastWrite): Promise<void> {
  const isSaved = (): boolean =>
    Iterator.from(walk(root, paths)).some(([, { ctimeMs }]) => ctimeMs >= write.beganAt - TICK_MS)
  const hasDatabase = (): boolean =>
    Iterator.from(walk(root, paths)).some(
      ([path, status]) => status.isFile() && unlessGone(() => isDatabase(path), false)
    )
  // Many a POST changes nothing, and a service with a database commits before it responds.
  if (isSaved() || hasDatabase()) return
  const leftMs = Math.min(MAX_LATE_SAVE_MS, write.endedAt + MAX_LATE_SAVE_MS - Date.now())
  const end = performance.now() + leftMs
  while (performance.now() < end && !isSaved()) await delay(POLL_MS)
}
