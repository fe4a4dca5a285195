/** The kinds of problems of a group: excluded and former members, and majorities that are missing. */

import { advise, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { majorityOf, STATELESS, select, VOTES } from '../../../../src/statements/roster-steps.ts'
import { describeLostMajority, findLostMajority, readVoters, remedyForLostMajority } from '../health/lost-majority.ts'
import { seeOutput, signRoster } from '../remedies/peer-remedies.ts'
import { isYetToBeHeard } from '../report/absent-hosts.ts'
import { isDown, isGone, isPlacedElsewhere, nameIn, namesIn } from '../report/peer-status.ts'
import type { PeerStatus } from '../report/status.ts'
import { derivedKind, type Known } from './kind-definition.ts'

/** Whether a member will not vote without an operator. A member that is starting or upgrading does not count. */
function isLost(member: PeerStatus | undefined, object: string, hasBegun: boolean): boolean {
  if (member === undefined || member.missed || (isGone(member) && !member.connected)) return true
  const record = member.objects[object]
  if (record === undefined || record.version === 0)
    return hasBegun || (record !== undefined && isPlacedElsewhere(record))
  return isDown(record) || (hasBegun && member.voting?.[object]?.isStuck === true)
}

function remedyForVoters(status: Known, group: string, object: string): Remedy {
  const members = status.rosters.find((one) => one.group === group)?.members ?? []
  const voters = readVoters(status, group, object)
  const down = select(voters, members, ['down'])
  const voting = select(voters, members, VOTES)
  const kept = voting.length > 0 ? voting : select(voters, members, ['recovering'])
  const keep = kept.map((peer) => peer.slice(-8)).join(',')
  const regrow = step('add the other members, one after the other', upstart`roster --group ${group}`)
  const canShrink = kept.length > 0 && kept.length < members.length
  if (canShrink && kept.length + select(voters, members, STATELESS).length === members.length)
    return [
      option(
        'repair',
        null,
        step('sign a roster of the members that have state', upstart`roster --group ${group} --members ${keep}`),
        regrow
      )
    ]
  const giveUp = step(
    'continue without them, which loses the writes that only they have',
    upstart`roster --group ${group} --members ${keep} --force`
  )
  return [
    ...(down.length > 0
      ? advise('repair', `bring back ${namesIn(status, down)}`)
      : [seeOutput(status, object, members[0])]),
    ...(canShrink ? [option('force', 'if the others cannot be repaired', giveUp)] : [])
  ]
}

/** Whether a running peer keeps its permit for a planned stop that needs an operator (P9). */
function isStuckWithPermit({ connected, holdsPermit, conditions = {} }: PeerStatus): boolean {
  if (!connected || holdsPermit !== true) return false
  return Object.values(conditions).includes('stalled')
}

export const GROUP_KINDS = {
  'no-voters': derivedKind<{ group: string; remaining: number; needed: number }>({
    title: 'the replicated class has no voting majority',
    concern: 'peer',
    find: ({ status }) =>
      status.rosters.flatMap(({ group, members }) => {
        const known = members.map((member) => status.peers.find(({ peer }) => peer === member))
        // A peer is certain to keep the records of only its own group.
        const isOwn = status.peers.some((one) => one.self && one.group === group)
        if (!isOwn && known.includes(undefined)) return []
        if (known.some((one) => one !== undefined && isYetToBeHeard(status, one))) return []
        return [...new Set(known.flatMap((one) => Object.keys(one?.voting ?? {})))].flatMap((object) => {
          const hasBegun = select(readVoters(status, group, object), members, STATELESS).length < members.length
          const peers = members.filter((_, at) => isLost(known[at], object, hasBegun))
          const facts = { group, remaining: members.length - peers.length, needed: majorityOf(members) }
          if (facts.remaining >= facts.needed) return []
          return [{ subject: { object, name: group }, severity: 'bad', facts, peers }]
        })
      }),
    text: ({ subject, facts }, { status, peers }) =>
      `${subject.object} serves no calls in group ${facts.group}, because it needs ${facts.needed} voting members, and ${namesIn(status, peers)} cannot vote`,
    remedy: ({ subject, facts }, { status }) => remedyForVoters(status, facts.group, subject.object!),
    affectsClients: () => true,
    example: {
      subject: { object: 'IntSet', name: 'g' },
      severity: 'bad',
      facts: { group: 'g', remaining: 1, needed: 2 },
      peers: ['PEER']
    }
  }),

  'no-majority': derivedKind<{ group: string; roster: number; remaining: number; needed: number; isLost: boolean }>({
    title: 'the group has lost its majority',
    concern: 'held',
    find: ({ status }) =>
      status.rosters.flatMap(({ group, number, members, excluded, disputed, lostMajority }) => {
        // An excluded member that has come back lets the next roster take effect, but it grants no permit before that.
        const short = lostMajority ?? (disputed ? undefined : findLostMajority(number, members, excluded))
        if (short === undefined) return []
        const { roster, remaining, needed } = short
        const facts = { group, roster, remaining, needed, isLost: lostMajority !== undefined }
        const present = status.peers.filter((one) => one.group === group && !isGone(one))
        return present.map(({ peer }) => ({ subject: { peer }, severity: 'poor', facts }))
      }),
    groupBy: ({ facts }) => facts.group,
    text: ({ facts }) =>
      facts.isLost
        ? describeLostMajority(facts.group, facts)
        : `group ${facts.group} cannot grant permits, because too many members of roster ${facts.roster} are excluded`,
    remedy: ({ facts: { group } }, { status }) => {
      const lost = status.rosters.find((one) => one.group === group)?.lostMajority
      return lost === undefined ? [signRoster(group, null)] : remedyForLostMajority(status, group, lost)
    },
    example: {
      subject: { peer: 'PEER' },
      severity: 'poor',
      facts: { group: 'db', roster: 1, remaining: 1, needed: 2, isLost: true }
    }
  }),

  // A former member gets no new permit for a repair, so the remedies for its server may have no effect.
  'former-member': derivedKind<{ group: string; roster: number }>({
    title: 'a former member still holds a permit',
    concern: 'held',
    find: ({ status }) =>
      status.rosters.flatMap(({ group, number, members, disputed }) => {
        if (disputed) return []
        return status.peers
          .filter((one) => one.group === group && !members.includes(one.peer))
          .filter(isStuckWithPermit)
          .map(({ peer }) => ({ subject: { peer }, severity: 'poor', facts: { group, roster: number } }))
      }),
    text: ({ subject, facts }, { status }) =>
      `${nameIn(status, subject.peer!)} is no longer a member of group ${facts.group}, but keeps its permit until its server recovers`,
    remedy: ({ subject, facts: { group, roster } }) => {
      const exclude = upstart`exclude ${subject.peer!.slice(-8)} --group ${group} --roster ${roster}`
      return [option('force', 'if the cluster no longer needs that server', step('release the permit', exclude))]
    },
    example: { subject: { peer: 'PEER' }, severity: 'poor', facts: { group: 'db', roster: 2 } }
  }),

  excluded: derivedKind<{ group: string }>({
    title: 'the peer is running, but is excluded from its group',
    concern: 'held',
    find: ({ status }) =>
      status.rosters.flatMap(({ group, excluded }) =>
        status.peers
          .filter((one) => excluded.includes(one.peer) && one.connected && !one.left && !one.leaving)
          .map(({ peer }) => ({ subject: { peer }, severity: 'poor', facts: { group } }))
      ),
    groupBy: ({ facts }) => facts.group,
    text: ({ facts }, { status, peers }) =>
      `group ${facts.group} gives no turns to ${namesIn(status, peers)}, which ${peers.length === 1 ? 'is' : 'are'} running but still excluded`,
    remedy: ({ facts }) => [signRoster(facts.group, null, 'sign a roster that readmits the members that are back')],
    example: { subject: { peer: 'PEER' }, severity: 'poor', facts: { group: 'db' } }
  })
}
