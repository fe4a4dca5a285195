/** Merges `subtype` links, so that neither a call nor the start of an object takes longer with each release. */
import type { LinkInit } from './link.ts'

type Planned = Pick<LinkInit, 'version' | 'className' | 'role' | 'interface'> & { module: string | null }

const isAlike = (older: Planned, newer: Planned): boolean =>
  newer.role === 'past' &&
  older.module === null &&
  newer.module === null &&
  older.className === newer.className &&
  JSON.stringify(older.interface) === JSON.stringify(newer.interface)

/**
 * Replaces each run of equal `subtype` links with its newest link, which lists the versions of the others.
 * @param links all links in ascending order
 * @param restored the versions whose code a later link restores. Such a version ends a run, because its callers take a shortcut.
 */
export function mergeLinks<Link extends Planned>(
  links: readonly Link[],
  restored: ReadonlySet<number>
): { link: Link; earlier: number[] }[] {
  const merged: { link: Link; earlier: number[] }[] = []
  let earlier: number[] = []
  for (const [at, link] of links.entries()) {
    const next = links[at + 1]
    if (next !== undefined && isAlike(link, next) && !restored.has(link.version)) earlier.push(link.version)
    else {
      merged.push({ link, earlier })
      earlier = []
    }
  }
  return merged
}
