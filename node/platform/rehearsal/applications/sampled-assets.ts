/** Finds the responses of a rehearsal that a peer would replace with an asset (SPEC Y42). */

import { readDescription } from '../../../peer/bundles/description-file.ts'
import { isCall, type Sample } from '../../../peer/daemon/sampling/samples.ts'
import { readAssets } from '../../applications/assets/archived-assets.ts'
import { readRequestedPath } from '../../applications/assets/asset-paths.ts'
import { showsLack } from '../../applications/assets/lacked-assets.ts'
import type { RehearsalPlan } from '../plan.ts'
import type { Observation } from '../replay/player.ts'
import { currentOf } from '../stage.ts'

export type IsReplaced = (sample: Sample, seen: Observation, by: 'old' | 'next') => boolean

export async function findReplacedResponses(plan: Pick<RehearsalPlan, 'old' | 'next' | 'reads'>): Promise<IsReplaced> {
  const paths = { old: new Set<string>(), next: new Set<string>() }
  const nextModule = currentOf(plan.next).module
  const declared = nextModule === null ? undefined : readDescription(nextModule)?.assets
  if (declared === undefined || plan.reads.length === 0) return () => false
  for (const version of ['old', 'next'] as const) {
    const { module, className } = currentOf(plan[version])
    if (module === null) continue
    // The release that adds the key must not halt because of the files that the key is meant for.
    const assets = readDescription(module)?.assets ?? declared
    for await (const asset of readAssets(module, className, assets))
      for (const path of asset.paths) paths[version].add(path)
  }
  return (sample, { status, headers }, by) => {
    const path = isCall(sample) ? undefined : readRequestedPath(sample.method, sample.target)
    if (path === undefined || !(paths.old.has(path) || paths.next.has(path))) return false
    const response = { status: Number(status), type: headers?.['content-type'], location: headers?.location }
    return showsLack(response, path, paths[by].has(path))
  }
}
