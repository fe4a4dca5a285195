/** Logs the beginning and the end of each planned stop, so that the logs of a group show which member was down when, and why. */
import type { Logger } from 'pino'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'

/** Returns a function to be called after each step of the core. A stop that a restarted peer resumes is logged again. */
export function createStopLogger(core: PeerQueries, log: Pick<Logger, 'info'>, now: () => number): () => void {
  let open: { stage: string; stop: { object: string | undefined }; beganAt: number } | undefined
  return () => {
    const record = core.outage
    if (record?.stage === open?.stage) return
    if (record === undefined) {
      const { stop, beganAt } = open!
      const version = core.objects.get(stop.object ?? '')?.state.current?.version
      log.info({ ...stop, version, tookMs: Math.round(now() - beganAt) }, 'a planned stop has ended')
      open = undefined
      return
    }
    const { stage, work: purpose, basis, permit, note, order } = record
    const { object = order?.object, current, phase } = [...core.objects.values()].find(({ busy }) => busy)?.state ?? {}
    const versions = phase !== undefined && 'target' in phase && { from: current?.version, to: phase.target }
    const stop = {
      ...open?.stop,
      purpose,
      object: object ?? open?.stop.object,
      ...versions,
      basis,
      hasPermit: permit > 0,
      note: note || undefined
    }
    log.info({ ...stop, stage }, open === undefined ? 'a planned stop begins' : 'a planned stop enters its next stage')
    open = { stage, stop, beganAt: open?.beganAt ?? now() }
  }
}
