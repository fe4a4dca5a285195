/** Recognizes the classes of a rollback, and finds the versions whose code they restore (SPEC U12). */

import type { Interface } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { ClassInForce } from './former-code.ts'

/** Returns the version of a class that a rollback restores, or undefined if the class is not part of a rollback. */
export function findRestored<Entry extends ClassInForce['entry']>(
  { upgrade, entry: { content } }: ClassInForce,
  chain: readonly Entry[]
): (ClassInForce & { entry: Entry }) | undefined {
  const { kind, downgradeTo, repeats } = decodeVersion(upgrade)
  if (kind === 'release') return undefined
  const version = downgradeTo ?? repeats
  const earlier = chain.filter((one) => one.content.version < content.version)
  const entry = earlier.find((one) => one.content.version === version)
  const restored = entry?.content.classes.find(({ to }) => to === upgrade.to)
  if (entry === undefined || restored === undefined) return undefined
  // A program that reintroduces a rolled-back version also names that version, but it has code of its own.
  const isAgain = content.replaces === undefined && findUndoing(entry, earlier) !== undefined
  return isAgain ? undefined : { upgrade: restored, entry }
}

/**
 * Returns the versions at which the adapter of a rollback's class calls other classes, or undefined if they are as declared.
 *
 * Suppose that version 3 restores version 1 of a caller and of its callee. The adapter of version 3 then calls the callee at
 * version 3, which has the same code. If it called version 1, that version could be retired only together with version 3, and so
 * with version 2, whose clients the correction still serves.
 */
export function redirectCalls(
  { upgrade, entry }: ClassInForce,
  chain: readonly ClassInForce['entry'][]
): Interface['calls'] | undefined {
  const isRestored = ([name, at]: [string, number]): boolean => {
    const callee = entry.content.classes.find(({ to }) => to === name)
    if (callee === undefined) return false
    const called = chain.findLast(
      ({ content }) => content.version <= at && content.classes.some(({ to }) => to === name)
    )
    let restored = findRestored({ upgrade: callee, entry }, chain)
    while (restored !== undefined && restored.entry !== called) restored = findRestored(restored, chain)
    return restored !== undefined
  }
  const { calls } = upgrade.interface
  const redirected = Object.entries(calls).filter(isRestored)
  if (redirected.length === 0) return undefined
  return { ...calls, ...Object.fromEntries(redirected.map(([name]) => [name, entry.content.version])) }
}

/** Finds the entry that has replaced an upgrade, or else the rollback that was appended as the next version of its classes. */
export function findUndoing<Entry extends ClassInForce['entry']>(
  { hash, content }: Entry,
  chain: readonly Entry[]
): Entry | undefined {
  const replacement = chain.find((one) => one.content.replaces?.includes(hash))
  if (replacement !== undefined) return replacement
  const later = chain.filter((one) => one.content.version > content.version)
  const successors = later.flatMap((entry) => entry.content.classes.map((upgrade) => ({ entry, upgrade })))
  return content.classes
    .flatMap(({ to }) => successors.find(({ upgrade }) => upgrade.from === to) ?? [])
    .find((next) => findRestored(next, chain) !== undefined)?.entry
}
