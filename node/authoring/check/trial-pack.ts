/** Packs an upgrade with its rollback for `upstart check`, which has neither a root file nor keys. */
import { join } from 'node:path'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { draftOptions, type FinishedUpgrade } from '../pack/pack.ts'
import { packWithRollback } from '../pack/rollback/pack-rollback.ts'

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
  const finished: FinishedUpgrade[] = []
  const verify = async (upgrade: FinishedUpgrade) => void finished.push(upgrade)
  const packed = await withScratchDirectory('check', async (work) => {
    const options = await draftOptions(source, files, join(work, 'trial.upgrade'))
    return await packWithRollback({ ...options, retired, verify }).catch(toRefusal)
  })
  return packed instanceof Refusal ? packed : await use(finished[0]!)
}
