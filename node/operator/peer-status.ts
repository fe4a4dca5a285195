/** What follows from the status of one peer: how texts name it (SPEC C40), and whether it is gone or down. */

import { shortPeer } from '../../src/format.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import { lastingReason } from './earlier-releases.ts'
import type { PeerStatus, Status } from './status.ts'
import type { HaltStatus } from './traffic-status.ts'

/** Whether a peer is not expected to return: it left, or was excluded or ordered to leave and is not connected. */
export const isGone = ({
  left,
  excluded,
  gone,
  connected
}: Pick<PeerStatus, 'left' | 'excluded' | 'gone' | 'connected'>): boolean =>
  // Earlier releases do not tell it.
  gone ?? (left || (excluded && !connected))

/** Whether a server runs, and is not ready yet within the time that its author allows. */
export const isCatchingUp = ({ why }: Pick<ObjectRecord, 'why'>): boolean => why?.kind === 'ready'

/** Whether an object does not serve although no upgrade has stopped it. A reason of its schedule does not say why. */
export const isDown = (record: Pick<ObjectRecord, 'version' | 'phase' | 'serving' | 'why'>): boolean => {
  const { version, phase, serving, why } = record
  const isInPlace = phase === 'idle' || (phase === 'waiting' && (why === undefined || why.kind === 'downgrade'))
  return isInPlace && version > 0 && !serving && !isCatchingUp(record)
}

/** Whether failed or slow calls halt a roll-out. The other causes of a halt show in the records of the peers that have them. */
export const isAboutCalls = ({ cause }: HaltStatus): boolean => cause !== 'rolled-back' && cause !== 'unhealthy'

/** The command that ends the wait for a peer that will not return: only members of a roster can be excluded from it. */
export function exclusionOf(peer: string, rosters: Status['rosters']): string {
  const group = rosters.find(({ members }) => members.includes(peer))?.group
  // A whole id would be broken at the edge of a terminal, and then is no command.
  const end = peer.slice(-8)
  return group === undefined ? `upstart leave ${end}` : `upstart exclude ${end} --group ${group}`
}

export const ROOM_FIX = 'free some: an upgrade needs space for a second copy of the state and for its bundle'
export const CLOCK_FIX = 'synchronize the clock of its host (chrony, systemd-timesyncd)'

/** Adds to each moment that a reason names how long it is until then. Earlier releases say that themselves. */
const withTimeLeft = (reason: string, now: number): string =>
  reason.replace(/\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ(?!, in )/g, (moment) => {
    const leftMs = Date.parse(moment) - now
    return leftMs > 0 ? `${moment} (in ${formatDuration(leftMs)})` : moment
  })

/** Reasons as operators read them beside the name of the object, which failures begin with. */
export function readableObjects(
  objects: Readonly<Record<string, ObjectRecord>>,
  now = Date.now()
): Record<string, ObjectRecord> {
  return Object.fromEntries(
    Object.entries(objects).map(([object, record]) => {
      const { reason, failed } = record
      const prefix = `${object}: `
      const plain = (text: string): string => (text.startsWith(prefix) ? text.slice(prefix.length) : text)
      return [
        object,
        {
          ...record,
          reason: withTimeLeft(lastingReason(reason.replace(`: ${prefix}`, ': ')), now),
          failed: failed.map((one) => ({ ...one, reason: plain(one.reason) }))
        }
      ]
    })
  )
}

type Named = Pick<PeerStatus, 'peer' | 'name'>

/** 'web-1 …rQQozyQt', or the end of the id alone: several peers may have one name. */
export const nameOf = ({ peer, name }: Named): string => `${name == null ? '' : `${name} `}${shortPeer(peer)}`

const MAX_NAMED = 3

/** The names of the first few of these peers, and the number of the others. */
export function namesIn({ peers }: Pick<Status, 'peers'>, ids: readonly string[]): string {
  const names = ids.slice(0, MAX_NAMED).map((id) => nameOf(peers.find(({ peer }) => peer === id) ?? { peer: id }))
  const more = ids.length - names.length
  return more > 0 ? `${names.join(', ')} and ${more} more` : names.join(', ')
}

/** The ends of ids that texts of the core have. */
const SHORT = /…([1-9A-HJ-NP-Za-km-z]{6,8})(?![1-9A-HJ-NP-Za-km-z])/g
const SHORTEST = 6

/** A function that writes the names of these peers before the ends of their ids in a text. */
export function namer(peers: Iterable<Named>): (text: string) => string {
  const known = new Map<string, Named[]>()
  for (const one of peers) {
    const end = one.peer.slice(-SHORTEST)
    known.set(end, [...(known.get(end) ?? []), one])
  }
  return (text) =>
    text.replace(SHORT, (short, end: string, at: number) => {
      const [one, another] = (known.get(end.slice(-SHORTEST)) ?? []).filter(({ peer }) => peer.endsWith(end))
      const isNamed = one?.name == null || another !== undefined || text.slice(0, at).endsWith(`${one.name} `)
      return isNamed ? short : `${one!.name} ${short}`
    })
}
