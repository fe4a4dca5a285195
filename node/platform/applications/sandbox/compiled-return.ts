/**
 * The stub for a rollback that `undo` has built. It is not a part of `compiled-entry.ts`, because every release would then have to
 * read and parse the modules that it imports.
 */
import { IN_PLACE, inPlace, type MakeInPlace } from '../../../../src/versions/in-place-transform.ts'
import { historyOf, readMigration } from './application-record.ts'
import { rollbackTo } from './compiled-entry.ts'
import { hasOlderData, type ReturnTarget } from './due-migration.ts'

const makerOf = (transform: object): MakeInPlace => (transform as { [IN_PLACE]: MakeInPlace })[IN_PLACE]

/**
 * Creates the transform function of a rollback that `undo` has built (SPEC U42). It only chooses between two transform functions of
 * the peer.
 * @param Former the class of the target
 */
export function returnTo(Former: { upgrade: object }, newer: Parameters<typeof rollbackTo>[1], target: ReturnTarget) {
  const restore = rollbackTo(Former, newer, undefined, target.version)
  return inPlace((context) => {
    const isOlder = hasOlderData(historyOf(readMigration(context.original)), context.from, target)
    return makerOf(isOlder ? Former.upgrade : restore)(context)
  })
}
