/** The places that can never be a volume, because a service that writes there would control its peer (SPEC Y61). */

import { resolve } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import { areNested, listWritable, toWritePermission } from '../../../../src/upgrade/application/volumes.ts'

const OF_INSTALLATION: readonly string[] = [
  '/etc/upstart-peer',
  '/etc/systemd',
  '/opt/upstart-peer',
  '/usr/local/bin',
  '/var/lib/upstart-peer',
  '/var/lib/upstart-patch',
  '/var/backups/upstart-peer',
  '/proc',
  '/sys'
]

/**
 * Returns the peer's path that a directory contains, or is inside of.
 * @param configured the absolute paths that this peer uses in addition to those of every installation
 */
export const findOwnPath = (directory: string, configured: readonly string[]): string | undefined =>
  [...OF_INSTALLATION, ...configured].find((own) => areNested(directory, own))

/** Returns the absolute paths that the settings give to the peer. @param file the configuration file */
export const listConfiguredPaths = (
  { data, root, ticket }: Record<'data' | 'root' | 'ticket', string | null>,
  file: string | undefined
): string[] => [data, root, ticket, file].flatMap((path) => (path ? [resolve(path)] : []))

/** Compares only the paths. The running peer also follows their symlinks, which may hang. @throws Refusal Usage */
export function checkWritable(
  allowed: readonly string[],
  configured: readonly string[],
  source: string | undefined
): void {
  const directories = listWritable(allowed)
  for (const directory of directories) {
    const refuse = (problem: string, fix: string): never => {
      throw new Refusal('Usage', `${source}: ${toWritePermission(directory)}: ${problem}`, { fix })
    }
    const own = findOwnPath(directory, configured)
    if (own !== undefined)
      refuse(
        `it overlaps with ${own}, which no service may write to`,
        'choose a directory of its own, such as /mnt/uploads'
      )
    // The service of the outer directory could replace the inner one with a symlink.
    const outer = directories.find((one) => directory.startsWith(`${one}/`))
    if (outer !== undefined)
      refuse(`it is inside ${outer}, which is allowed too`, 'list only the directories that "volumes" names')
  }
}
