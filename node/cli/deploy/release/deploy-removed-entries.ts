/**
 * Refuses a release with `migrateOnce` that merely omits an entry of `data` (SPEC C68). A host would halt on the files there, but
 * only after the shared database has changed. No host is asked, because the service may write such a file at any time.
 */
import { Refusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { option, step } from '../../../../src/remedy.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { describeHidden, findVolume } from '../../../../src/upgrade/application/volumes.ts'
import type { Release } from '../../../authoring/application/release-plan.ts'
import { listRemovedData } from '../../../authoring/application/removed-entries.ts'
import { listScratch } from '../../../authoring/application/service-file.ts'
import { isGone } from '../../../peer/status/report/peer-status.ts'

/** Returns notes on what could not be checked. @throws Refusal StrayFiles */
export async function refuseRemovedData({
  service: { settings },
  history,
  restored,
  skipped,
  definition
}: Release): Promise<string[]> {
  const { migrateOnce, migrate, data, volumes } = settings
  if (migrateOnce === undefined) return []
  // An offline host holds no migration back.
  const hosts = history.fleet.status.peers.filter((one) => !one.missed && !isGone(one))
  const running = new Set(hosts.map(({ objects }) => objects[history.object]?.version))
  const replaced = new Set([...history.replaced, ...definition.replaces])
  const paths = new ApplicationPaths({ data, scratch: listScratch(settings) })
  const notes: string[] = []
  for (const earlier of history.versions.filter((one) => one === restored || running.has(one.version))) {
    const removed = await listRemovedData(history, earlier, data)
    if (removed === undefined) {
      notes.push(`the "data" of version ${earlier.version} is unknown, so it was not compared with this release's`)
      continue
    }
    // With the slash, a pattern for everything inside a directory matches too.
    const omitted = removed.filter((entry) => !paths.isListedAsScratch(`${entry}/`))
    const patterns = formatSome(omitted.map((entry) => `/${entry}`))
    const keepOrDrop = `keep ${formatSome(omitted)} in "data", or list ${patterns} in "scratch" to drop the files`
    refuseAny(omitted, describeHidden(omitted, volumes)?.fix ?? keepOrDrop)
    // A host that skips a release drops only what `migrate` has taken over (SPEC Y31).
    const passed = skipped.find(({ version, entry }) => version > earlier.version && !replaced.has(entry.hash))
    if (passed === undefined || migrate !== undefined) continue
    const dropped = removed.filter((entry) => findVolume(entry, volumes) === undefined)
    refuseAny(
      dropped,
      `keep ${formatSome(dropped)} in "data" for one more release, because hosts skip version ${passed.version}`
    )
  }
  return notes
}

function refuseAny(entries: readonly string[], fix: string): void {
  if (entries.length === 0) return
  throw new Refusal(
    'StrayFiles',
    `nothing was sent, because this release removes ${formatSome(entries)} from "data", so a host with files there would halt after "migrateOnce"`,
    { fix: [option('repair', null, step(fix)), option('force', 'if no host has any', step('pass --no-host-check'))] }
  )
}
