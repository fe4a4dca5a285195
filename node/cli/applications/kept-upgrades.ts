/** Where the upgrade files of a service file wait for signatures. They are kept out of the application's repository. */
import { homedir } from 'node:os'
import { join } from 'node:path'
import { shortHash } from '../../../src/names.ts'

/** Returns the path of a file, whose directory may not exist yet. @param fleet the hash that identifies the fleet */
export const keptUpgradePath = (fleet: string, name: string): string =>
  join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'upstart', shortHash(fleet), `${name}.upgrade`)
