/** Lists what the queried peer cannot know about its fleet. A report that finds no problems must mention these gaps. */

import { formatCount, shortPeer } from '../../../../src/format.ts'
import { advise, type Remedy, upstart, withFix } from '../../../../src/remedy.ts'
import { hostOf, peerArgument, removePeer } from '../remedies/peer-remedies.ts'
import { isOffAsAllowed } from '../report/absent-hosts.ts'
import { hasAnnex, isGone, listUnseenMembers, namesIn } from '../report/peer-status.ts'
import type { PeerStatus, Status, Unobserved } from '../report/status.ts'

/** Each peer has to be asked separately, so only the first few get a command. */
const MAX_ASKED = 2

const askDirectly = (status: Status, ids: readonly string[]): Remedy =>
  ids.slice(0, MAX_ASKED).flatMap((id) => {
    const [address] = status.peers.find(({ peer }) => peer === id)!.addresses
    if (address === undefined) return advise('inspect', 'ask the peer', upstart`status`, hostOf(status, id))
    const full = address.endsWith(`/p2p/${id}`) ? address : `${address}/p2p/${id}`
    return advise('inspect', `ask ${peerArgument(status, id)} directly`, upstart`status --peer ${full}`)
  })

export const findUnobserved = (status: Status): Unobserved[] => [
  ...incompleteReports(status),
  ...beyondView(status),
  ...unseenPeers(status)
]

function incompleteReports(status: Status): Unobserved[] {
  const others = status.peers.filter((one) => !one.self && !isGone(one)).filter((one) => !isOffAsAllowed(one))
  const gap = (kind: Unobserved['kind'], some: PeerStatus[], why: string): Unobserved[] => {
    const peers = some.map(({ peer }) => peer)
    const text = `problems and listeners of ${namesIn(status, peers)} ${why}`
    return peers.length === 0 ? [] : [{ kind, text, ...withFix(askDirectly(status, peers)), peers }]
  }
  const silent = others.filter((one) => !hasAnnex(one))
  const overflowing = others.filter(({ reportsAll }) => reportsAll === false)
  return [
    ...gap('release', silent, 'are missing, because no report has arrived from there'),
    ...gap('overflow', overflowing, 'are missing, because there are too many to send')
  ]
}

function beyondView({ tally }: Status): Unobserved[] {
  if (tally.by === 'records') return []
  const all = Math.max(tally.known, ...tally.objects.map(({ peers }) => peers))
  const known = all > tally.known ? `${tally.known} of about ${formatCount(all, 'peer')}` : `${tally.known} peers`
  const text = `the queried peer knows only ${known}, so it does not see the problems and listeners of the others`
  return [
    {
      kind: 'view',
      text,
      ...withFix(advise('inspect', 'scrape the metrics of every peer, and use the alert rules')),
      peers: []
    }
  ]
}

/** Reports peers without a known record. If the fleet is larger than the view, that is normal, and `beyondView` reports it instead. */
function unseenPeers(status: Status): Unobserved[] {
  const { joined, tally } = status
  if (!joined) {
    const text = 'the queried peer has not joined its fleet yet, so it knows nothing about other peers'
    return [{ kind: 'unseen', text, ...withFix(advise('inspect', 'ask another peer')), peers: [] }]
  }
  const unseen = listUnseenMembers(status)
  if (tally.by !== 'records' || unseen.length === 0) return []
  const text = `the queried peer has no record of ${namesIn(status, unseen)}, although a roster lists them`
  const remedy = [
    ...advise('repair', 'start the missing peers'),
    ...unseen.slice(0, MAX_ASKED).map((peer) => removePeer(status, peer, `if ${shortPeer(peer)} does not come back`))
  ]
  return [{ kind: 'unseen', text, ...withFix(remedy), peers: unseen }]
}
