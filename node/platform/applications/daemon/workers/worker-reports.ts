/** Publishes the workers of this peer's applications in its annex, and tells the core which of them keep crashing (SPEC Y39). */
import type { Logger } from 'pino'
import type { PeerQueries } from '../../../../../src/overlay/peer-queries.ts'
import type { WorkerKill, WorkerLabels, WorkerReport } from '../../../../../src/overlay/protocol/annex-reports.ts'
import type { Event } from '../../../../../src/overlay/protocol/events.ts'
import { findCrashingWorkers } from '../../../../../src/overlay/rollout/applications/worker-crashes.ts'
import type { WorkerReports } from './workers.ts'

/** Reports are posted at once, so that they spread no later than the version that they belong to. */
export function reportWorkers(
  core: Pick<PeerQueries, 'objects'>,
  post: (event: Event) => void,
  log: Logger
): (object: string) => WorkerReports {
  const workers = new Map<string, WorkerReport[]>()
  const labels = new Map<string, WorkerLabels>()
  const kills = new Map<string, WorkerKill>()
  return (object) => {
    const findCrashing = () => {
      const state = core.objects.get(object)?.state
      return state && findCrashingWorkers(state)
    }
    let posted = ''
    return {
      findCrashing,
      isRollingOut: () => core.objects.get(object)?.current.isRollingOut === true,
      isSettled: () => core.objects.get(object)?.current.isSettled === true,
      changed: (version, reports, crashing) => {
        // After a change of the labels, the worker that kept crashing may no longer run here.
        const isUninvolved = reports.length === 0 && !workers.has(object) && findCrashing() === undefined
        const text = JSON.stringify([version, reports, crashing])
        if (isUninvolved || text === posted) return
        posted = text
        if (reports.length === 0) workers.delete(object)
        else workers.set(object, reports)
        post({ type: 'annex', fields: { workers: workers.size === 0 ? undefined : Object.fromEntries(workers) } })
        post({ type: 'workers', object, version, crashing })
      },
      declared: (declared) => {
        if (Object.keys(declared.labels).length > 0) labels.set(object, declared)
        else if (!labels.delete(object)) return
        post({ type: 'annex', fields: { workerLabels: labels.size === 0 ? undefined : Object.fromEntries(labels) } })
      },
      killed: (kill) => {
        log.warn({ object, ...kill }, 'workers did not exit after their stop signal, and were killed')
        kills.set(object, { ...kill, at: Date.now() })
        post({ type: 'annex', fields: { workerKills: Object.fromEntries(kills) } })
      }
    }
  }
}
