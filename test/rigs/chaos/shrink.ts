/** Shrinks a failing episode. Every attempt is a run on real peers, so the number of attempts is limited. */

/**
 * Removes halves of the steps, then quarters, and so on down to single steps. The result has failed at least once.
 * @param replay returns the number of steps that were begun if the episode fails in the same way, and undefined otherwise
 */
export async function shrink<Episode extends { steps: readonly unknown[]; first?: object }>(
  failing: Episode,
  replay: (candidate: Episode) => Promise<number | undefined>,
  runs: number
): Promise<Episode> {
  let best = failing
  const tried = new Set<string>()
  const takes = async (candidate: Episode): Promise<boolean> => {
    const key = JSON.stringify(candidate)
    if (tried.size >= runs || tried.has(key)) return false
    tried.add(key)
    const begun = await replay(candidate)
    if (begun !== undefined) best = { ...candidate, steps: candidate.steps.slice(0, begun) }
    return begun !== undefined
  }
  for (let size = Math.ceil(best.steps.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2))
    for (let from = 0; from < best.steps.length; )
      if (!(await takes({ ...best, steps: best.steps.toSpliced(from, size) }))) from += size
  if (Object.keys(best.first ?? {}).length > 0) await takes({ ...best, first: {} })
  return best
}
