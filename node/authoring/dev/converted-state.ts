/** Prepares real state for `upstart dev` by running the upgrade under development on a copy of that state. */
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { move } from '../../base/files/directories.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { draftOptions, pack } from '../pack/pack.ts'
import { rehearse } from '../rehearse/rehearse.ts'

export interface ConvertedStateInit {
  /** The directory that contains `upgrade.ts`. */
  source: string
  /** The data directory of a stopped peer, or a backup. */
  state: string
  /** The upgrade files of earlier versions. */
  parents: readonly string[]
  work: string
  /** Prints a line of progress. */
  say(line: string): void
}

/**
 * Runs the upgrade on a copy of the state.
 * @param place returns the directory to which the new state of a class is moved
 * @throws Refusal if a step of the upgrade fails
 */
export async function convertState(
  { source, state, parents, work, say }: ConvertedStateInit,
  place: (className: string) => string
): Promise<void> {
  if (parents.length === 0)
    throw new Refusal('Usage', '--state needs the code of the earlier versions', {
      fix: 'pass their upgrade files with --parent'
    })
  say(`upgrading a copy of ${state} first`)
  const upgrade = join(work, 'this.upgrade')
  await pack(await draftOptions(source, parents, upgrade))
  const leave = async (className: string, directory: string): Promise<void> => {
    await removeTree(place(className))
    move(directory, place(className))
  }
  let last = ''
  const progress = (step: string): void => {
    if (step !== last) say(`  ${step}`)
    last = step
  }
  const objects = await rehearse({ upgrade, state, parents, sandbox: 'none', allowed: [], work, leave, progress })
  const failed = objects.find(({ ok }) => !ok)
  if (failed === undefined) return
  const { step, reason, said } = failed.failure!
  throw new Refusal(
    'Usage',
    [`the upgrade fails on this state, in the step "${step}": ${reason}`, ...said].join('\n  ')
  )
}
