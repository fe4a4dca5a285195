/** Finds out what a rescue can vouch for, and what it cannot bring back (SPEC D44). Paths are byte paths, relative to the state. */
import { dirname, join } from 'node:path'
import { bytePath } from '../../files/byte-paths.ts'
import { openReadable, withPlace } from '../../files/held-directory.ts'
import { isScratchFile } from '../../files/state-files.ts'
import { checkDatabases, type DatabaseChecksInit } from '../../host/database-checks.ts'
import { statusIn } from '../../host/deleted-files.ts'
import { isLog, isSuperseded } from '../../host/deliberate-changes.ts'
import { isDatabase } from '../../sqlite/file-format.ts'
import type { DatabaseCheck } from '../../store/rescue-files.ts'

export type Sandboxing = DatabaseChecksInit['sandbox']

const MAX_MISSING = 100
/** SQLite's journals come and go, and the peer writes its own records again. */
const REPLACEABLE = /-(wal|journal)$|(^|\/)\.upstart[^/]*$|\.displaced-\d+$/

/** Returns what has disappeared from the directories of the held files, apart from those files. */
export function findMissing(state: string, held: readonly { path: string; siblings: readonly string[] }[]): string[] {
  const earlier = new Set(held.flatMap(({ path, siblings }) => siblings.map((name) => join(dirname(path), name))))
  const isExpendable = (path: string): boolean =>
    REPLACEABLE.test(path) || isScratchFile(path) || isScratchFile(`${path}/`) || isLog(path)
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
