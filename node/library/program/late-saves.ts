/**
 * Waits for a service that responds first and saves on a timer (SPEC Y5). Few such services save on their stop signal, so they would
 * lose their last writes. A service that saves before it responds has changed its files since its last write began, and gets no wait.
 */
import { lstatSync, readdirSync, type Stats } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { unlessCode } from '../../../src/error-codes.ts'
import { type LastWrite, MAX_LATE_SAVE_MS } from '../../../src/http-method.ts'
import { isLog, withoutCompanionSuffix } from '../../../src/upgrade/application/application-paths.ts'
import { readFully } from '../../base/files/file-contents.ts'
import { HeldFile, ITSELF } from '../../base/files/held-directory.ts'

const POLL_MS = 50
/** The clock of a file system lags by up to one tick of the kernel. */
const TICK_MS = 4
/** Requests wait during the search, and a service does not keep its main file among thousands of uploads. */
const MAX_ENTRIES = 2_000
const MAX_MAIN_FILES = 64
/** A file that was saved this shortly before the last write is expected to be saved again. */
const ACTIVE_MS = 10_000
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

const isOfDatabase = (path: string): boolean => unlessGone(() => isDatabase(withoutCompanionSuffix(path)), false)

/**
 * @param paths where the service keeps its data, relative to `root`
 * @param startedAt the Unix time at which it became healthy. Older changes are those of its installation and its start.
 */
export async function awaitLateSave(
  root: string,
  paths: readonly string[],
  write: LastWrite,
  startedAt: number
): Promise<void> {
  const end = performance.now() + Math.min(MAX_LATE_SAVE_MS, write.endedAt + MAX_LATE_SAVE_MS - Date.now())
  if (end <= performance.now()) return
  const isFresh = ({ ctimeMs }: Stats): boolean => ctimeMs >= write.beganAt - TICK_MS
  const isActive = ({ mtimeMs }: Stats): boolean => mtimeMs >= Math.max(startedAt, write.beganAt - ACTIVE_MS)
  const isSaved = (): boolean => {
    const entries = [...walk(root, paths)]
    const files = entries.filter(([, status]) => status.isFile()).slice(0, MAX_MAIN_FILES)
    const plain = files.filter(([path]) => !isOfDatabase(path))
    // A service may save one file at once, and another on a timer.
    if (plain.some(([, status]) => isActive(status) && !isFresh(status))) return false
    // Many a POST changes nothing, and a service with a database commits before it responds.
    return plain.length < files.length || entries.some(([, status]) => isFresh(status))
  }
  while (performance.now() < end && !isSaved()) await delay(POLL_MS)
}
