/** Tells whether the peer holds data for an application, in which case its old version has to stop first (SPEC Y38). */
import { readdirSync } from 'node:fs'
import { isSimulationSpace } from '../../../../src/versions/state-store.ts'
import { filesOf, type ObjectState } from '../../../base/sqlite/object-state.ts'
import { readMigration } from './application-record.ts'

/** Returns the names of the adapters' key spaces that have entries or files. Every adapter has a directory of that name. */
export function listAdapterData(attemptDirectory: string, state: ObjectState): string[] {
  const hasEntries = (space: string): boolean => [...state.space(space).entries({ limit: 1 })].length > 0
  const hasFiles = (space: string): boolean => readdirSync(filesOf(attemptDirectory, space)).length > 0
  const spaces = readdirSync(filesOf(attemptDirectory, '')).filter(isSimulationSpace)
  return spaces.filter((space) => hasEntries(space) || hasFiles(space))
}

/** The record of the installed version decides, because a rollback also keeps what only the undone version has listed. */
export function holdsData(attemptDirectory: string, state: ObjectState): boolean {
  const listed = readMigration(filesOf(attemptDirectory, 'object'))?.data
  return listed?.length !== 0 || listAdapterData(attemptDirectory, state).length > 0
}
