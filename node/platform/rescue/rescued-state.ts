/** Finds out what a rescue can vouch for, and what it cannot bring back (SPEC D44). Paths are byte paths, relative to the state. */
import { dirname, join } from 'node:path'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { bytePath } from '../../base/files/byte-paths.ts'
import { openReadable, withPlace } from '../../base/files/held-directory.ts'
import { isScratchFile } from '../../base/files/state-files.ts'
import { isDatabase } from '../../base/sqlite/file-format.ts'
import { parentsOf, RECORD } from '../../library/program/installation-record.ts'
import { checkDatabases, type DatabaseChecksInit } from '../../peer/processes/database-checks.ts'
import { statusIn } from '../../peer/processes/deleted-files.ts'
import { isLog, isSuperseded } from '../../peer/processes/deliberate-changes.ts'
import type { DatabaseCheck } from '../../peer/store/rescue-files.ts'

export type Sandboxing = DatabaseChecksInit['sandbox']

const OBJECT_FILES = 'files/object'
const MAX_MISSING = 100
/** SQLite's journals come and go, and the peer writes its own records again. */
const REPLACEABLE = /-(wal|journal)$|(^|\/)\.upstart[^/]*$|\.displaced-\d+$/

/** Returns the shipped files and directories that the next start installs again. It does that only if their record is gone too. */
function listReinstalled(state: string, installed: string): Set<string> {
  if (statusIn(state, join(OBJECT_FILES, RECORD)) !== undefined) return new Set()
  const { files, directories } = Object(tryParseJson(installed))
  const shipped = Object.keys({ ...files, ...directories }).flatMap((path) => [path, ...parentsOf(path)])
  return new Set(shipped.map((path) => bytePath(join(OBJECT_FILES, path))))
}

/**
 * Returns what has disappeared from the directories of the held files, apart from those files.
 * @param installed the record of the shipped files, or an empty string
 */
export function findMissing(
  state: string,
  held: readonly { path: string; siblings: readonly string[] }[],
  installed: string
): string[] {
  const reinstalled = listReinstalled(state, installed)
  const earlier = new Set(held.flatMap(({ path, siblings }) => siblings.map((name) => join(dirname(path), name))))
  const isExpendable = (path: string): boolean =>
    REPLACEABLE.test(path) || reinstalled.has(path) || isScratchFile(path) || isScratchFile(`${path}/`) || isLog(path)
  const isHeld = (path: string): boolean => held.some((one) => one.path === path || one.path.startsWith(`${path}/`))
  return [...earlier]
    .filter((path) => !isExpendable(path) && !isHeld(path) && statusIn(state, path) === undefined)
    .slice(0, MAX_MISSING)
    .filter((path) => !isSuperseded(state, path))
    .sort()
}

/** Checks the SQLite databases among the files that were put back, and those whose WAL was put back. */
export async function checkRescued(
  state: string,
  paths: readonly string[],
  scratch: string,
  sandbox: Sandboxing
): Promise<DatabaseCheck[]> {
  const isChecked = (path: string): boolean => {
    const status = statusIn(state, path)
    if (status?.isFile() !== true) return false
    using file = withPlace(join(bytePath(state), path), openReadable)
    return isDatabase(file.descriptor) || (status.size === 0 && paths.includes(`${path}-wal`))
  }
  const candidates = new Set(paths.flatMap((path) => [path.replace(/-wal$/, ''), path]))
  return await checkDatabases([...candidates].filter(isChecked), { state, scratch, sandbox, countsRows: true })
}
