/** Stand-ins for the production peer: scripted ones, and the real one with a defect planted in it. */

import { calmHost } from '../../sim/environment.ts'
import { type Result, run } from '../../sim/fleet/simulator.ts'
import type { MakePeer, SimulatedPeer } from '../../sim/machine/peer-interface.ts'
import { type Scenario, scenario } from '../../sim/scenario.ts'
import { Peer } from '../../src/overlay/peer.ts'
import type { Effect, Event } from '../../src/overlay/protocol/events.ts'
import type { PeerInit } from '../../src/overlay/protocol/peer-defaults.ts'

/** Wraps the real peer. `alter` may replace the effects of each step. `hears` may replace an event, or drop it by returning undefined. */
export function defective(plant: {
  alter?: (effects: Effect[], event: Event, init: PeerInit) => Effect[]
  hears?: (event: Event) => Event | undefined
  viewSize?: number
}): MakePeer {
  return (init, authority, snapshot) => {
    const peer = new Peer(init, authority, snapshot)
    return {
      get queries() {
        return { view: { size: plant.viewSize ?? peer.queries.view.size } }
      },
      step(event, now) {
        const heard = plant.hears === undefined ? event : plant.hears(event)
        if (heard === undefined) return []
        const effects = peer.step(heard, now)
        return plant.alter?.(effects, event, init) ?? effects
      }
    }
  }
}

/** A small fleet that runs version 1 and upgrades to 2, with these changes. */
export function runDefective(plant: Parameters<typeof defective>[0], changes: Partial<Scenario> = {}): Result {
  const small = scenario({ seed: 1, peers: 3, durationMs: 120_000, host: calmHost, ...changes })
  return run(small, { makePeer: defective(plant) })
}

/** A peer that records its events, and returns the scripted effects for each event. */
export class Script implements SimulatedPeer {
  readonly queries = { view: { size: 0 } }
  readonly heard: Event[] = []
  readonly answers: (event: Event, now: number) => Effect[]
  constructor(answers: (event: Event, now: number) => Effect[]) {
    this.answers = answers
  }
  step(event: Event, now: number): Effect[] {
    this.heard.push(event)
    return this.answers(event, now)
  }
}
