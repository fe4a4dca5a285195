/** Concerns about upgrades that continue only when an operator acts (SPEC C42): approvals, holds, pauses, aborts and hooks. */

import { splitReason } from '../../src/errors.ts'
import { formatCount } from '../../src/format.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { endOfPause } from '../../src/statements/describe.ts'
import { waitKindOf } from './earlier-releases.ts'
import type { Found, Known } from './found-concern.ts'
import { isGone, nameIn, namesIn } from './peer-status.ts'
import { fixForServer, REPLACE_IT } from './remedies.ts'
import { endOf } from './upgrade-end.ts'

/** An object on a known peer, together with what it is waiting for. */
interface Wait extends ObjectRecord {
  peer: string
  group: string | null
  object: string
  kind: string | undefined
}

/** As long as some member can grant a permit, a permit request will list the members that it is waiting for within this time. */
const ASKING_MS = 60_000

export const findDecisions = (status: Known): Found[] => [...findPendingDecisions(status), ...findServerWaits(status)]

const waitsIn = ({ peers }: Known): Wait[] =>
  peers
    .filter((peer) => !isGone(peer))
    .flatMap(({ peer, group, objects }) =>
      Object.entries(objects).map(([object, record]) => ({ ...record, peer, group, object, kind: waitKindOf(record) }))
    )

const countPeers = (waits: readonly Wait[]): string => formatCount(new Set(waits.map(({ peer }) => peer)).size, 'peer')

/** Returns true if only an operator can end the object's wait, meaning that neither the passage of time nor another peer will end it. */
function isHeld({ peer, group, kind, why, since }: Wait, { rosters, at }: Known): boolean {
  if (kind === 'label' || kind === 'unknown' || kind === 'allow') return true
  if (kind !== 'permit' || why!.peers.length > 0) return false
  const roster = rosters.find((one) => one.group === group)
  if (roster === undefined || roster.disputed === true) return true
  if (!roster.members.includes(peer) || roster.excluded?.includes(peer) === true) return true
  // The request has waited too long, for example because so many members are excluded that the rest cannot grant a permit.
  return since !== undefined && Date.parse(at) - since * 1000 >= ASKING_MS
}

/**
 * Builds the fix locally rather than from the reported reason. The reason comes from another peer and cannot be trusted, and
 * operators run whatever commands a fix suggests.
 */
function fixForHold({ kind, group }: Wait, { rosters }: Known): string {
  if (kind === 'label') return 'add the label to the peers that should upgrade first (upstart-peer --label)'
  if (kind === 'unknown') return 'install a newer release of upstart-peer there'
  if (kind === 'allow')
    return 'to grant the permission there, add it to "allow" in the configuration file (the peer reloads the file automatically), or restart the peer with --allow'
  if (group === null) return 'start it with --group'
  const roster = rosters.find((one) => one.group === group)
  if (roster?.disputed === true)
    return `two rosters have the same number, so sign the next roster to resolve the conflict: upstart roster --group ${group}`
  const sign = `sign a roster that lists the members of the group: upstart roster --group ${group}`
  return roster === undefined ? `if its --group is wrong, start it with the correct group; otherwise ${sign}` : sign
}

/** Reports the aborts, pending approvals, holds, adoptions and pauses that are waiting for an operator. */
function findPendingDecisions(status: Known): Found[] {
  const { log, pauses } = status
  const found: Found[] = []
  const newest = log.at(-1)
  const end = newest === undefined ? undefined : endOf(status, newest)
  if (end?.by === 'abort') {
    const { version } = end
    const also = version === newest?.version ? '' : ', along with every later version that does not replace it'
    const text = `version ${version} is aborted${also}`
    const back = version === newest?.version && newest.rollback === true ? 'roll back: upstart undo; or ' : ''
    found.push({ kind: 'aborted', grade: 'asks', text, fix: `to continue, ${back}${REPLACE_IT}`, version })
  }
  const waits = waitsIn(status)
  for (const [version, some] of Map.groupBy(
    waits.filter(({ kind }) => kind === 'manual'),
    ({ target }) => target
  )) {
    const text = `version ${version} is waiting for approval on ${countPeers(some)}`
    found.push({
      kind: 'approval',
      grade: 'asks',
      text,
      fix: `upstart approve ${version}`,
      peers: some.map(({ peer }) => peer),
      version
    })
  }
  for (const [reason, some] of Map.groupBy(
    waits.filter((one) => isHeld(one, status)),
    (one) => one.reason
  )) {
    const { target: version, kind } = some[0]!
    const ids = [...new Set(some.map(({ peer }) => peer))]
    // If a host withholds a permission, the schedule is not the problem.
    const isOfHosts = kind === 'allow'
    const otherwise = isOfHosts ? [] : [`if its schedule is wrong: upstart abort ${version}`, REPLACE_IT]
    found.push({
      kind: 'held',
      grade: 'asks',
      text: `version ${version} is held at ${isOfHosts ? namesIn(status, ids) : countPeers(some)}`,
      cause: splitReason(reason).problem,
      fix: [fixForHold(some[0]!, status), ...otherwise].join('; '),
      peers: ids,
      version
    })
  }
  for (const { peer, object, reason } of waits.filter(({ kind }) => kind === 'adoption'))
    found.push({
      kind: 'adoption',
      grade: 'asks',
      text: `${nameIn(status, peer)}: ${reason}`,
      fix: `on its host: upstart adopt ${object}`,
      peers: [peer],
      object
    })
  for (const pause of pauses.filter((one) => one.holds > 0)) {
    const { note, holds } = pause
    const text = `a pause holds ${formatCount(holds, 'peer')}`
    found.push({
      kind: 'pause',
      grade: 'asks',
      text,
      cause: note === '' ? null : note,
      fix: endOfPause(pause)
    })
  }
  return found
}

/** Reports cluster members that need an operator because a hook fails, a rollback is refused, or an upgrade is unfinished. */
function findServerWaits(status: Known): Found[] {
  const waits = waitsIn(status).filter((one) => fixForServer(one) !== undefined)
  return [...Map.groupBy(waits, ({ object, kind }) => `${object} ${kind}`).values()].map((some) => {
    const [record] = some as [Wait]
    const { object } = record
    const peers = some.map(({ peer }) => peer)
    return {
      kind: 'held',
      grade: record.why?.kind === 'unfinished' ? 'asks' : 'poor',
      text: `the upgrade of ${object} is blocked on ${namesIn(status, peers)}`,
      cause: record.reason,
      fix: fixForServer(record)!,
      peers,
      object,
      version: record.target || record.version
    }
  })
}
