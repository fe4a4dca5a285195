/** Implements the calls that the platform makes on its own account. */

import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { candidates, entryOf, listHosts, peersNamed } from '../../../../src/overlay/routing/view-directory.ts'
import type { Calls } from '../../calls/connections.ts'
import { callLocally, Router } from '../../calls/router.ts'
import type { Serve } from '../../calls/server.ts'
import type { DirectCalls } from '../platform.ts'
import type { Locality } from './locality.ts'
import { callProvided, type ProvidedCallsInit } from './provided-calls.ts'

export function createDirectCalls(
  below: ProvidedCallsInit & { core: PeerQueries; network: { reachable(peer: string): boolean } },
  calls: Pick<Calls, 'call' | 'inFlight'>,
  locality: Pick<Locality, 'ownCandidates'>,
  local: Serve
): DirectCalls {
  const { core, network } = below
  const reachable = (peer: string): boolean => network.reachable(peer)
  return {
    createRouter: (hooks) =>
      new Router({
        self: core.id,
        calls,
        attempt: hooks.attempt,
        reachable,
        candidates: (name, version, to) => hooks.candidates(candidates(core, name, version, to), name, version),
        ownCandidates: (name, version) => {
          const own = locality.ownCandidates(name, version)
          return own && hooks.candidates(own, name, version)
        },
        peersNamed: (name) => peersNamed(core, name),
        roster: (group, number) => core.statements.roster(group, number),
        entry: (name, version) => entryOf(core, name, version)
      }),
    send: ({ peer, addresses }, call) =>
      peer === core.id ? callLocally(local, peer, call) : calls.call(peer, addresses, call),
    callProvided: (object, call) => callProvided(below, object, call),
    listHosts: () => {
      const classes = [...core.log.schema.lineages.values()].flat()
      // Each name is resolved once, at its newest version.
      const newest = new Map(classes.map(({ className, version }) => [className, version]))
      return new Map([...newest].map(([name, version]) => [name, listHosts(core, name, version, reachable)]))
    }
  }
}
