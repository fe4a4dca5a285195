/** Builds the new state of an attempt from a kept state instead of the current one (SPEC L31). */

import { existsSync } from 'node:fs'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { AttemptDirectories } from '../../../peer/daemon/objects/attempt-directories.ts'
import { type EarlierState, nameInOrder } from '../../../peer/daemon/objects/earlier-states.ts'
import type { AttemptId, OldState } from '../../../peer/daemon/objects/extension.ts'
import type { ObjectSite } from '../../../peer/daemon/objects/process-plans.ts'
import { markGivenUp } from '../../../peer/daemon/objects/replaced-states.ts'
import type { TransformPlan } from '../../../peer/process-protocol/host.ts'
import { commandVersion } from '../../../peer/processes/chain-plan.ts'

interface RestoreInit extends Pick<ObjectSite, 'peer' | 'group' | 'schema' | 'bundlePath' | 'previous' | 'spareCode'> {
  directories: Pick<AttemptDirectories, 'pathOf'>
}

/** The restored code is installed on a copy of the kept state, so a failure or a crash leaves both states as they were. */
export class Restore {
  readonly #init: RestoreInit
  readonly #attempt: AttemptId
  readonly #kept: EarlierState | undefined

  /** @param copy the name of the kept state */
  constructor(init: RestoreInit, attempt: AttemptId, copy: string) {
    this.#init = init
    this.#attempt = attempt
    this.#kept = init.previous!.list(attempt.object).find((one) => nameInOrder(one) === copy)
  }

  async planTransform(current: OldState): Promise<TransformPlan> {
    const { peer, group, schema, bundlePath, directories, spareCode } = this.#init
    const { object, attempt, version: to } = this.#attempt
    const { version: from, path: oldDirectory } = this.#findKept()
    const { module, needs } = await commandVersion(schema(object, to), object, to, bundlePath)
    const factsOf = (version: number) => decodeVersion(schema(object, to).at(object, version)?.upgrade)
    const isOfRollback = factsOf(factsOf(to)!.restoreTo!)?.kind === 'rollback'
    const newDirectory = directories.pathOf(object, attempt)
    await spareCode?.(object).lend(newDirectory)
    return {
      ...{ object, peer, group, from, to, module, needs, oldDirectory, newDirectory },
      ...{ carried: [...schema(object, to).past(object, from)], skipped: [], futures: [] },
      restore: { undoneDirectory: directories.pathOf(object, current.attempt), isOfRollback }
    }
  }

  /** Makes sure that only an operator deletes the current state. It must follow the transform, which marks that state as an ordinary one. */
  async complete(current: OldState): Promise<void> {
    const { directories } = this.#init
    // A state loses its name before it is deleted, so one that still has it was complete throughout the copy.
    this.#findKept()
    await markGivenUp(directories.pathOf(this.#attempt.object, current.attempt), current.version)
  }

  #findKept(): EarlierState {
    if (this.#kept !== undefined && existsSync(this.#kept.path)) return this.#kept
    throw new Error('the kept data that it was to restore has been deleted, so it keeps its current data')
  }
}
