/** The places that can never be a volume, because a service that writes there would control its peer (SPEC Y61). */
import { resolve } from 'node:path'
import { areNested } from '../../../src/upgrade/application/volumes.ts'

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
