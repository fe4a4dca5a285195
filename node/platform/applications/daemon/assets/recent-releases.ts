/** Chooses the replaced releases whose assets stay for the tabs that are still open (SPEC Y42). */
import type { AssetStore } from './asset-store.ts'

const KEEP_MS = 24 * 3_600_000
const LIMITS = { releases: 50, bytes: 256 * 1024 * 1024 }

/** Returns how much longer a release stays. A clock that was set back keeps none for good. */
export const findTimeLeft = (store: AssetStore, entry: string, now: number): number =>
  KEEP_MS - Math.abs(now - (store.findReplacedAt(entry) ?? now))

/**
 * Returns as many of the releases as fit into the limits.
 * @param recent the candidates, with the newest first
 * @param needed the releases that stay anyway, so that their files cost nothing
 */
export async function takeFitting(
  store: AssetStore,
  recent: readonly string[],
  needed: readonly string[],
  limits = LIMITS
): Promise<string[]> {
  const counted = store.listNames(needed)
  const taken: string[] = []
  let bytes = 0
  for (const entry of recent.slice(0, limits.releases)) {
    bytes += await store.measure(entry, counted)
    if (bytes > limits.bytes) break
    taken.push(entry)
    for (const name of store.listNames([entry])) counted.add(name)
  }
  return taken
}
