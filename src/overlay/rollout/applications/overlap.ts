/**
 * Starts the next version of an application while the old one serves (SPEC Y38). This happens in the phase `warming`, which a peer
 * resumes without counting the crash. Two versions may exhaust the memory of the host, though, so this step counts as interrupted
 * until it has completed (L20).
 */
import { MOST_INTERRUPTIONS, type ObjectState } from '../../protocol/lifecycle.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'

interface Versions {
  attempt: number
  version: number
  past: readonly number[]
  future: number[]
}

/** Returns why the version fails instead, or undefined if the step has begun. */
export function beginOverlap(owner: FutureSosOwner, versions: Versions): string | undefined {
  const { state } = owner
  if (state.interruptions >= MOST_INTERRUPTIONS)
    return `this node's daemon was stopped ${MOST_INTERRUPTIONS} times while the version started next to the old one`
  owner.persistState({ ...state, interruptions: state.interruptions + 1 })
  owner.run({ command: 'overlap', object: state.object, ...versions })
  return undefined
}

/** The next transition makes the result durable. */
export const afterOverlap = (state: ObjectState): ObjectState => ({ ...state, interruptions: state.interruptions - 1 })
