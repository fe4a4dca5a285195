/**
 * Backs up and restores the earlier states that may be the only copies of acknowledged writes (SPEC D34, L25). A backup has them
 * in the directory of their object, because release 0.12.0 refuses a backup with any further directory at the top.
 */
import { existsSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { makeDirectories } from '../../base/files/directories.ts'
import { mirror } from '../../base/files/mirror.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { listEarlierStates, namesIn, REPLACEMENT, STATE_DIRECTORIES } from '../../peer/daemon/objects/earlier-states.ts'
import { moveInto } from './placed-files.ts'

/** Returns the directories of a backup that may have such states of an object. */
export const listSoleCopyParts = (object: string): string[] =>
  STATE_DIRECTORIES.map((one) => join('objects', object, one))

/** It must follow the last pass over the objects, which would remove the copies. Nothing writes to these states, so they need no pause. */
export async function backUpSoleCopies(data: string, draft: string): Promise<void> {
  for (const { kind, object, path } of listEarlierStates(data)) {
    if (kind === 'replaced') continue
    const to = join(draft, 'objects', object, relative(data, dirname(dirname(path))), basename(path))
    makeDirectories(dirname(to), 0o700)
    const pairs = ['', REPLACEMENT].map((suffix) => ({ from: path + suffix, to: to + suffix, isOptional: true }))
    await mirror(pairs, { owner: 'original' })
    // An operator has discarded the state meanwhile, so the copy may be incomplete.
    if (!existsSync(path)) for (const pair of pairs) await removeTree(pair.to)
  }
}

/** Adds the states in a verified copy of a backup to those of the data directory, which all stay. */
export async function restoreSoleCopies(copy: string, data: string): Promise<void> {
  for (const object of namesIn(join(copy, 'objects')))
    for (const directory of STATE_DIRECTORIES) {
      const saved = join(copy, 'objects', object, directory)
      for (const name of namesIn(saved)) {
        const to = join(data, directory, object, name)
        if (!existsSync(to)) await moveInto(join(saved, name), to)
      }
      await removeTree(saved)
    }
}
