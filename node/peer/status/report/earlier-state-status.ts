/** Reads the earlier states of a peer from its annex, and describes them (SPEC L25). */
import { sayBytes } from '../../../../src/format.ts'
import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'
import { formatTime } from '../../../../src/schedule/duration.ts'
import type { EarlierStateStatus, PeerStatus } from './status.ts'

type StateFields = Pick<
  PeerStatus,
  'previousStates' | 'givenUpStates' | 'seenStates' | 'evictedStates' | 'deletedStates'
>

/** An object that `earlierStates` lacks may be in the older reports, which a peer of 0.12.0 sends and a full annex prefers. */
export function readEarlierStates(annex: AnnexFields): StateFields {
  const { earlierStates = {}, deletedStates = [] } = annex
  const isUnlisted = ({ object }: EarlierStateStatus): boolean => !Object.hasOwn(earlierStates, object)
  const fields: Required<StateFields> = {
    previousStates: annex.previousStates?.filter(isUnlisted) ?? [],
    givenUpStates: annex.givenUpStates?.filter(isUnlisted) ?? [],
    seenStates: [],
    evictedStates: [...(annex.evictedStates ?? [])],
    deletedStates: deletedStates.map(([object, version, cause, at]) => ({ object, version, cause, at }))
  }
  for (const [object, states] of Object.entries(earlierStates))
    for (const [version, kib, end] of states) {
      const state = { object, version, ...(kib !== null && { bytes: 1024 * kib }) }
      if (typeof end === 'number') fields.previousStates.push({ ...state, until: end })
      else fields[end === 'seen' ? 'seenStates' : 'givenUpStates'].push(state)
    }
  return Object.fromEntries(Object.entries(fields).filter(([, list]) => list.length > 0))
}

/** Describes each earlier state of a service on a host, such as "version 3 (12 MiB), until …". */
export function describeStatesOf(peer: StateFields, object: string): string[] {
  const states = [
    ...(peer.previousStates ?? []).map((one) => ({ ...one, end: `until ${formatTime(1000 * one.until)}` })),
    ...(peer.givenUpStates ?? []).map((one) => ({ ...one, end: 'given up by a restore, until it is discarded' })),
    ...(peer.seenStates ?? []).map((one) => ({ ...one, end: 'possibly seen by clients, until it is discarded' }))
  ]
  return states
    .filter((one) => one.object === object)
    .sort((a, b) => a.version - b.version)
    .map(({ version, bytes, end }) => `version ${version}${bytes === undefined ? '' : ` (${sayBytes(bytes)})`}, ${end}`)
}
