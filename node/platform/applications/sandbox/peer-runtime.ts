/** The peer's side of an application, in the hosted process of its object or of its migration (SPEC Y34). */

import type {
  ApplicationDescription,
  ApplicationProgram
} from '../../../../src/upgrade/application/application-description.ts'
import type { Volumes } from '../../../../src/upgrade/application/volumes.ts'
import type { Supervision } from '../../../library/program/object.ts'
import type { Seals } from '../../../peer/process-protocol/code-seals.ts'
import { applicationOf, rollbackTo } from './application.ts'
import { type ApplicationRuntime, PEER_RUNTIME } from './runtime-offer.ts'

/**
 * Makes the modules that are imported from now on use this code.
 * @param described the application as its description has it, which takes precedence over the copy in the module
 */
export function offerRuntime(
  { startMs, stopMs, stopSignal }: ApplicationDescription,
  described: ApplicationProgram | undefined,
  hooks: Pick<Supervision, 'onKilled' | 'findOrphans'>,
  seals?: Seals,
  volumeTargets?: Volumes
): void {
  const supervision: Supervision = {
    startMs,
    stopMs,
    stopSignal,
    ...hooks,
    slowStartFix: 'if it logs no error, raise "startsWithin" in upstart-service.yaml'
  }
  const runtime: ApplicationRuntime = {
    applicationOf: (compiled, bundle, packed) =>
      applicationOf(described ?? compiled, bundle, packed, supervision, seals, volumeTargets),
    rollbackTo
  }
  Object.assign(globalThis, { [PEER_RUNTIME]: runtime })
}
