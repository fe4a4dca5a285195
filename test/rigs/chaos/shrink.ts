/** Shrinks a failing episode. Every attempt is a run on real peers, so the number of attempts is limited. */
import { Shrinker } from '../../../sim/swarm/shrinker.ts'

/**
 * Removes steps in a single pass, and drops the steps that a failing run never began. The result has failed at least once.
 * @param replay returns the number of steps that were begun if the episode fails in the same way, and undefined otherwise
 */
export async function shrinkSteps<Episode extends { steps: readonly unknown[]; first?: object }>(
  failing: Episode,
  replay: (candidate: Episode) => Promise<number | undefined>,
  runs: number
): Promise<Episode> {
  const reproduce = async (candidate: Episode): Promise<Episode | undefined> => {
    const begun = await replay(candidate)
    return begun === undefined ? undefined : { ...candidate, steps: candidate.steps.slice(0, begun) }
  }
  const shrinker = new Shrinker(failing, reproduce, runs)
  await shrinker.dropRanges(
    ({ steps }) => steps,
    (best, from, size) => ({ ...best, steps: best.steps.toSpliced(from, size) })
  )
  if (Object.keys(shrinker.best.first ?? {}).length > 0) await shrinker.attempt({ ...shrinker.best, first: {} })
  return shrinker.best
}
