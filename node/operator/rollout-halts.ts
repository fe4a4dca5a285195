/**
 * Corrects the reasons of peers that wait for a halted roll-out. A peer consults its guards only after its conditions
 * are met. Until then, its record names the times at which it would upgrade, although the halt will stop it.
 */
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { expectedEnd, withoutDeadline } from '../../src/schedule/earlier-releases.ts'
import { findKills, isStayingReady } from './peer-status.ts'
import type { Status } from './status.ts'

type Known = Pick<Status, 'halts' | 'peers' | 'log'>

/** Returns whether a guard or a killed server keeps the peers from starting their upgrade to a version. */
export function isHalted(status: Known, object: string, version: number): boolean {
  if (status.halts?.some((one) => one.object === object && one.version === version) === true) return true
  // A kill does not stop a version that replaces another version.
  if (status.log.find((one) => one.version === version)?.replaces.length !== 0) return false
  return findKills(status).some((one) => one.object === object && one.version <= version)
}

export function withHaltedReasons(status: Status): Status {
  const halted = new Set(
    status.log.flatMap(({ version, classes }) =>
      classes
        .filter(({ object }) => isAwaited(status, object, version) && isHalted(status, object, version))
        .map(({ object }) => `${object} ${version}`)
    )
  )
  if (halted.size === 0) return status
  const corrected = <One extends ObjectRecord>(objects: Record<string, One>): Record<string, One> =>
    Object.fromEntries(
      Object.entries(objects).map(([object, one]) => {
        const isHeld = one.phase === 'waiting' && halted.has(`${object} ${one.target}`) && !isStayingReady(one)
        return [object, isHeld ? { ...one, reason: withoutPromises(one) } : one]
      })
    )
  return {
    ...status,
    objects: corrected(status.objects),
    peers: status.peers.map((one) => ({ ...one, objects: corrected(one.objects) }))
  }
}

const isAwaited = ({ peers }: Known, object: string, version: number): boolean =>
  peers.some(({ objects }) => objects[object]?.target === version)

/** The kinds of waits whose reason may name the time at which the upgrade starts. */
const TIMED: ReadonlySet<string> = new Set([
  ...['canary', 'waves', 'domains', 'any'],
  ...['after', 'at', 'gradual', 'random', 'window', 'quiet']
])

function withoutPromises({ reason, why, target }: ObjectRecord): string {
  const isPromise = TIMED.has(why?.kind ?? '') && expectedEnd(reason) !== undefined
  return isPromise ? `waits while the roll-out of version ${target} is halted` : withoutDeadline(reason)
}
