/**
 * Works out the effects of a key rotation (SPEC T14): which old entries and statements were deliberately invalidated, and which
 * keys have lost their roles.
 *
 * A root has no field for deliberate invalidation. Instead, it has special marks in its list of vouched hashes.
 * The marks match no document.
 */
import { keyIdOf, peerIdOf, publicKeyFromRaw } from './keys.ts'
import { type Holders, holdersByRole, type ParsedRoot } from './root.ts'
import { rolesFor, type SignedKind } from './trust.ts'

/** An entry or a statement, with the ids of the keys that signed it. */
export interface SignedBy {
  readonly what: SignedKind
  readonly hash: string
  readonly keys: readonly string[]
}

/** The prefix of every mark. No real SHA-256 hash of a document starts with this many zeros. */
const MARK = '0'.repeat(16)

/** Returns the mark with which a root deliberately invalidates the entry or statement with this hash. */
export const lapseMarkOf = (hash: string): string => MARK + hash.slice(0, 64 - MARK.length)
/** The mark with which a root invalidates every document that is not signed by keys from that root. */
export const LAPSE_ALL = lapseMarkOf('0'.repeat(64))

export const isMark = (hash: string): boolean => hash.startsWith(MARK)

/** Returns the hashes that a root vouches for, without the marks. */
export const vouchedIn = ({ rotation }: ParsedRoot): string[] =>
  [...(rotation?.entries ?? []), ...(rotation?.statements ?? [])].filter((hash) => !isMark(hash))

const marksIn = ({ rotation }: ParsedRoot): string[] => (rotation?.statements ?? []).filter(isMark)

/** Whether the keys that signed an entry or statement meet the threshold of a role that may sign it. */
export function covers(roles: Readonly<Partial<Record<string, Holders>>>, { what, keys }: SignedBy): boolean {
  return rolesFor(what).some((name) => {
    const holders = roles[name]
    const ids = new Set(holders?.keys.map(keyIdOf))
    return keys.every((id) => ids.has(id)) && keys.length >= (holders?.threshold ?? Number.POSITIVE_INFINITY)
  })
}

/** Whether a root has deliberately invalidated an entry or statement, and no later root has made it valid again. */
export function isLeftOut(roots: readonly ParsedRoot[], item: SignedBy): boolean {
  const at = roots.findLastIndex((root) => {
    const marks = marksIn(root)
    return marks.includes(lapseMarkOf(item.hash)) || marks.includes(LAPSE_ALL)
  })
  if (at < 0) return false
  const since = roots.slice(at)
  if (since.some((root) => vouchedIn(root).includes(item.hash))) return false
  return !since.some((root) => covers(holdersByRole(root), item))
}

/**
 * Returns the peer ids of keys that have lost all their roles, but whose holders may still have a valid ticket. A ticket stays
 * valid as long as the newest root lists the admission keys that signed it.
 */
export function replacedHolders(roots: readonly ParsedRoot[]): string[] {
  const keysOf = (holders: Holders | undefined): string[] => holders?.keys.map((key) => key.keyval.public) ?? []
  const newest = holdersByRole(roots.at(-1)!)
  const present = new Set(Object.values(newest).flatMap(keysOf))
  const { admission } = newest
  const admitting = new Set(keysOf(admission))
  const replaced = roots.slice(0, -1).flatMap((root) => {
    const before = holdersByRole(root)
    const signers = keysOf(before.admission).filter((key) => admitting.has(key))
    return signers.length < (admission?.threshold ?? 0) ? [] : Object.values(before).flatMap(keysOf)
  })
  return [...new Set(replaced)]
    .filter((key) => !present.has(key))
    .map((key) => peerIdOf(publicKeyFromRaw(Buffer.from(key, 'hex'))))
}
