/** What a peer tells an operator who considers a return to its kept data (SPEC L31). It has names and counts, but no users' data. */

import { z } from 'zod'
import { KEPT_COPY, peerIdSchema, versionSchema } from '../../../../src/names.ts'
import { formatOption, option, type RemedyOption, step, upstart } from '../../../../src/remedy.ts'
import { listChangesAfter, NO_MIGRATIONS } from '../../../../src/upgrade/application/migration-history.ts'
import { offerDiscard } from '../remedies/peer-remedies.ts'
import { describeStatesOf } from '../report/earlier-state-status.ts'
import { isGone, nameOf } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'

export const MAX_CHANGES = 200
export const MAX_CHANGE_NAME = 100

const countSchema = z.int().min(0).nullable()

export const keptDataSchema = z.object({
  peer: peerIdSchema,
  /** The name by which a directive refers to the copy. */
  copy: z.string().max(64).regex(KEPT_COPY),
  /** The version that wrote the copy. */
  version: versionSchema,
  /** When that version stopped. The copy lacks all later writes. */
  since: z.iso.datetime(),
  /** The tables and the files that differ from the copy, or null if the data could not be compared. */
  changes: z
    .array(
      z.object({
        name: z.string().max(MAX_CHANGE_NAME),
        unit: z.enum(['row', 'file']),
        /** How many are new or changed. It is null if they could not be compared. */
        written: countSchema,
        /** How many the copy has that are now deleted or changed. */
        returning: countSchema
      })
    )
    .max(MAX_CHANGES)
    .nullable(),
  /** The number of further entries for which `changes` has no room. */
  unlisted: z.int().min(0)
})

export type KeptData = z.infer<typeof keptDataSchema>

/** Whether a host keeps the data to which it would return with a version. One that has skipped that version has an older copy. */
export function keepsDataOf(
  { previousStates = [], givenUpStates = [], migrations }: PeerStatus,
  object: string,
  restored: number
): boolean {
  const skipping = listChangesAfter(migrations?.[object] ?? NO_MIGRATIONS, restored).filter(([from]) => from < restored)
  const fitting = [restored, ...skipping.map(([from]) => from)]
  if (givenUpStates.some((one) => one.object === object && one.version === restored)) return true
  return previousStates.some((one) => one.object === object && fitting.includes(one.version))
}

/** The way forward for a host that waits at a return to kept data, and has no copy. */
export const passWithCurrentData = (rollback: number): RemedyOption =>
  option(
    'proceed',
    'to keep the current data there',
    step('unless the old code works on that data, deploy a release that does'),
    step('let the waiting hosts go on', upstart`approve ${rollback}`)
  )

const DISCARDS = { previousStates: 'earlier', givenUpStates: 'given up', seenStates: 'seen' } as const

/** Lists the earlier states of each service on each host, and says how to delete them. */
export function describeEarlierStates({ peers }: Pick<Status, 'peers'>): string[] {
  const fields = Object.keys(DISCARDS) as (keyof typeof DISCARDS)[]
  const present = peers.filter((peer) => !isGone(peer))
  const objects = present.flatMap((peer) => fields.flatMap((field) => peer[field] ?? [])).map(({ object }) => object)
  return [...new Set(objects)].flatMap((object) => [
    ...present.flatMap((peer) =>
      describeStatesOf(peer, object).map((state) => `${nameOf(peer)} keeps the state of ${object} at ${state}`)
    ),
    ...fields.flatMap((field) => {
      const ids = present.filter((peer) => peer[field]?.some((one) => one.object === object)).map(({ peer }) => peer)
      return ids.length === 0 ? [] : [formatOption(offerDiscard({ peers }, ids, object, DISCARDS[field]))]
    })
  ])
}

/**
 * Says which states would still be kept if they had not made way, with one line for each host and service (SPEC L25). It includes
 * earlier ones, because a state may go just after the `deploy` that has caused that.
 */
export function describeEvictions({ peers }: Pick<Status, 'peers'>): string[] {
  return peers
    .filter((peer) => !isGone(peer))
    .flatMap((peer) =>
      [...Map.groupBy(peer.evictedStates ?? [], ({ object }) => object)].map(([object, states]) => {
        const noun = states.length === 1 ? 'version' : 'versions'
        const numbers = states.map(({ version }) => version).join(', ')
        return `${nameOf(peer)} can no longer return to the data of ${noun} ${numbers} of ${object}, because it needed the disk space`
      })
    )
}
