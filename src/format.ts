/** Formats shares, counts and peer ids in the same way in all messages. */

/**
 * A share between 0 and 1 as a percentage with three significant digits. Above 99% it gets more digits, because "99.99%" and "100%"
 * mean different things. Only a share of exactly 1 reads "100%".
 */
export function formatPercent(share: number): string {
  if (share > 0.99 && share < 1) return `${Math.min(Number((share * 100).toFixed(4)), 99.9999)}%`
  return `${Number((share * 100).toPrecision(3))}%`
}

/** For example "1 peer" or "1,200 peers". */
export const formatCount = (count: number, singular: string, plural = `${singular}s`): string =>
  `${count.toLocaleString('en')} ${count === 1 ? singular : plural}`

/** Peer ids all begin alike, so their last characters identify them. */
export const shortPeer = (peer: string): string => `…${peer.slice(-8)}`

/** How a reason in a signed record names peers. Every release replaces this form by the peers' names when it shows the reason. */
export const peersInReason = (...peers: readonly string[]): string =>
  peers.map((peer) => `…${peer.slice(-6)}`).join(', ')
