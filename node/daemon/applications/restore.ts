/** Builds the new state of an attempt from a kept state instead of the current one (SPEC L31). */

import { existsSync } from 'node:fs'
import { KEPT_COPY } from '../../../src/names.ts'
import type { TransformPlan } from '../../host-protocol/host.ts'
import type { AttemptDirectories } from '../objects/attempt-directories.ts'
import type { AttemptId, OldState } from '../objects/extension.ts'
import type { ObjectSite } from '../objects/process-plans.ts'

interface RestoreInit extends Pick<ObjectSite, 'peer' | 'group' | 'schema' | 'previous' | 'spareCode'> {
  directories: Pick<AttemptDirectories, 'pathOf'>
}

/**
 * The kept state is copied as it is, so a failure or a crash leaves both states as they were. If an earlier version than the restored
 * one wrote it, the start installs the code and migrates.
 */
export class Restore {
  readonly #init: RestoreInit
  readonly #plan: TransformPlan

  /** @param copy the name of the kept state */
  constructor(init: RestoreInit, { object, attempt, version }: AttemptId, copy: string) {
    const { peer, group, schema, previous, directories } = init
    const from = Number(KEPT_COPY.exec(copy)![1])
    this.#init = init
    this.#plan = {
      ...{ object, peer, group, from, to: version, module: null, isRestore: true },
      ...{ oldDirectory: previous!.pathOf(object, copy), newDirectory: directories.pathOf(object, attempt) },
      ...{ carried: [...schema(object, version).past(object, from)], skipped: [], futures: [] }
    }
  }

  planTransform(): TransformPlan {
    this.#checkKept()
    return this.#plan
  }

  /** Makes sure that the current state outlives the commit. It must precede the last copy. */
  async giveUp(current: OldState): Promise<void> {
    const { previous, directories } = this.#init
    await previous!.markGivenUp(directories.pathOf(this.#plan.object, current.attempt), current.version)
  }

  /** Called after the last copy. */
  async complete(current: OldState): Promise<void> {
    const { object, newDirectory } = this.#plan
    // A state loses its name before it is deleted, so one that still has it was complete throughout the copy.
    this.#checkKept()
    // The kept state of a large application is parked.
    const spare = this.#init.spareCode?.(object)
    if (spare?.measure(this.#init.directories.pathOf(object, current.attempt)) !== undefined)
      await spare.lendToParked(newDirectory)
  }

  #checkKept(): void {
    if (!existsSync(this.#plan.oldDirectory))
      throw new Error('the kept data that it was to restore has been deleted, so it keeps its current data')
  }
}
