/** Determines how clients reach each object, so that `upstart doctor` can report a service that no client can reach. */
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { pinnedOf } from '../../config/http-address.ts'
import type { AccessPath } from './status.ts'

/** @param listeners the values of this peer's `--proxy` and `--gateway` */
export function accessPathOf(
  peer: PeerQueries,
  object: string,
  version: number,
  listeners: readonly string[]
): AccessPath {
  const { schema } = peer.log
  const isOfObject = (className: string): boolean => schema.lineageOf(className) === object
  const upgrade = schema.at(object, version)?.upgrade
  if (decodeVersion(upgrade)?.server !== undefined) return 'server'
  if (listeners.some((text) => isOfObject(pinnedOf(text)!.class))) return 'listener'
  if (upgrade?.interface.methods[HTTP_METHOD] === undefined) return 'calls'
  const isCalledByClass = [...schema.lineages].some(
    ([other, versions]) => other !== object && Object.keys(versions.at(-1)!.upgrade.interface.calls).some(isOfObject)
  )
  // Only peers that do not host the object forward requests. A peer that hosts it always uses its own object.
  const isForwardedTo = peer.view
    .all()
    .filter(({ record }) => (record.objects[object]?.version ?? 0) === 0 && !peer.isGone(record))
    .some(({ record }) => peer.annexOf(record.peer).listeners?.some((one) => isOfObject(one.class)) === true)
  return isCalledByClass || isForwardedTo ? 'calls' : 'none'
}
