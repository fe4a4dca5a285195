/** Describes the earlier states of this peer for its annex (SPEC L25). */
import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'
import {
  MAX_EARLIER_STATES,
  MAX_PREVIOUS_STATES,
  type ReportedDeletion,
  type ReportedEarlierState
} from '../../../../src/overlay/protocol/annex-reports.ts'
import type { MeasuredState } from '../objects/state-retention.ts'

/** Prefers the newest state of each object, so that the many releases of one service do not hide the state of another. */
function select<State extends { object: string }>(states: readonly State[], most: number): State[] | undefined {
  const newest = new Set(new Map(states.map((one) => [one.object, one])).values())
  const chosen = [...states.filter((one) => !newest.has(one)), ...newest].slice(-most)
  return states.length === 0 ? undefined : states.filter((one) => chosen.includes(one))
}

const toTuple = ({ kind, version, bytes, until }: MeasuredState): ReportedEarlierState => [
  version,
  bytes === undefined ? null : Math.ceil(bytes / 1024),
  kind === 'replaced' ? until! : kind
]

export function reportStates(
  states: readonly MeasuredState[],
  deletions: readonly ReportedDeletion[]
): Partial<AnnexFields> {
  const selectOf = (kind: MeasuredState['kind']): MeasuredState[] | undefined =>
    select(
      states.filter((one) => one.kind === kind),
      MAX_PREVIOUS_STATES
    )
  const byObject = [...Map.groupBy(select(states, MAX_EARLIER_STATES) ?? [], ({ object }) => object)]
  const evicted = deletions.flatMap(([object, version, cause]) => (cause === 'space' ? [{ object, version }] : []))
  return {
    earlierStates:
      states.length === 0 ? undefined : Object.fromEntries(byObject.map(([object, own]) => [object, own.map(toTuple)])),
    deletedStates: deletions.length === 0 ? undefined : [...deletions],
    previousStates: selectOf('replaced')?.map(({ object, version, until }) => ({ object, version, until: until! })),
    givenUpStates: selectOf('given up')?.map(({ object, version }) => ({ object, version })),
    evictedStates: select(evicted, MAX_PREVIOUS_STATES)
  }
}
