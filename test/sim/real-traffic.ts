/** Rolls out version 2 in a simulated fleet that serves requests, and records the halts that its peers see. */
import { Simulator } from '../../sim/fleet/simulator.ts'
import { type Action, type RequestOptions, type Scenario, scenario } from '../../sim/scenario.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { defaultSchedule } from '../../src/schedule/dsl.ts'
import type { HaltCause } from '../../src/schedule/guard.ts'
import type { Schedule } from '../../src/schedule/schedule.ts'

export const MINUTE_MS = 60_000
export const INJECTED_MS = 10 * MINUTE_MS
const LOOK_MS = 2_000

export interface Traffic extends Partial<RequestOptions> {
  peers?: number
  seed?: number
  schedule?: Schedule
  /** The failure rates of versions 1 and 2. */
  errors?: [before: number, after: number]
  slowdown?: number
  /** How long the fleet is watched after the injection. */
  watchMs?: number
  faults?: Scenario['faults']
  limits?: Scenario['limits']
}

export function fleetWithTraffic(traffic: Traffic): Simulator {
  const { peers = 5, seed = 1, schedule = defaultSchedule(), errors = [0, 0], slowdown = 1, faults = [] } = traffic
  const { perSecond = 5, latencyMs = 20, noise = 0, outages = [] } = traffic
  const calm = scenario({ seed, peers, groupSize: 0, strict: false, history: 0, start: 'formed', startMs: 0 })
  const [install] = calm.actions
  const upgrade = { ...install!, atMs: INJECTED_MS, schedule, errors: errors[1], slowdown } as Action
  const requests = { perSecond, latencyMs, noise, outages }
  const actions = [{ ...install!, errors: errors[0] } as Action, upgrade]
  return new Simulator(
    { ...calm, writesPerSecond: 0, requests, actions, faults, limits: traffic.limits ?? {}, durationMs: 1e9 },
    {}
  )
}

export const countUpgraded = ({ machines }: Simulator): number =>
  machines.filter(({ objects }) => Object.values(objects).some(({ version }) => version === 2)).length

/** The halt that the status of a peer shows. */
export function haltAt({ machines }: Simulator, node: number): HaltCause | undefined {
  const peer = machines[node]!.peer as Peer | undefined
  const [object, versions] = [...(peer?.queries.log.schema.lineages ?? [])][0] ?? []
  return versions?.[1] === undefined ? undefined : peer!.queries.haltOf(versions[1], object!)?.cause
}

/** Returns how many peers run version 2 at the end, and for how long the first peer saw each cause of a halt, ms. */
export function rollOut(traffic: Traffic): { upgraded: number; halts: Partial<Record<HaltCause, number>> } {
  const simulator = fleetWithTraffic(traffic)
  const halts: Partial<Record<HaltCause, number>> = {}
  const endMs = INJECTED_MS + (traffic.watchMs ?? 5 * MINUTE_MS)
  for (let atMs = INJECTED_MS; atMs <= endMs; atMs += LOOK_MS) {
    simulator.advance(atMs)
    const cause = haltAt(simulator, 0)
    if (cause !== undefined) halts[cause] = (halts[cause] ?? 0) + LOOK_MS
    if (countUpgraded(simulator) === simulator.machines.length) break
  }
  return { upgraded: countUpgraded(simulator), halts }
}
