/** Tells whether a running server was started from the files that are installed now. */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { Installation } from './requests.ts'
import type { System } from './system.ts'
import { dropInOf } from './systemd.ts'

/** dpkg writes a package's list here once its files are in place. dpkg-query reports that time only in whole seconds. */
const LISTS = 'var/lib/dpkg/info'

/**
 * Describes each part of an installation that is not known to be older than the unit's last run. Returns undefined if systemd does
 * not tell when that run began.
 */
export async function findLaterChanges(
  system: System,
  unit: string,
  installation: Installation
): Promise<string[] | undefined> {
  const property = '--property=InactiveExitTimestamp'
  // Before version 247, systemctl rejects this format.
  const { stdout: text } = await system.run(['systemctl', 'show', property, '--timestamp=us+utc', '--', unit])
  const [, day, time] = / (\S+) (\S+) UTC$/m.exec(text) ?? []
  if (day === undefined) return undefined
  const areOlder = (paths: string[]): boolean =>
    paths.length > 0 && paths.every((path) => statSync(path).mtimeMs < Date.parse(`${day}T${time}Z`))
  const listsOf = (name: string): string[] =>
    readdirSync(join(system.root, LISTS))
      .filter((file) => file.replace(/:[\w-]+/, '') === `${name}.list`)
      .map((file) => join(system.root, LISTS, file))
  const later = Object.keys(installation.packages).filter((name) => !areOlder(listsOf(name)))
  if (installation.command !== null && !areOlder([dropInOf(system, unit)])) later.push('the command')
  return later.map((name) => `${name} was installed after ${unit} started`)
}
