/**
 * The majorities of a group. Without a majority of its roster (SPEC P13), a group grants no permit and no later roster can take
 * effect, so the only way out is the return of a member.
 */
import { quorum } from '../../../../src/overlay/rollout/permits/permits.ts'
import { option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import type { ReplicatedClass, VoterState } from '../../../../src/statements/roster-steps.ts'
import { isGone, isSwitching, namesIn } from '../report/peer-status.ts'
import type { LostMajority, PeerStatus, Status } from '../report/status.ts'

/** @param absent the members that do not count */
export function findLostMajority(
  roster: number,
  members: readonly string[],
  absent: readonly string[]
): LostMajority | undefined {
  const remaining = members.length - absent.length
  const needed = quorum(members.length, 1)
  return absent.length > 0 && remaining < needed ? { roster, remaining, needed, absent: [...absent] } : undefined
}

type Groups = Pick<Status, 'peers' | 'rosters'>

/** The members of a group keep connections to each other, so a member notices at once that another member has died. */
function isPresent({ peers }: Groups, group: string, member: PeerStatus | undefined): boolean {
  if (peers.some((one) => one.self && one.group === group)) return member?.connected === true && !member.left
  return member === undefined || !(member.missed || isGone(member))
}

/**
 * Returns the majority that a group would lack after a change. Every command and every remedy that removes a member asks this
 * function. Members that are excluded or cannot be reached do not count.
 * @param change `failed` members do not count, even if their connections have not broken yet. A `leaving` member still helps the
 * next roster to take effect.
 */
export function predictLostMajority(
  status: Groups,
  group: string,
  change: { failed?: readonly string[]; leaving?: string }
): LostMajority | undefined {
  const roster = status.rosters.find((one) => one.group === group)
  if (roster === undefined || roster.disputed || roster.members.length === 1) return undefined
  const { number, members, excluded, lostMajority } = roster
  if (lostMajority !== undefined && lostMajority.roster < number) return lostMajority
  const lost = [...excluded, ...(change.failed ?? [])]
  const findRecord = (member: string) => status.peers.find(({ peer }) => peer === member)
  const absent = members.filter((member) => lost.includes(member) || !isPresent(status, group, findRecord(member)))
  const now = findLostMajority(number, members, absent)
  if (now !== undefined || change.leaving === undefined) return now
  const stays = (member: string): boolean => member !== change.leaving
  return findLostMajority(number + 1, members.filter(stays), absent.filter(stays))
}

/** Returns what each peer can do for a replicated class of a group. */
export function readVoters(status: Groups, group: string, object: string): ReplicatedClass {
  const newest = status.rosters.find((one) => one.group === group)?.number
  const stateOf = (id: string): VoterState => {
    const peer = status.peers.find((one) => one.peer === id)
    if (peer?.group !== group || !isPresent(status, group, peer)) return 'down'
    const record = peer.objects[object]
    if (record === undefined || record.version === 0) return 'uninstalled'
    if (!record.serving) return isSwitching(record) ? 'recovering' : 'down'
    const report = peer.voting?.[object]
    return report?.state === 'voting' && report.caughtUp === newest ? 'caught-up' : (report?.state ?? 'unreported')
  }
  return { name: object, stateOf }
}

export const describeLostMajority = (
  group: string,
  { roster, remaining, needed }: Omit<LostMajority, 'absent'>
): string =>
  `group ${group} can neither grant permits nor change its roster, because it needs ${needed} members of roster ${roster}, but has only ${remaining}`

export function remedyForLostMajority(status: Pick<Status, 'peers'>, group: string, lost: LostMajority): Remedy {
  const { remaining, needed, absent } = lost
  const missing = needed - remaining
  const which = `${missing < absent.length ? `${missing} of ` : ''}${namesIn(status, absent)}`
  return [
    option(
      'repair',
      null,
      step(
        `bring back ${which}, if need be from a backup, or with the old peer.key in an empty data directory, which loses that peer's data`
      ),
      step('sign the next roster', upstart`roster --group ${group}`)
    )
  ]
}
