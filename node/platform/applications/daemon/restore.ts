/** Builds the new state of an attempt from a kept state instead of the current one (SPEC L31). */

import { existsSync } from 'node:fs'
import { KEPT_COPY } from '../../../../src/names.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { AttemptDirectories } from '../../../peer/daemon/objects/attempt-directories.ts'
import type { AttemptId, OldState } from '../../../peer/daemon/objects/extension.ts'
import type { ObjectSite } from '../../../peer/daemon/objects/process-plans.ts'
import type { TransformPlan } from '../../../peer/process-protocol/host.ts'
import { commandVersion } from '../../../peer/processes/chain-plan.ts'

interface RestoreInit extends Pick<ObjectSite, 'peer' | 'group' | 'schema' | 'bundlePath' | 'previous' | 'spareCode'> {
  directories: Pick<AttemptDirectories, 'pathOf'>
}

/** The restored code is installed on a copy of the kept state, so a failure or a crash leaves both states as they were. */
export class Restore {
  readonly #init: RestoreInit
  readonly #attempt: AttemptId
  readonly #kept: { version: number; directory: string }

  /** @param copy the name of the kept state */
  constructor(init: RestoreInit, attempt: AttemptId, copy: string) {
    this.#init = init
    this.#attempt = attempt
    this.#kept = { version: Number(KEPT_COPY.exec(copy)![1]), directory: init.previous!.pathOf(attempt.object, copy) }
  }

  async planTransform(current: OldState): Promise<TransformPlan> {
    const { peer, group, schema, bundlePath, directories, spareCode } = this.#init
    const { object, attempt, version: to } = this.#attempt
    const { version: from, directory: oldDirectory } = this.#kept
    this.#checkKept()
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

  /** Makes sure that the current state outlives the commit. It must follow the transform, which marks that state for only a day. */
  async complete(current: OldState): Promise<void> {
    const { previous, directories } = this.#init
    // A state loses its name before it is deleted, so one that still has it was complete throughout the copy.
    this.#checkKept()
    await previous!.markGivenUp(directories.pathOf(this.#attempt.object, current.attempt), current.version)
  }

  #checkKept(): void {
    if (!existsSync(this.#kept.directory))
      throw new Error('the kept data that it was to restore has been deleted, so it keeps its current data')
  }
}
