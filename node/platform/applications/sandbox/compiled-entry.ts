/**
 * The entry point of the modules that `pack` generates for an application (SPEC Y34). It hands each call to the peer, so that an
 * update of the peer also fixes the versions that are already installed. Peers of release 0.5.0 offer no such code, and run the copy
 * that is compiled into the bundle.
 */
import { START_EARLY } from '../../../../src/http-method.ts'
import { IN_PLACE, type MakeInPlace } from '../../../../src/versions/in-place-transform.ts'
import * as compiled from './application.ts'
import { historyOf, readMigration } from './application-record.ts'
import { hasOlderData, type ReturnTarget } from './due-migration.ts'
import { type ApplicationRuntime, PEER_RUNTIME } from './runtime-offer.ts'

const offered = (globalThis as { [PEER_RUNTIME]?: ApplicationRuntime })[PEER_RUNTIME]

export const rollbackTo: ApplicationRuntime['rollbackTo'] = (offered ?? compiled).rollbackTo

const makerOf = (transform: object): MakeInPlace => (transform as { [IN_PLACE]: MakeInPlace })[IN_PLACE]

/**
 * Creates the transform function of a rollback that `undo` has built (SPEC U42). It only chooses between two transform functions that
 * the peers of all releases have.
 * @param Former the class of the target
 */
export function returnTo(Former: { upgrade: object }, newer: Parameters<typeof rollbackTo>[1], target: ReturnTarget) {
  const restore = rollbackTo(Former, newer, undefined, target.version)
  return compiled.inPlace((context) => {
    const isOlder = hasOlderData(historyOf(readMigration(context.original)), context.from, target)
    return makerOf(isOlder ? Former.upgrade : restore)(context)
  })
}

/** @param requires the features in the version's description, all of which the compiled copy lacks */
export function applicationOf(
  ...[program, bundle, packed, requires = []]: [...Parameters<ApplicationRuntime['applicationOf']>, requires?: string[]]
): ReturnType<ApplicationRuntime['applicationOf']> {
  const Class = (offered ?? compiled).applicationOf(program, bundle, packed)
  if (offered !== undefined || requires.length === 0) return Class
  const refuse = (): never => {
    throw new Error(`this version needs ${requires.join(', ')}, which this upstart-peer lacks; update this peer`)
  }
  // A peer calls this method while the old version is still serving, so the failure causes no downtime.
  return Object.assign(Class, { [START_EARLY]: refuse })
}
