/**
 * A group whose exclusions leave no majority of a roster (SPEC P13). It grants no permit, and no later roster can take effect,
 * so the only way out is the return of an excluded member.
 */
import { quorum } from '../../src/overlay/rollout/permits.ts'
import { option, type Remedy, step, upstart } from '../../src/remedy.ts'
import { namesIn } from './peer-status.ts'
import type { LostMajority, Status } from './status.ts'

/** @param absent the excluded members that have not come back */
export function findLostMajority(
  roster: number,
  members: readonly string[],
  absent: readonly string[]
): LostMajority | undefined {
  const [remaining, needed] = [members.length - absent.length, quorum(members.length, 1)]
  return absent.length > 0 && remaining < needed ? { roster, remaining, needed, absent: [...absent] } : undefined
}

/** Returns what the group will lack once a member of its newest roster is excluded. A peer that is connected can still adopt a roster. */
export function predictLostMajority(
  { peers, rosters }: Pick<Status, 'peers' | 'rosters'>,
  group: string,
  peer: string
): LostMajority | undefined {
  const roster = rosters.find((one) => one.group === group)
  if (roster === undefined || roster.disputed === true) return undefined
  const { number, members, excluded = [], lostMajority } = roster
  if (lostMajority !== undefined && lostMajority.roster < number) return lostMajority
  const isConnected = (member: string): boolean => peers.some((one) => one.peer === member && one.connected)
  const absent = members.filter((member) => (member === peer || excluded.includes(member)) && !isConnected(member))
  return findLostMajority(number, members, absent)
}

export const describeLostMajority = (
  group: string,
  { roster, remaining, needed }: Omit<LostMajority, 'absent'>
): string =>
  `group ${group} can neither grant permits nor change its roster, because it needs ${needed} members of roster ${roster}, and exclusions leave ${remaining}`

export function remedyForLostMajority(status: Pick<Status, 'peers'>, group: string, lost: LostMajority): Remedy {
  const { remaining, needed, absent } = lost
  const missing = needed - remaining
  const which = `${missing < absent.length ? `${missing} of ` : ''}${namesIn(status, absent)}`
  return [
    option(
      'repair',
      null,
      step(`bring back ${which}, from a backup or with the old peer.key in an empty data directory`),
      step('sign the next roster', upstart`roster --group ${group}`)
    )
  ]
}
