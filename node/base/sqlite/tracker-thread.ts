/**
 * The thread that polls the databases of a `DatabaseTracker`. The copier cannot do that itself, because it blocks on the disk for
 * longer than a service's checkpoint should wait.
 */
import { parentPort } from 'node:worker_threads'
import { fileCalls } from '../files/file-calls.ts'
import type { Changes } from '../files/file-contents.ts'
import { obstacle } from '../os/system-errors.ts'
import { REPLACED, WatchedDatabase, type WatchedDatabaseInit } from './watched-database.ts'

/** Asks for the changes of the database at `path`. The response is `Changes`, or the reason why they are not known. */
export type TrackerRequest = ({ path: string } & WatchedDatabaseInit) | 'close'

const POLL_MS = 10
/** A busy service can reset its WAL only if a poll falls between its checkpoint and its next write. */
const RESET_POLL_MS = 1
/** Each database needs an inotify instance, and Linux allows 128 of them for each user by default. */
const MAX_DATABASES = 32

const port = parentPort!
const watched = new Map<string, { inode: number; database: WatchedDatabase }>()
let timer = setTimeout(poll, POLL_MS)

function poll(): void {
  const databases = [...watched.values()].map(({ database }) => database)
  for (const database of databases) database.poll()
  timer = setTimeout(poll, databases.some(({ isResetDue }) => isResetDue) ? RESET_POLL_MS : POLL_MS)
}

function take(path: string, init: WatchedDatabaseInit): Changes | string {
  const known = watched.get(path)
  if (known?.inode === init.inode) return known.database.take()
  known?.database[Symbol.dispose]()
  watched.delete(path)
  if (watched.size >= MAX_DATABASES) return `only ${MAX_DATABASES} databases can be tracked at a time`
  try {
    const database = new WatchedDatabase(fileCalls()!, init)
    watched.set(path, { inode: init.inode, database })
    const first = database.take()
    return known === undefined ? first : REPLACED
  } catch (error) {
    return `it could not be watched (${obstacle(error)})`
  }
}

port.on('message', (request: TrackerRequest) => {
  if (request !== 'close') return port.postMessage(take(request.path, request))
  clearTimeout(timer)
  for (const { database } of watched.values()) database[Symbol.dispose]()
  port.close()
})
