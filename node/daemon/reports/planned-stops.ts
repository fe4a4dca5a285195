/** Logs the beginning and the end of each planned stop, so that the logs of a group show which member was down when, and why. */
import type { Logger } from 'pino'
import type { Peer } from '../../../src/overlay/peer.ts'
import { BEGUN } from '../../../src/overlay/protocol/lifecycle.ts'

/** The fields of both log lines. */
type Stop = Record<string, string | number | boolean | undefined>

/** An object that was still serving can enter `returning`, and `activating` looks the same after a first installation. */
const STOPPED: ReadonlySet<string> = new Set(['draining', 'transforming', 'proving'])

/** Lists the planned stops in progress. An upgrade lasts until its object serves again, or until another upgrade takes over. */
function* listStops(core: Peer, open: ReadonlyMap<string, unknown>): Iterable<[key: string, Stop]> {
  const hasPermit = core.permit.holding
  const { turn } = core.annexOf(core.id)
  if (turn?.basis !== undefined) {
    const { purpose, basis, note, order } = turn
    yield [`turn ${core.turn?.held?.id}`, { purpose, object: order?.object, basis, hasPermit, note }]
  }
  for (const [object, { state, isUp }] of core.objects) {
    const { phase, current } = state
    if (current === null) continue
    const prefix = `upgrade ${object} `
    const stop = { purpose: 'upgrade', object, from: current.version, hasPermit }
    if ('target' in phase && STOPPED.has(phase.name)) yield [prefix + phase.target, { ...stop, to: phase.target }]
    else if (BEGUN.has(phase.name) || !isUp)
      for (const key of open.keys()) if (key.startsWith(prefix)) yield [key, stop]
  }
}

/** Returns a function to be called after each step of the core. A stop that a restarted peer resumes is logged again. */
export function createStopLogger(core: Peer, log: Pick<Logger, 'info'>, now: () => number): () => void {
  const open = new Map<string, { stop: Stop; beganAt: number }>()
  return () => {
    const current = new Map(listStops(core, open))
    for (const [key, { stop, beganAt }] of open) {
      if (current.has(key)) continue
      open.delete(key)
      const version = core.objects.get(String(stop['object']))?.state.current?.version
      log.info({ ...stop, version, tookMs: Math.round(now() - beganAt) }, 'a planned stop has ended')
    }
    for (const [key, stop] of current) {
      if (open.has(key)) continue
      open.set(key, { stop, beganAt: now() })
      log.info(stop, 'a planned stop begins')
    }
  }
}
