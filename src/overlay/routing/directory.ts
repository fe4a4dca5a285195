/**
 * What a caller knows about the peers that may serve its calls. A peer reads that from its view (`view-directory.ts`), and a program
 * that is no peer reads it from one peer's status (`status-directory.ts`). Both hold version vectors that may be stale.
 */

import { didYouMean } from '../../did-you-mean.ts'
import { CallError } from '../../errors.ts'
import type { Roster } from '../../statements/statement-set.ts'
import type { CallTarget } from '../../versions/author-api.ts'

/** A peer that may be able to serve a call, according to its record. */
export interface Candidate {
  peer: string
  addresses: string[]
  serving: boolean
  /** Lowest and highest version served. */
  serves: readonly [low: number, high: number]
}

export interface Directory {
  /**
   * Returns the peers that may serve a call. Depending on the target, these are the named peer, the members of the group, or
   * all peers that host the class, including this peer.
   */
  candidates(className: string, version: number, to: CallTarget['to']): Candidate[]
  /** Returns the ids of the fleet's members that have this name. By default, no peer has a name. */
  peersNamed?(name: string): string[]
  /**
   * Returns the peers that have the caller's own data, or undefined if the caller does not host the class. A call without a target
   * goes only to them. By default, the caller hosts nothing.
   */
  ownCandidates?(className: string, version: number): Candidate[] | undefined
  /** Returns a group's roster by number, even if it has been superseded. Returns undefined if the roster is not known yet. */
  roster(group: string, number: number): Pick<Roster, 'members' | 'disputed'> | undefined
  /**
   * Explains why no peer can ever host this version of the class, or returns undefined if a peer might. By default, any class
   * might exist.
   */
  absence?(className: string, version: number): string | undefined
  /**
   * Whether a peer is known not to host the class, and not to be installing it either. By default, every peer might host it.
   * @param begunAt the monotonic time at which the call began
   */
  isNonHost?(className: string, version: number, peer: string, begunAt: number): boolean
  /** Whether the service of the class has been removed. By default, none has. */
  isRemoved?(className: string, version: number): boolean
}

export const isServing = ({ serving, serves }: Candidate, version: number): boolean =>
  serving && serves[0] <= version && version <= serves[1]

/** A version of a class. Its number is the number of the upgrade that introduced it. */
export interface KnownClass {
  name: string
  version: number
  /** The name of the object, which stays the same even if the class is renamed. */
  object: string
}

/** Builds the message for an unknown class or version, listing the classes or versions that are known. */
export function unknownClass(className: string, version: number, known: readonly KnownClass[]): string {
  if (known.length === 0) return `no upgrade is known here, so there is no service ${className} yet`
  const named = known.filter(({ name }) => name === className)
  if (named.length === 0) {
    const names = [...new Set(known.map(({ name }) => name))]
    return `there is no service ${className}; services known here: ${names.join(', ')}${didYouMean(className, names)}`
  }
  const versions = known.filter(({ object }) => named.some((one) => one.object === object))
  const listed = versions.map((one) => `${one.name} ${one.version}`).join(', ')
  return `service ${className} has no version ${version}; known here: ${listed}`
}

/**
 * Returns the message of `unknownClass` if this version of the class can never exist. Returns undefined if the version exists,
 * or if a future upgrade could introduce it.
 */
export function absence(className: string, version: number, known: readonly KnownClass[]): string | undefined {
  if (known.every((one) => one.version < version)) return undefined
  if (known.some((one) => one.name === className && one.version === version)) return undefined
  return unknownClass(className, version, known)
}

export const removedError = (className: string): CallError =>
  new CallError('Retired', `the service ${className} has been removed; not executed`)

export const takenOffError = (className: string): CallError =>
  new CallError('Unavailable', `this peer no longer hosts ${className}; not executed`)
