/**
 * Finds the stray files of a running application for `deploy`, before it builds a release (SPEC C68). The peer runs this module in
 * a sandboxed process, because it loads the application's module and reads its files.
 */
import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { bytePath, shownPath, systemPath } from '../../../base/files/byte-paths.ts'
import { filesOf } from '../../../base/sqlite/object-state.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import type { StrayFiles, StrayRules } from '../../../peer/process-protocol/stray-files.ts'
import { codeOf } from './application.ts'
import { StrayFinder, type StrayKeys, waitForDrafts } from './stray-files.ts'

const MAX_LISTED = 100

/**
 * Any client may ask, so this never reveals names inside the running version's data or scratch. The upgrade checks those files itself.
 * @param module that of the running version
 * @param next the rules of the release that is to be built
 * @param described the rules of the running version, unless only the compiled copy in its module has them
 */
export default async function findLastingStrays(
  attemptDirectory: string,
  module: string,
  next: StrayRules,
  described?: StrayRules & StrayKeys
): Promise<StrayFiles> {
  const running = described ?? codeOf((await import(pathToFileURL(module).href)).default)?.application
  if (running === undefined) return { files: [] }
  const directory = filesOf(attemptDirectory, 'object')
  const paths = { data: [...running.data, ...next.data], scratch: [...running.scratch, ...next.scratch] }
  const finder = new StrayFinder(directory, new ApplicationPaths(paths))
  const { strays } = finder.survey()
  await waitForDrafts(directory, strays)
  const lasting = strays.flatMap((path) => {
    const status = lstatSync(systemPath(`${bytePath(directory)}/${path}`), { throwIfNoEntry: false })
    return status === undefined ? [] : [{ path, bytes: status.size }]
  })
  const notDirectories = new ApplicationPaths(running).data.filter(
    (path) => next.data.includes(`${path}/`) && statusOf(join(directory, path))?.isFile() === true
  )
  const misread = notDirectories.length === 0 ? {} : { notDirectories }
  if (lasting.length === 0) return { files: [], ...misread }
  const { problem, fix } = finder.refuse(
    lasting.map(({ path }) => path),
    { ...running, data: next.data }
  )
  const files = lasting.slice(0, MAX_LISTED).map(({ path, bytes }) => ({ path: shownPath(path), bytes }))
  return { files, problem, fix, ...misread }
}
