/** Packs an upgrade with its rollback for `upstart check`, which has neither a root file nor keys. */
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { THIS_UPGRADE } from '../../bundles/rollback.ts'
import { readEntry } from '../../bundles/upgrade-file.ts'
import { withTemporaryDirectory } from '../../files/temporary-directories.ts'
import type { FinishedUpgrade } from '../pack/pack.ts'
import { packWithRollback } from '../pack/pack-rollback.ts'

/**
 * Packs the upgrade into a temporary file and passes it to `use`.
 * @param files the upgrade files of earlier versions
 * @returns the result of `use`, or the Refusal that packing threw
 */
export async function withTrialPack<Result>(
  source: string,
  files: readonly string[],
  retired: number | undefined,
  use: (finished: FinishedUpgrade) => Promise<Result>
): Promise<Result | Refusal> {
  const parents = await Promise.all(files.map(readEntry))
  parents.sort((a, b) => a.content.version - b.content.version)
  const fleet = parents[0]?.content.fleet ?? THIS_UPGRADE
  const finished: FinishedUpgrade[] = []
  const verify = async (upgrade: FinishedUpgrade) => void finished.push(upgrade)
  try {
    await withTemporaryDirectory(join(tmpdir(), 'upstart-check-'), (work) =>
      packWithRollback({
        source,
        fleet,
        parents,
        files,
        retired,
        verify,
        expiresMs: 0,
        out: join(work, 'trial.upgrade')
      })
    )
  } catch (error) {
    if (error instanceof Refusal) return error
    throw error
  }
  return await use(finished[0]!)
}
