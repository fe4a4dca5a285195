/**
 * Finds what an application without `data` has stored all the same (SPEC Y38). A version that serves while its successor starts can
 * write after the last check for stray files. The peer runs this module in a sandboxed process, because it reads the application's files.
 */

import { lstatSync } from 'node:fs'
import { ApplicationPaths, isLog } from '../../../../src/upgrade/application/application-paths.ts'
import { bytePath, shownPath, systemPath } from '../../../base/files/byte-paths.ts'
import { filesOf, ObjectState } from '../../../base/sqlite/object-state.ts'
import { handOverLog } from './late-log-lines.ts'
import { listAdapterData } from './statefulness.ts'
import { StrayFinder, waitForDrafts } from './stray-files.ts'

export interface UnsavedSearch {
  attemptDirectory: string
  scratch: string[]
  /** The file timestamp at which the last copy of the directory began, in milliseconds. That copy has dealt with older files. */
  copiedAt: number
  /** Whether the application is still running, in which case its store cannot be opened. */
  isRunning: boolean
  /** The directory of the attempt that serves now. It gets the lines that were logged after the copy. @default none does */
  successor?: string | undefined
}

const MAX_LISTED = 100

/** Returns the first paths, relative to the directory of the application. */
export default async function listUnsavedFiles(search: UnsavedSearch): Promise<string[]> {
  const { attemptDirectory, scratch, copiedAt, isRunning, successor } = search
  const directory = filesOf(attemptDirectory, 'object')
  const finder = new StrayFinder(directory, new ApplicationPaths({ data: [], scratch }))
  const isLate = (path: string): boolean => {
    const status = lstatSync(systemPath(`${bytePath(directory)}/${path}`), { throwIfNoEntry: false })
    return status !== undefined && status.ctimeMs >= copiedAt
  }
  const survey = finder.survey()
  const strays = survey.strays.filter(isLate)
  if (isRunning) {
    await waitForDrafts(directory, strays)
    return strays.filter(isLate).slice(0, MAX_LISTED).map(shownPath)
  }
  for (const log of survey.carried.filter((path) => isLog(path) && isLate(path)))
    if (successor === undefined || !(await handOverLog(directory, filesOf(successor, 'object'), log))) strays.push(log)
  using state = new ObjectState(attemptDirectory)
  const ofAdapters = listAdapterData(attemptDirectory, state).map((space) => `the state of the adapter ${space}`)
  return [...ofAdapters, ...strays.map(shownPath)].slice(0, MAX_LISTED)
}
