/**
 * Names of simulated peers, groups, addresses and contents, and the hashes that distribute them. A peer's name follows from its
 * index, so that a fleet of any size needs no table. The hashes are fast and protect nothing.
 */

/** `JSON.parse` interns short strings: equal names are then one string, which compares several times as fast. */
export const peerName = (index: number): string => JSON.parse(`"P${String(index).padStart(7, '0')}"`)
export const groupName = (group: number): string => `G${group}`
export const addressOf = (index: number): string => `/sim/${index}`

/** Index of the peer with this name; NaN if it is no peer's name. */
export function indexOfPeer(name: string): number {
  if (name.charCodeAt(0) !== 0x50 || name.length < 8) return Number.NaN
  let index = 0
  for (let at = 1; at < name.length; at++) {
    const digit = name.charCodeAt(at) - 0x30
    if (digit < 0 || digit > 9) return Number.NaN
    index = index * 10 + digit
  }
  return index
}

/** cyrb53: 53 bits of a string, for orders and shares. */
export function hash53(text: string): number {
  let a = 0xdeadbeef
  let b = 0x41c6ce57
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index)
    a = Math.imul(a ^ unit, 2654435761)
    b = Math.imul(b ^ unit, 1597334677)
  }
  a = Math.imul(a ^ (a >>> 16), 2246822507) ^ Math.imul(b ^ (b >>> 13), 3266489909)
  b = Math.imul(b ^ (b >>> 16), 2246822507) ^ Math.imul(a ^ (a >>> 13), 3266489909)
  return 4294967296 * (2097151 & b) + (a >>> 0)
}

/** 64 hexadecimal digits, like a sha-256: names of entries, bundles and pieces, which have no bytes to hash. */
export function hash64(text: string): string {
  let hash = ''
  for (let part = 0; part < 5; part++) hash += hash53(`${part}/${text}`).toString(16).padStart(14, '0')
  // Names of properties are interned, like those of peers above. Each message about a piece is looked up by such a hash.
  return Object.keys({ [hash.slice(0, 64)]: true })[0]!
}
