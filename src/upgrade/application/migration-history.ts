/**
 * Decides what the rollback of an application does with the data of one host (SPEC Y32). A `revert` command usually takes back the
 * last run of `migrate`. On a host that was new, restored or late, that run has also applied the migrations of earlier releases, so
 * `revert` would drop their tables too.
 *
 * The host decides from its own history. It also publishes that history, so that `undo` can predict the decision. This code is
 * compiled into bundles, so it does not import the schema library.
 */

/** A host went from one version to another. `from` is 0 if the host had no version, or if that version is not known. */
export type Hop = readonly [from: number, to: number]

/** The releases that a host has installed, oldest first. A rollback that runs `revert` removes those that it takes back. */
export interface MigrationHistory {
  /** The releases whose `migrate` has changed the data. */
  changed: readonly Hop[]
  unchanged: readonly Hop[]
}

/** Each list keeps more releases than one rollback can take back. */
const MAX_HOPS = 40

export const NO_MIGRATIONS: MigrationHistory = { changed: [], unchanged: [] }

export function addHop(history: MigrationHistory, hop: Hop, isChanged: boolean): MigrationHistory {
  const list = isChanged ? 'changed' : 'unchanged'
  return { ...history, [list]: [...history[list], hop].slice(-MAX_HOPS) }
}

export const truncateHistory = ({ changed, unchanged }: MigrationHistory, version: number): MigrationHistory => ({
  changed: changed.filter(([, to]) => to <= version),
  unchanged: unchanged.filter(([, to]) => to <= version)
})

/** Lists the changes that the rollback to a version has to take back. */
export const listChangesAfter = ({ changed }: MigrationHistory, restored: number): Hop[] =>
  changed.filter(([, to]) => to > restored)

/**
 * - `needless`: no version after the restored one has changed this host's data.
 * - `exact`: the data was that of the restored version before the first such change, so `revert` reverses nothing older.
 * - `unknown`: `revert` might reverse more than that.
 */
export type RevertVerdict = 'needless' | 'exact' | 'unknown'

export function judgeRevert(history: MigrationHistory, restored: number): RevertVerdict {
  const [first] = listChangesAfter(history, restored)
  if (first === undefined) return 'needless'
  return first[0] >= restored ? 'exact' : 'unknown'
}

/** Whether a host has got from the restored version, or an earlier one, to `installed` without a change of its data. */
function hasPassedUnchanged(history: MigrationHistory, restored: number, installed: number): boolean {
  const [from = 0] = history.unchanged.find((hop) => hop[1] === installed && hop[0] < installed) ?? []
  if (from === 0) return false
  return from <= restored || hasPassedUnchanged(history, restored, from)
}

/**
 * Whether the fleet has shown that the releases after `restored`, up to `installed`, have no migration. The restored code then
 * works on the data of any host that runs `installed`, without `revert`.
 */
export function hasNoMigration(histories: readonly MigrationHistory[], restored: number, installed: number): boolean {
  const isCounterexample = ([from, to]: Hop): boolean => from >= restored && to <= installed
  if (histories.some(({ changed }) => changed.some(isCounterexample))) return false
  return histories.some((one) => hasPassedUnchanged(one, restored, installed))
}
