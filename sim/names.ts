/**
 * Generates the names of simulated peers, groups, addresses and contents. A peer's name is derived from its index, so even a
 * very large fleet needs no lookup table. The hash functions here are fast, not cryptographic.
 */

/**
 * Returns a peer's name. The name is passed through `JSON.parse`, which interns short strings and so makes comparisons several
 * times faster.
 */
export const peerName = (index: number): string => JSON.parse(`"P${String(index).padStart(7, '0')}"`)
export const groupName = (group: number): string => `G${group}`
/** Returns the name of a lineage's object. An object keeps the name of the class that was installed first, such as Thingv1. */
export const objectName = (lineage: string): string => `${lineage}v1`
/** Returns the name of the object to which a class such as Thingv3 belongs. */
export const objectOfClass = (className: string): string => objectName(className.slice(0, className.lastIndexOf('v')))
export const lineageOfObject = (object: string): string => object.slice(0, -'v1'.length)
/** The only method of a simulated class. */
export const METHOD = 'call'
export const addressOf = (index: number): string => `/sim/${index}`

/** Returns the number that a scenario's version has in the upgrade files. @param numbers see `Scenario.versionNumbers` */
export const realVersion = (numbers: readonly number[] | undefined, version: number): number =>
  numbers?.[version - 1] ?? version

/** Returns the index of the peer with this name, or NaN if the string is not a peer name. */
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

/** Computes the 53-bit cyrb53 hash of a string, which is used to order and sample peers. */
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

/** Hashes a string to a number between 0 and 1. */
export const hashFraction = (text: string): number => hash53(text) / 2 ** 53

/** Returns 64 hexadecimal digits that stand in for the SHA-256 of a simulated entry, bundle or piece, which has no real content. */
export function hash64(text: string): string {
  let hash = ''
  for (let part = 0; part < 5; part++) hash += hash53(`${part}/${text}`).toString(16).padStart(14, '0')
  // Using the hash as a property name interns it, which speeds up the lookup that is done for every message about a piece.
  return Object.keys({ [hash.slice(0, 64)]: true })[0]!
}
