/** Finds the sampled requests that a peer would answer with an asset if the application answered them with 404 (SPEC Y42). */
import { readAssets } from '../../application/assets/archived-assets.ts'
import { readRequestedPath } from '../../application/assets/asset-paths.ts'
import { readDescription } from '../../bundles/description-file.ts'
import type { RehearsalPlan } from '../plan.ts'
import { isCall, type Sample } from '../replay/samples.ts'
import { currentOf } from '../stage.ts'

export async function findAssetRequests({
  old,
  next,
  reads
}: Pick<RehearsalPlan, 'old' | 'next' | 'reads'>): Promise<ReadonlySet<Sample>> {
  const versions = [next, old].map(currentOf).filter(({ module }) => module !== null)
  const described = versions.map(({ module }) => readDescription(module!)?.assets)
  const paths = new Set<string | undefined>()
  for (const [at, { module, className }] of versions.entries()) {
    // The release that adds the key must not halt because of the files that the key is meant for.
    const assets = described[0] && (described[at] ?? described[0])
    if (assets === undefined || reads.length === 0) continue
    for await (const asset of readAssets(module!, className, assets)) for (const path of asset.paths) paths.add(path)
  }
  return new Set(reads.filter((one) => !isCall(one) && paths.has(readRequestedPath(one.method, one.target))))
}
