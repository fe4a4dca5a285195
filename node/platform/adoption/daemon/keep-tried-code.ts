/** Keeps the code of an adoption's trial for the next start of that adoption (SPEC Z17). */
import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import { triedCodeOf, tryMove } from '../../../peer/daemon/objects/tried-code.ts'

/** Moves the outermost entries that hold no data out of the copy. @param data the entries of the service file */
export async function keepTriedCode(copy: string, data: readonly string[]): Promise<void> {
  if (!lstatSync(copy).isDirectory()) return
  const kept = triedCodeOf(copy)
  await removeTree(kept)
  makeDirectories(kept)
  const paths = new ApplicationPaths({ data, scratch: [] })
  for (const name of readdirSync(copy))
    if (!paths.isData(name) && !paths.containsData(name)) tryMove(join(copy, name), join(kept, name))
}
