/** What the upgrade log and the operator's commands need to know about servers (SPEC X). `server-recipe.ts` defines what the author writes. */
import { sha256 } from '../canonical-json.ts'
import type { Constraint } from '../schedule/schedule.ts'

/** Whether `pack` derives a marker from a server's recipe. These markers go wherever the recipe goes, such as into a rollback. */
export const isOfRecipe = ({ kind }: Constraint): boolean => kind === 'server' || kind === 'recipe' || kind === 'unit'

/**
 * Returns the target of the statement that `upstart finish` signs. That statement is an `approve`, which every release stores
 * and relays. The target differs from the entry's own hash, so that the statement does not also satisfy a `manual()` condition
 * of the upgrade.
 */
export function finishTarget(entryHash: string): string {
  return sha256(`finish ${entryHash}`)
}
