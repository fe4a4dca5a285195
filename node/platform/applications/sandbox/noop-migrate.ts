/**
 * Finds out whether `migrate` has anything to do, by running it on a copy that is discarded afterwards (SPEC Y31). The command may be
 * left out only if it has succeeded there without a trace, and if the databases still have the same columns after the stop.
 */
import { hash } from 'node:crypto'
import { mkdirSync, type Stats } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import {
  MAX_TRIAL_DIRECTORIES,
  type MigrateTrial,
  type TrialDirectory
} from '../../../../src/versions/in-place-transform.ts'
import { bytePath, shownPath } from '../../../base/files/byte-paths.ts'
import { formatStamp } from '../../../base/files/copied-files.ts'
import { walk } from '../../../base/files/held-directory.ts'
import { listPaths } from '../../../library/program/installation-plan.ts'
import { PYTHON_CACHES } from '../../../library/program/python-caches.ts'
import { type ApplicationCommands, type CommandContext, runDataCommand } from './application-commands.ts'
import { waitForTick } from './change-watch.ts'
import { isVacant } from './kept-files.ts'
import { type Columns, listColumns, recoverDatabases } from './sqlite-columns.ts'

/** The status of each entry, by its byte path below the application's directory. */
type Listing = Map<string, Stats>

const hashColumns = (columns: Columns): string =>
  hash('sha256', JSON.stringify(Object.entries(columns).sort(([a], [b]) => (a < b ? -1 : 1))))

/**
 * @param context its directory has the new code, and a copy of the data that was made while the service was writing
 * @throws Error if the command fails
 */
export async function tryMigrate(
  commands: ApplicationCommands,
  context: CommandContext & { caches?: readonly string[] | undefined }
): Promise<MigrateTrial> {
  const { directory, log, caches = [] } = context
  const { data } = commands.application
  recoverDatabases(directory, data, log)
  const columns = listColumns(directory, data, log)
  const unreadable = Object.keys(columns).filter((path) => columns[path] === null)
  if (unreadable.length > 0) return { doubt: `the copy of ${listPaths(unreadable)} could not be read` }
  // The application's own `scratch` may list what the command generates for the start, so only the usual patterns count.
  const paths = new ApplicationPaths({ data, scratch: caches })
  const before = listEntries(directory, paths)
  if (!(await waitForTick([...before.values()]))) return { doubt: 'the timestamps of the copy are in the future' }
  const { isDataChanged } = await runDataCommand('migrate', commands, context)
  if (isDataChanged) return { doubt: 'it has changed a copy of the data' }
  const after = listEntries(directory, paths)
  const traces = listTraces(before, after, paths)
  if (traces.length > 0) return { doubt: `it has changed ${listPaths(traces)} in a copy` }
  const directories = listCreated(before, after)
  if (directories.length > MAX_TRIAL_DIRECTORIES)
    return { doubt: `it has created ${directories.length} directories in a copy` }
  return { columns: hashColumns(columns), directories }
}

/** Python creates the directories of its caches whenever it needs them. */
function listCreated(before: Listing, after: Listing): TrialDirectory[] {
  return [...after]
    .filter(([path, status]) => status.isDirectory() && !before.has(path))
    .filter(([path]) => basename(path) !== PYTHON_CACHES)
    .map(([path, { mode }]): TrialDirectory => [shownPath(path), mode & 0o777])
    .sort(([a], [b]) => a.length - b.length)
}

/** Stands in for a command that is left out. The start may rely on a directory that the command creates for logs or caches. */
export function createTrialDirectories(directory: string, trial: MigrateTrial): void {
  if ('doubt' in trial) return
  for (const [path, mode] of trial.directories ?? [])
    if (isVacant(directory, path)) mkdirSync(join(directory, path), { recursive: true, mode: mode | 0o700 })
}

/** Returns why `migrate` has to run after all, or undefined. @param columns those of the final data */
export function findDoubt(trial: MigrateTrial, columns: () => Columns): string | undefined {
  if ('doubt' in trial) return trial.doubt
  return trial.columns === hashColumns(columns()) ? undefined : 'the databases have changed since its trial'
}

/** Lists what `ChangeWatch` does not cover: all directories, and the files outside of the data. */
function listEntries(directory: string, paths: ApplicationPaths): Listing {
  const start = bytePath(resolve(directory)).length + 1
  const listing: Listing = new Map()
  for (const { path, status } of walk(directory)) {
    const inner = path.slice(start)
    if (inner !== '' && (status.isDirectory() || !paths.isData(shownPath(inner)))) listing.set(inner, status)
  }
  return listing
}

function listTraces(before: Listing, after: Listing, paths: ApplicationPaths): string[] {
  const parents = new Set([...after.keys()].map(dirname))
  const isTrace = (path: string): boolean => {
    const old = before.get(path)
    const now = after.get(path)
    if (now === undefined) return true
    // A directory that was created for a log is judged by its contents.
    if (old === undefined) return !parents.has(path)
    if (now.isDirectory()) return old.mode !== now.mode
    // Bundler touches its lock file, and Rails may dump the schema again.
    return formatStamp(old) !== formatStamp(now) && !paths.isGenerated(shownPath(path))
  }
  const all = new Set([...before.keys(), ...after.keys()])
  return [...all]
    .filter(isTrace)
    .map(shownPath)
    .filter((path) => !paths.isScratch(path))
}
