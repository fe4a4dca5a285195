/** Formats percentages, counts and peer ids consistently in all messages. */

/**
 * Formats a fraction between 0 and 1 as a percentage with three significant digits. Values above 99% get more digits, because
 * "99.99%" and "100%" mean different things. Only exactly 1 is shown as "100%".
 */
export function formatPercent(share: number): string {
  if (share > 0.99 && share < 1) return `${Math.min(Number((share * 100).toFixed(4)), 99.9999)}%`
  return `${Number((share * 100).toPrecision(3))}%`
}

/** Formats a count with its noun, for example "1 peer" or "1,200 peers". */
export const formatCount = (count: number, singular: string, plural = `${singular}s`): string =>
  `${count.toLocaleString('en')} ${count === 1 ? singular : plural}`

/** Abbreviates a peer id to its last characters, because all peer ids start with the same prefix. */
export const shortPeer = (peer: string): string => `…${peer.slice(-8)}`

/**
 * Formats peer ids for a reason in a signed record. Every release replaces this abbreviation with the peer's name when it
 * displays the reason.
 */
export const peersInReason = (...peers: readonly string[]): string =>
  peers.map((peer) => `…${peer.slice(-6)}`).join(', ')

/** Lists the first `most` names, followed by the number of the others, for example "a, b, c and 2 more". */
export function formatSome(names: readonly string[], most = 3): string {
  const listed = names.slice(0, most).join(', ')
  return names.length > most ? `${listed} and ${names.length - most} more` : listed
}

/** A longer word, such as a path, is cut rather than dropped. */
const LONGEST_WORD = 30

/** Shortens a string to at most `most` characters. It ends after a whole word, with an ellipsis. */
export function shortenAtWord(text: string, most: number): string {
  if (text.length <= most) return text
  if (most < 1) return ''
  const space = text.lastIndexOf(' ', most - 1)
  const end = space > 0 && most - space <= LONGEST_WORD ? space : most - 1
  return `${text.slice(0, end).toWellFormed()}…`
}

const KIB = 1024

/** Formats a size, such as '812 B', '3.4 KiB' or '12 MiB'. */
export function sayBytes(bytes: number): string {
  if (bytes < KIB) return `${bytes} B`
  const [amount, unit] = bytes < KIB * KIB ? [bytes / KIB, 'KiB'] : [bytes / KIB / KIB, 'MiB']
  return `${amount < 10 ? amount.toFixed(1) : Math.round(amount)} ${unit}`
}
