/** Restarts a serving object that fails three health checks in a row, since it may never recover by itself. */
import { errorMessage } from '../../../../src/error-codes.ts'
import { repeatWithoutOverlap } from '../../../base/os/repeating.ts'
import type { ObjectProcess } from '../../process-protocol/host.ts'
import type { CrashEvidence } from './crash-cause.ts'
import { isTransient } from './upgrade-attempt.ts'

const HEALTH_MS = 10_000
/** The number of consecutive failed health checks after which an object is restarted. */
const UNHEALTHY = 3

interface HealthWatchInit {
  intervalMs: number | undefined
  onCheck(): void
  beforeRestart(): Promise<unknown>
}

/** Returns a function that ends the watch. */
export function watchHealth(process: ObjectProcess, evidence: CrashEvidence, init: HealthWatchInit): () => void {
  let failures = 0
  return repeatWithoutOverlap(init.intervalMs ?? HEALTH_MS, async () => {
    init.onCheck()
    evidence.onCheck()
    if (failures === 0 && process.rareChecks?.takeTurn() === false) return
    try {
      await process.health()
      failures = 0
    } catch (error) {
      // If the host could not run the check, the failure says nothing about the object.
      if (isTransient(error)) return
      failures += 1
      const reason = `it failed ${failures} health checks in a row: ${errorMessage(error)}`
      if (failures < UNHEALTHY) return
      evidence.isKilledAsHung = process.onUnhealthy === undefined
      await init.beforeRestart()
      if (process.onUnhealthy === undefined) void process.kill(reason)
      else process.onUnhealthy(reason)
    }
  })
}
