/** Looks up a peer that a user has specified by name, by a suffix of its ID, or by its full ID. */
import { didYouMean } from '../../src/did-you-mean.ts'
import { Refusal } from '../../src/errors.ts'
import { isGone, nameOf } from '../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../peer/status/report/status.ts'

type Identified = Pick<PeerStatus, 'peer' | 'name' | 'connected' | 'left' | 'excluded' | 'gone'>

const WHOLE_ID = /^[A-Za-z0-9]{40,64}$/
/** The number of trailing ID characters that `status` shows after the name, as in 'web-1 …rQQozyQt'. */
const SHOWN = 8
/** The minimum length of an ID suffix that selects a peer. */
export const LEAST_END = 4

/**
 * Finds a peer in the status, or returns undefined if none matches.
 * @param text A name, an ID suffix, or both in the form that `status` shows. Undefined selects the peer that reported the
 * status.
 * @throws Refusal `Usage` if several peers match.
 */
export function findNamed<One extends Identified>(
  { peer: asked, peers }: { peer: string; peers: readonly One[] },
  text: string | undefined
): One | undefined {
  if (text === undefined) return peers.find((one) => one.peer === asked)
  const [, name, end] = /^(\S*?) ?…(\w+)$/.exec(text.trim()) ?? [undefined, text.trim(), undefined]
  const found =
    end === undefined
      ? peers.filter((one) => one.name === name || (name.length >= LEAST_END && one.peer.endsWith(name)))
      : peers.filter((one) => end.length >= LEAST_END && one.peer.endsWith(end) && (name === '' || one.name === name))
  // Peers that are still in the fleet take precedence, because a reinstalled host keeps its name but gets a new ID, so the name
  // may match two peers.
  const present = found.filter((one) => !isGone(one))
  const [first, another] = present.length > 0 ? present : found
  if (another === undefined) return first
  const states = found.map((one) => `${nameOf(one)} (${one.connected ? 'connected' : 'not connected'})`).join(', ')
  throw new Refusal('Usage', `${text} matches several peers: ${states}`, {
    fix: 'select one of them by the end of its id'
  })
}

/** @throws Refusal `Usage` if `text` is the former name of a peer that has been renamed. */
export function refuseFormer(text: string, { peers }: Pick<Status, 'peers'>): void {
  const renamed = peers.find(({ formerName, name }) => formerName === text && name != null)
  if (renamed === undefined) return
  throw new Refusal('Usage', `the peer ${text} has been renamed to ${nameOf(renamed)}`, {
    fix: `write ${renamed.name}`
  })
}

/** Returns a "did you mean" suggestion for an unknown peer, or an empty string. */
export function similarPeer(text: string, { peers }: Status): string {
  const named = peers.flatMap(({ name }) => name ?? [])
  const suggested = didYouMean(text, [...new Set(named)])
  if (suggested !== '') return suggested
  return didYouMean(
    text.replace(/^.*\u2026/, '').slice(-SHOWN),
    peers.map(({ peer }) => peer.slice(-SHOWN))
  )
}

/**
 * Resolves `text` to a full peer ID.
 * @throws Refusal `Usage` if no peer matches, because a statement for an unknown peer would have no effect.
 */
export async function findPeer(text: string, askStatus: () => Promise<Status>): Promise<string> {
  if (WHOLE_ID.test(text)) return text
  const status = await askStatus()
  const found = findNamed(status, text)
  if (found !== undefined) return found.peer
  refuseFormer(text, status)
  const short =
    text.length < LEAST_END ? `; to select a peer by its id, use at least the last ${LEAST_END} characters` : ''
  const known = nameOf(findNamed(status, undefined) ?? status)
  throw new Refusal('Usage', `${known} knows no peer ${text}${short}`, {
    fix: `specify a peer by its name, its full id, or the end of its id as "upstart status" shows it (for a label, write NAME=VALUE)${similarPeer(text, status)}`
  })
}
