/** Tells whether a running server was started from the files that are installed now (SPEC X36). */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { Installation } from './requests.ts'
import { output, type System } from './system.ts'
import { dropInOf } from './systemd.ts'

/** dpkg writes a package's list here once its files are in place. dpkg-query reports that time only in whole seconds. */
const LISTS = 'var/lib/dpkg/info'

/** Describes each part of an installation that is not known to be older than the unit's current run. */
export async function findLaterChanges(system: System, unit: string, installation: Installation): Promise<string[]> {
  const property = '--property=InactiveExitTimestamp'
  const text = await output(system, ['systemctl', 'show', property, '--timestamp=us+utc', '--', unit])
  const [, day, time] = / (\S+) (\S+) UTC$/m.exec(text) ?? []
  if (day === undefined) return [`systemd does not tell when ${unit} started`]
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
