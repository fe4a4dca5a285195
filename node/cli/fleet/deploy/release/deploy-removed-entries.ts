/**
 * Refuses a release with `migrateOnce` that merely omits an entry of `data` (SPEC C68). A host would halt on the files there, but
 * only after the shared database has changed. No host is asked, because the service may write such a file at any time.
 */
import { Refusal } from '../../../../../src/errors.ts'
import { formatSome } from '../../../../../src/format.ts'
import { option, step } from '../../../../../src/remedy.ts'
import { ApplicationPaths } from '../../../../../src/upgrade/application/application-paths.ts'
import { describeHidden } from '../../../../../src/upgrade/application/volumes.ts'
import type { Release } from '../../../../authoring/application/release-plan.ts'
import { listRemovedData } from '../../../../authoring/application/removed-entries.ts'
import { listScratch } from '../../../../authoring/application/service-file.ts'
import { isGone } from '../../../../operator/status/peer-status.ts'

/** @throws Refusal StrayFiles */
export async function refuseRemovedData({ service: { settings }, history, restored }: Release): Promise<void> {
  if (settings.migrateOnce === undefined) return
  // An offline host holds no migration back.
  const hosts = history.fleet.status.peers.filter((one) => !one.missed && !isGone(one))
  const running = new Set(hosts.map(({ objects }) => objects[history.object]?.version))
  const paths = new ApplicationPaths({ data: settings.data, scratch: listScratch(settings) })
  for (const earlier of history.versions.filter((one) => one === restored || running.has(one.version))) {
    const removed = await listRemovedData(history, earlier, settings.data)
    // With the slash, a pattern for everything inside a directory matches too.
    const omitted = removed.filter((entry) => !paths.isListedAsScratch(`${entry}/`))
    if (omitted.length === 0) continue
    const entries = formatSome(omitted)
    const keepOrDrop = `keep ${entries} in "data", or list ${formatSome(omitted.map((entry) => `/${entry}`))} in "scratch" to drop the files`
    const fix = describeHidden(omitted, settings.volumes)?.fix ?? keepOrDrop
    throw new Refusal(
      'StrayFiles',
      `nothing was sent, because this release removes ${entries} from "data", so a host with files there would halt after "migrateOnce"`,
      {
        fix: [option('repair', null, step(fix)), option('force', 'if no host has any', step('pass --no-host-check'))]
      }
    )
  }
}
