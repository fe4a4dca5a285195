/** Searches lists that are sorted by version. It imports nothing, so that the dashboard can use it. */

/** Counts the versions below `version` with a binary search, because a service gets thousands of them. */
export function countBelow(versions: readonly { version: number }[], version: number): number {
  let low = 0
  let high = versions.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (versions[middle]!.version < version) low = middle + 1
    else high = middle
  }
  return low
}
