/**
 * An attempt that builds the new state from a kept state instead of the current one (SPEC L31). It copies the kept state, so a
 * failure or a crash leaves both states as they were.
 */

import { existsSync } from 'node:fs'
import { KEPT_COPY } from '../../../src/upgrade/application/restore.ts'
import type { Schema } from '../../../src/upgrade/version-schema.ts'
import type { Host, TransformPlan } from '../../host-protocol/host.ts'
import type { PreviousStates } from '../objects/previous-states.ts'
import { type OldState, UpgradeAttempt, type UpgradeAttemptInit } from '../objects/upgrade-attempt.ts'

interface RestoreAttemptInit extends UpgradeAttemptInit {
  /** The directory of the kept state, which `warmTransform` reads. */
  keptPath: string
  /** Makes sure that the current state outlives the commit. */
  giveUp(from: OldState): Promise<void>
}

export interface RestoringPeer {
  host: Host
  peer: string
  group: string | null
  schema(object: string, version: number): Schema
  previous?: PreviousStates
}

/** The state is copied as it is. If an earlier version than the restored one wrote it, the start installs the code and migrates. */
export function beginRestore(
  { host, peer, group, schema, previous }: RestoringPeer,
  { object, version, copy }: { object: string; version: number; copy: string },
  init: UpgradeAttemptInit
): UpgradeAttempt {
  const keptPath = previous!.pathOf(object, copy)
  const from = Number(KEPT_COPY.exec(copy)![1])
  const plan: TransformPlan = {
    ...{ object, peer, group, from, to: version, module: null, isRestore: true },
    ...{ oldDirectory: keptPath, newDirectory: init.directoryOf(init.number) },
    ...{ carried: [...schema(object, version).past(object, from)], skipped: [], futures: [] }
  }
  return new RestoreAttempt({
    ...init,
    keptPath,
    warmTransform: () => host.warmTransform(plan, init.log),
    giveUp: (current) => previous!.markGivenUp(init.directoryOf(current.attempt), current.version)
  })
}

class RestoreAttempt extends UpgradeAttempt {
  readonly #init: RestoreAttemptInit

  constructor(init: RestoreAttemptInit) {
    const warmTransform: UpgradeAttemptInit['warmTransform'] = async (from) => {
      checkKept(init.keptPath)
      return await init.warmTransform(from)
    }
    super({ ...init, warmTransform, followsObject: false })
    this.#init = init
  }

  override async transform(from: OldState): Promise<void> {
    await this.#init.giveUp(from)
    await super.transform(from)
    // A state loses its name before it is deleted, so one that still has it was complete throughout the copy.
    checkKept(this.#init.keptPath)
    // The kept state of a large application is parked.
    const { spareCode, directoryOf } = this.#init
    if (spareCode?.measure(directoryOf(from.attempt)) !== undefined)
      await spareCode.lendToParked(directoryOf(this.number))
  }
}

function checkKept(path: string): void {
  if (!existsSync(path))
    throw new Error('the kept data that it was to restore has been deleted, so it keeps its current data')
}
