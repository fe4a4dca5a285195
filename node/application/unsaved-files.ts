/**
 * Finds what an application without `data` has stored all the same (SPEC Y38). A version that serves while its successor starts can
 * write after the last check for stray files. The peer runs this module in a sandboxed process, because it reads every shipped file.
 */
import { lstatSync } from 'node:fs'
import { ApplicationPaths } from '../../src/upgrade/application-paths.ts'
import { bytePath, shownPath, systemPath } from '../files/byte-paths.ts'
import { filesOf, ObjectState } from '../sqlite/object-state.ts'
import { listAdapterData } from './held-data.ts'
import { StrayFinder } from './stray-files.ts'

export interface UnsavedSearch {
  attemptDirectory: string
  scratch: string[]
  /**
   * When the directory began to be copied for the last time, as a file timestamp in milliseconds. It is absent while the
   * application is running, since its store cannot be opened then.
   */
  copiedAt?: number
}

const MAX_LISTED = 100

/** Returns the first paths, relative to the directory of the application. */
export default function listUnsavedFiles({ attemptDirectory, scratch, copiedAt }: UnsavedSearch): string[] {
  const directory = filesOf(attemptDirectory, 'object')
  const { strays } = new StrayFinder(directory, new ApplicationPaths({ data: [], scratch })).survey()
  if (copiedAt === undefined) return strays.slice(0, MAX_LISTED).map(shownPath)
  // A rollback has saved the stray files that it found.
  const isLate = (path: string): boolean => lstatSync(systemPath(`${bytePath(directory)}/${path}`)).ctimeMs >= copiedAt
  using state = new ObjectState(attemptDirectory)
  const ofAdapters = listAdapterData(attemptDirectory, state).map((space) => `the state of the adapter ${space}`)
  return [...ofAdapters, ...strays.filter(isLate).map(shownPath)].slice(0, MAX_LISTED)
}
