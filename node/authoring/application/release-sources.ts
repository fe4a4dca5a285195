/** Recovers the sources of a release from its upgrade file, so that a service can move from a service file to numbered directories. */
import { join } from 'node:path'
import type { ObjectProgram } from '../../../src/upgrade/program.ts'
import { openUpgradeFile } from '../../bundles/upgrade-file.ts'
import { move } from '../../files/directories.ts'
import { withScratchDirectory, withTemporaryDirectory } from '../../files/temporary-directories.ts'
import { unpackDurably } from '../../library/program/installation.ts'
import { programIn } from '../../relocation/export/packed-program.ts'
import { unpackUpgrade } from '../pack/parent-files.ts'
import { readRecord } from './packed-release.ts'

export interface PackedRelease {
  program: ObjectProgram
  /** Writes the application's files into a new directory, whose parent must exist. */
  writeTo(directory: string): Promise<void>
}

/**
 * @param module the path of the object's module in the bundle
 * @returns undefined if the upgrade does not come from a service file
 */
export async function readPackedRelease(path: string, module: string): Promise<PackedRelease | undefined> {
  await using file = await openUpgradeFile(path)
  if ((await readRecord(file)) === undefined) return undefined
  const readIn = async (work: string) => {
    await unpackUpgrade(path, join(work, 'bundle'))
    return programIn(join(work, 'bundle', module))!
  }
  const { program } = await withScratchDirectory('release', readIn)
  const writeTo = (directory: string): Promise<void> =>
    withTemporaryDirectory(`${directory}-`, async (work) => {
      const { bundle, packed } = await readIn(work)
      move(await unpackDurably(bundle, packed!, join(work, 'unpacked')), directory)
    })
  return { program, writeTo }
}
