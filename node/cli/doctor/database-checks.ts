/** The `upstart doctor` check for large SQLite databases that lengthen the pause of upgrades and backups. */
import { join } from 'node:path'
import { isSystemError } from '../../../src/error-codes.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { describeRollbackDatabase, ENABLE_WAL, findRollbackDatabases } from '../../base/sqlite/large-databases.ts'
import { type Finding, poor } from './finding.ts'

/**
 * @param data the data directory of a peer on this host
 * @param removed the removed services, whose data is no longer upgraded
 */
export function databaseFindings(data: string, removed: readonly string[] = []): Finding[] {
  try {
    const found = findRollbackDatabases(join(data, 'objects'))
    const isInUse = (path: string): boolean => !removed.some((one) => path.startsWith(join(data, 'objects', one, '/')))
    return found
      .filter(({ path }) => isInUse(path))
      .map((one) => poor('SQLite', describeRollbackDatabase(one), ENABLE_WAL))
  } catch (error) {
    if (!isSystemError(error)) throw error
    const text = `the journal mode of large databases was not checked: ${obstacle(error)}`
    return [poor('not known', text, 'run the command again, from the account that the peer runs as')]
  }
}
