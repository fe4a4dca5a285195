/** Finds the entries of `data` that a release no longer keeps (SPEC Y30, Y32). */
import { ApplicationPaths, withoutTrailingSlash } from '../../../src/upgrade/application/application-paths.ts'
import { parseRehearsalSettings, SETTINGS_FILE } from '../../../src/upgrade/rehearsal-settings.ts'
import { isLost, type ReleaseHistory, type ServiceVersion } from './release-history.ts'
import { openRemoteBundle } from './remote-bundle.ts'
import type { ServiceSettings } from './service-file.ts'

/** Returns undefined if no reachable peer has the version's code, or if its bundle does not say. */
async function readData(history: ReleaseHistory, version: ServiceVersion): Promise<readonly string[] | undefined> {
  const record = await history.recordOf(version)
  if (record === undefined) return (await isLost(history.originOf(version))) ? undefined : []
  if (record.data !== undefined) return record.data
  // Up to upstart-peer 0.6.0, only the settings of the rehearsal had the list, and a first release has none.
  const { remote, upgrade } = history.originOf(version)
  const bundle = openRemoteBundle(remote)
  const range = (await bundle.listFiles()).get(SETTINGS_FILE)
  if (range === undefined) return undefined
  return parseRehearsalSettings((await bundle.read(range)).toString(), upgrade.to).release?.data
}

/** Lists the entries of an earlier version that `data` does not cover as a whole, or returns undefined if they are unknown. */
export async function listRemovedData(
  history: ReleaseHistory,
  earlier: ServiceVersion,
  data: readonly string[]
): Promise<string[] | undefined> {
  const paths = new ApplicationPaths({ data, scratch: [] })
  return (await readData(history, earlier))?.map(withoutTrailingSlash).filter((entry) => !paths.isData(entry))
}

/**
 * Lists the data that the restored version would lack after the rollback of a release, or returns undefined if there is none.
 * @param skipped the versions in between, which may have dropped an entry that the release lists again
 */
export async function listDroppedData(
  history: ReleaseHistory,
  restored: ServiceVersion | undefined,
  skipped: readonly ServiceVersion[],
  { data, scratch, volumes = {} }: ServiceSettings
): Promise<string[] | undefined> {
  if (restored === undefined) return undefined
  const dropped = (await listRemovedData(history, restored, data)) ?? []
  // The entry in `scratch` shows that stray files are moving to a new volume, which the restored version does not have.
  const earlier = (await history.recordOf(restored))?.volumes ?? []
  const paths = new ApplicationPaths({ data, scratch })
  dropped.push(...Object.keys(volumes).filter((path) => !earlier.includes(path) && paths.isListedAsScratch(`${path}/`)))
  const installed = skipped.findLast((one) => history.originOf(one) === one && history.isInstalled(one))
  if (installed !== undefined) dropped.push(...((await history.recordOf(installed))?.droppedData ?? []))
  return dropped.length === 0 ? undefined : [...new Set(dropped)]
}
