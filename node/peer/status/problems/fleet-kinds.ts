/** The kinds of problems of the fleet as a whole: unreachable peers, a forked upgrade log, the root and tickets. */

import { formatCount, formatSome, shortPeer } from '../../../../src/format.ts'
import { ROOT_WARNING_MS } from '../../../../src/overlay/gossip/roots.ts'
import { advise, ITS_HOST, option, type Remedy, type RemedyStep, step, upstart } from '../../../../src/remedy.ts'
import { formatDuration } from '../../../../src/schedule/duration.ts'
import { describeDirective } from '../../../../src/statements/describe.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import type { SettingProblem } from '../../config/setting-problems.ts'
import {
  adviseOnAbsence,
  hostOf,
  listAwaited,
  placeOn,
  removePeer,
  replaceHost,
  reviveStep,
  seeExplanation
} from '../remedies/peer-remedies.ts'
import { replaceVersion } from '../remedies/version-remedies.ts'
import { findReturnDeadline, isOffAsAllowed, isYetToBeHeard } from '../report/absent-hosts.ts'
import { isGone, listUnseenMembers, nameIn, namesIn } from '../report/peer-status.ts'
import type { ExpiringTicket } from '../report/status.ts'
import { adviseOnTurns } from '../rollout/rollback-turns.ts'
import { explainExit } from './host-kinds.ts'
import { type Description, derivedKind, type Known } from './kind-definition.ts'
import type { Facts } from './problem.ts'

/** A peer normally connects to other peers within this many milliseconds of starting. */
const JOINING_MS = 60_000
const EXAMPLE_TIME = '2031-01-01T00:00:00.000Z'

const msUntil = (time: string, { at }: Known): number => Date.parse(time) - Date.parse(at)
const otherPeers = ({ peers }: Known) => peers.filter((one) => !one.self && !isGone(one))
const listMissed = (status: Known) =>
  otherPeers(status)
    .filter((one) => one.missed && !isOffAsAllowed(one))
    .filter((one) => !isYetToBeHeard(status, one))
    // Such a peer responds, and is reported as `old-release`.
    .filter(({ unreached }) => unreached?.cause !== 'too-old')

/** Returns why a peer has exited, if it has said so. */
function findExit({ peers }: Known, id: string): ReturnType<typeof explainExit> | undefined {
  const notice = peers.find(({ peer }) => peer === id)?.faults?.find(({ kind }) => kind === 'exited')
  return notice && explainExit(notice.fields ?? {})
}

/** Finds a problem with an address of the queried peer itself. Unlike that of another peer, such an address ends with its port. */
const findAddressProblem = ({ problems }: Known): SettingProblem | undefined =>
  problems.find(({ grade, value }) => grade === 'bad' && /^\/ip[46]\/[^/]+\/tcp\/\d+$/.test(value))

/** Returns the remedy for the queried peer's own ticket, if other peers have a reason to ignore that ticket. */
function adviseOnTicket(status: Known): Remedy | undefined {
  if (status.ticket?.isGood !== false) return undefined
  const remedy = status.problems.find(({ fault }) => fault?.fields?.['isTicket'] === true)?.remedy
  return remedy && placeOn(remedy, hostOf(status, status.peer))
}

/** The queried peer is more likely cut off itself if its ticket is not accepted, its address is lost, or it reaches none of several peers. */
function isCutOff({ status, peers }: Description<Facts>): boolean {
  if (adviseOnTicket(status) !== undefined) return true
  const others = otherPeers(status)
  if (!others.every(({ peer }) => peers.includes(peer))) return false
  return others.length > 1 || findAddressProblem(status) !== undefined
}

function describeIsolation({ status, peers }: Description<Facts>): string {
  const areAll = peers.length > 1 && peers.length >= otherPeers(status).length
  return `the queried peer cannot reach ${areAll ? `any of the ${peers.length} other peers` : namesIn(status, peers)}`
}

const stepsToRejoin = (status: Known): RemedyStep[] => [
  step('start the peers of the other members if they are down'),
  step('restart the peer with --bootstrap and the address of another member', null, hostOf(status, status.peer))
]

/** A peer that has heard from no other peer since its start may merely be the first one that was switched on. */
function adviseOnIsolation(status: Known, peers: readonly string[]): Remedy {
  const own = findAddressProblem(status)
  if (own !== undefined) return [option('repair', null, step(own.fix, null, hostOf(status, status.peer)))]
  const inspect = advise('inspect', 'find the cause', upstart`doctor`)
  if (!otherPeers(status).every(({ remembered }) => remembered === true)) return inspect
  const [start, bootstrap] = stepsToRejoin(status)
  return [
    option('repair', null, start!),
    option('repair', 'if their addresses have changed', bootstrap!),
    ...(adviseOnAbsence(status, peers) ?? inspect)
  ]
}

/** Returns a clause if all these hosts have been offline for longer than their setting allows. */
function remarkOnDeadline({ status, peers }: Description<Facts>): string {
  const overdue = status.peers.filter((one) => (findReturnDeadline(one) ?? Infinity) <= Date.parse(status.at))
  if (!peers.every((id) => overdue.some(({ peer }) => peer === id))) return ''
  return `, and ${peers.length === 1 ? 'has' : 'have'} been offline for longer than may-be-off allows`
}

/** A peer that its group cannot do without has to be restored. Any other peer may also be given up. */
function adviseOnLoss(status: Known, peer: string): Remedy {
  const last = removePeer(status, peer)
  const isWanted = status.peers.every((one) => one.peer !== peer || !isGone(one))
  const mayChoose = isWanted && last.action === 'remove-peer'
  return mayChoose ? [replaceHost(status, peer, 'if its host or disk is lost'), last] : [last]
}

/** Warns about the tickets that expire soon. A peer reports its own expired ticket as a setting. */
const expiringTicket = (as: ExpiringTicket['as'], name: (status: Known, peer: string) => string, remedy: Remedy) =>
  derivedKind<{ expires: string }>({
    title: `the ${as}'s ticket expires soon`,
    concern: 'ticket',
    find: ({ status: { expiring } }) =>
      expiring
        .filter((one) => one.as === as)
        .map(({ peer, expires }) => ({ subject: { peer }, severity: 'poor', facts: { expires } })),
    groupBy: () => as,
    text: ({ facts }, { status, peers }) => {
      const names = formatSome(peers.map((peer) => name(status, peer)))
      const left = formatDuration(msUntil(facts.expires, status))
      return peers.length === 1
        ? `the ticket of ${names} expires in ${left}`
        : `the tickets of ${names} expire soon, the first in ${left}`
    },
    remedy: () => remedy,
    example: { subject: { peer: 'PEER' }, severity: 'poor', facts: { expires: EXAMPLE_TIME } }
  })

/**
 * Returns the members that count as down although nobody misses them. Such a member went down before the others last started, so
 * it has no record, or it went down with the permit after it had been told to leave, or a roster has dropped it while it was down.
 */
function listUnseen({
  peers,
  rosters,
  upMs,
  log
}: Known): Pick<Known['peers'][number], 'peer' | 'objects' | 'unreached'>[] {
  // A peer is certain to keep the records of only its own group.
  const roster = rosters.find(({ group }) => group === peers.find(({ self }) => self)?.group)
  if (roster === undefined || peers.length < 2 || upMs < shortened(JOINING_MS)) return []
  const awaited = peers.filter((one) => one.group === roster.group && !isGone(one)).flatMap(listAwaited)
  // Until its first version, a fleet is still being set up, and its roster may list peers that have yet to start.
  const unrecorded = log.length === 0 ? [] : listUnseenMembers({ peers, rosters: [roster] })
  const former = roster.awaited ?? []
  return [...new Set([...awaited, ...unrecorded, ...former])].flatMap((peer) => {
    const known = peers.find((one) => one.peer === peer)
    const isUnseen =
      known === undefined ? roster.members.includes(peer) : isGone(known) && !known.left && !known.excluded
    return isUnseen || former.includes(peer) ? [{ peer, objects: {}, unreached: null }] : []
  })
}

export const FLEET_KINDS = {
  fork: derivedKind({
    title: 'two upgrades were signed with the same version number',
    concern: 'fork',
    find: ({ status }) =>
      status.fork.slice(0, 1).map(({ version }) => ({ subject: { version }, severity: 'bad', facts: {} })),
    text: ({ subject }) =>
      `two upgrades were signed as version ${subject.version}, so no peer will install either of them`,
    remedy: ({ subject }, { status }) => [replaceVersion(status, subject.version!, 'to replace both')],
    example: { subject: { version: 2 }, severity: 'bad', facts: {} }
  }),

  'cannot-obey': derivedKind<{ what: string; object: string | undefined }>({
    title: 'the release of the peer cannot obey a directive',
    concern: 'host',
    find: ({ status: { directives = [] } }) =>
      directives
        // Letting it lapse is the only way to withdraw a directive that no peer knows.
        .filter(({ isLapsed, object }) => !isLapsed || object !== undefined)
        .flatMap(({ what, object, cannotObey }) =>
          cannotObey.map((peer) => ({
            subject: { peer, name: object === undefined ? what : `${what} ${object}` },
            severity: 'poor' as const,
            facts: { what, object }
          }))
        ),
    groupBy: ({ subject }) => subject.name!,
    text: ({ facts }, { status, peers }) => {
      const effect = facts.object === undefined ? '' : `, so ${facts.object} may be running there`
      return `${namesIn(status, peers)} cannot obey ${describeDirective(facts)} without a later release of upstart-peer${effect}`
    },
    remedy: () => advise('repair', 'update upstart-peer', upstart`host update`, ITS_HOST),
    example: {
      subject: { peer: 'PEER', name: 'remove Cart' },
      severity: 'poor',
      facts: { what: 'remove', object: 'Cart' }
    }
  }),

  unreachable: derivedKind<{ hostsObjects: boolean; dial: string | undefined }>({
    title: 'the peer cannot be reached',
    concern: (_, description) => (isCutOff(description) ? 'isolated' : 'peer'),
    find: ({ status }) =>
      [...listMissed(status), ...listUnseen(status)].map(({ peer, objects, unreached }) => ({
        subject: { peer },
        severity: 'bad',
        facts: { hostsObjects: Object.values(objects).some(({ version }) => version > 0), dial: unreached?.cause },
        ...(unreached == null ? {} : { detail: unreached.text })
      })),
    groupBy: () => 'all',
    text: (_, description) =>
      isCutOff(description)
        ? describeIsolation(description)
        : `${namesIn(description.status, description.peers)} cannot be reached${remarkOnDeadline(description)}`,
    cause: ({ detail = null }, { status, peers }) => {
      if (adviseOnTicket(status) !== undefined) return 'the ticket of the queried peer is not accepted'
      const exit = peers.length === 1 ? findExit(status, peers[0]!) : undefined
      return exit === undefined ? detail : `it has exited because ${exit.why}`
    },
    remedy: ({ facts }, description) => {
      const { status, alike, peers } = description
      const [first, second] = peers as [string, ...string[]]
      const cause = alike.every((one) => one.facts.dial === facts.dial) ? facts.dial : undefined
      if (isCutOff(description)) return adviseOnTicket(status) ?? adviseOnIsolation(status, peers)
      const exit = second === undefined ? findExit(status, first) : undefined
      if (exit !== undefined)
        return [
          ...placeOn(exit.remedy, hostOf(status, first)),
          ...adviseOnTurns(status),
          ...adviseOnLoss(status, first)
        ]
      const ofLoss =
        second === undefined
          ? adviseOnLoss(status, first)
          : [replaceHost(status, first, `if the host of ${nameIn(status, first)} is lost`)]
      const ofAbsence = adviseOnAbsence(status, peers)
      return [
        option(
          'repair',
          second === undefined ? null : 'for each of them',
          reviveStep(cause, second === undefined ? hostOf(status, first) : ITS_HOST)
        ),
        seeExplanation(first, 'see whether other peers reach it'),
        ...adviseOnTurns(status),
        ...(ofAbsence ?? ofLoss)
      ]
    },
    affectsClients: ({ facts }, description) => facts.hostsObjects || isCutOff(description),
    example: {
      subject: { peer: 'PEER' },
      severity: 'bad',
      facts: { hostsObjects: true, dial: 'silent' },
      detail: 'no response'
    }
  }),

  /** The status of such a peer covers only the peer itself. */
  alone: derivedKind<{ group: string; others: number }>({
    title: 'the peer knows no other member of its group',
    concern: 'isolated',
    find: ({ status: { peers, rosters, peer, upMs } }) => {
      const roster = rosters.find((one) => one.group === peers[0]?.group)
      const others = roster?.members.filter((member) => member !== peer && !roster.excluded.includes(member)) ?? []
      if (peers.length > 1 || roster === undefined || others.length === 0 || upMs < shortened(JOINING_MS)) return []
      const facts = { group: roster.group, others: others.length }
      return [{ subject: { name: peer }, severity: 'bad', facts, peers: others }]
    },
    text: ({ facts }) =>
      `the queried peer knows of no other peers, although its group has ${formatCount(facts.others, 'other member')}`,
    remedy: ({ facts }, { status }) =>
      adviseOnTicket(status) ?? [
        option('repair', null, ...stepsToRejoin(status)),
        option(
          'repair',
          'if the other members are gone permanently',
          step(
            `restore their peers from backups, because group ${facts.group} cannot change its roster without a majority`
          )
        )
      ],
    example: { subject: {}, severity: 'bad', facts: { group: 'db', others: 2 }, peers: ['PEER'] }
  }),

  'root-expiry': derivedKind<{ expires: string }>({
    title: 'the trust root has expired or expires soon',
    concern: 'root',
    find: ({ status }) => {
      const { expires } = status.root
      const leftMs = msUntil(expires, status)
      return leftMs < ROOT_WARNING_MS
        ? [{ subject: {}, severity: leftMs <= 0 ? 'bad' : 'poor', facts: { expires } }]
        : []
    },
    text: ({ severity, facts }, { status }) =>
      severity === 'bad'
        ? 'the root has expired, so no new upgrade can be injected'
        : `the root expires in ${formatDuration(msUntil(facts.expires, status))}`,
    remedy: () => advise('repair', 'sign a new root', upstart`root rotate --sign ROOTKEY`),
    example: { subject: {}, severity: 'poor', facts: { expires: EXAMPLE_TIME } }
  }),

  lapsed: derivedKind<{ count: number; first: string }>({
    title: 'signed entries or statements have lapsed',
    concern: 'root',
    find: ({ status: { root, log } }) =>
      root.lapsed.length === 0 || log.length === 0
        ? []
        : [{ subject: {}, severity: 'poor', facts: { count: root.lapsed.length, first: root.lapsed[0]! } }],
    text: ({ facts }) => `${facts.count} entries or statements have lapsed, so other peers do not accept them`,
    remedy: ({ facts }) => [
      option('repair', 'to keep them', step('sign a root that vouches for them', upstart`root rotate --sign ROOTKEY`)),
      option(
        'force',
        'to drop them permanently',
        step('sign a root without them', upstart`root rotate --lapse ${facts.first.slice(0, 16)} --sign ROOTKEY`)
      )
    ],
    example: { subject: {}, severity: 'poor', facts: { count: 2, first: 'ab12cd34ef56ab12' } }
  }),

  'replaced-key': derivedKind<{ holder: string }>({
    title: 'a replaced key may still have a valid ticket',
    concern: 'ticket',
    find: ({ status }) =>
      status.root.replaced.map((holder) => ({
        subject: { name: holder },
        severity: 'asks',
        facts: { holder }
      })),
    groupBy: () => 'all',
    text: (_, { alike }) => {
      const keys = alike.length === 1 ? 'a key that was replaced' : `each of ${alike.length} keys that were replaced`
      return `${keys} may still have a valid ticket, so its holder can read the status and call services`
    },
    remedy: (_, { alike }) => [
      option('proceed', null, ...alike.map(({ facts }) => step('revoke the ticket', upstart`revoke ${facts.holder}`)))
    ],
    example: { subject: { name: 'HOLDER' }, severity: 'asks', facts: { holder: 'HOLDER' } }
  }),

  'member-ticket': expiringTicket('member', nameIn, advise('repair', 'sign and deliver new tickets', upstart`renew`)),

  'operator-ticket': expiringTicket('operator', (_, peer) => `operator ${shortPeer(peer)}`, [
    option('repair', 'if the ticket is your own', step('renew it', upstart`renew`)),
    option('repair', "if it is another operator's", step('renew that file', upstart`renew --operator TICKETFILE`)),
    option('repair', 'if it is no longer needed', step('let it expire, or revoke it'))
  ])
}
