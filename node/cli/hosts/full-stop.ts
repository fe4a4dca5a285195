/** Implements `host update --full-stop`, with which a fleet skips releases: no old peer ever runs next to a new one (SPEC J3). */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import type { HostState } from '../../platform/hosts/remote-host.ts'
import type { FleetHost } from '../context/context-file.ts'
import { type HostSetup, remoteOf } from './host-setup.ts'

/** A host that has the new release, and what was last seen there. */
export interface InstalledHost {
  host: FleetHost
  state: HostState
}

/**
 * Stops all peers that still run their previous release, and then starts them. A host remembers that it needs a restart until its
 * peer has started, so an interrupted command can be run again.
 * @throws Refusal if a peer could not be stopped or started. The other peers are started even then, so that the services return.
 */
export async function restartTogether(setup: HostSetup, hosts: readonly InstalledHost[]): Promise<void> {
  const outdated = hosts.filter(({ state }) => state.needsRestart)
  const stops = await Promise.all(
    outdated.map(({ host }) => {
      setup.say(host, 'stopping the peer')
      return remoteOf(host).stop().catch(toRefusal)
    })
  )
  const starts = await Promise.all(
    hosts.map(({ host }) => {
      setup.say(host, 'starting the peer')
      return remoteOf(host).start().catch(toRefusal)
    })
  )
  const failure = [...starts, ...stops].find((one) => one instanceof Refusal)
  if (failure !== undefined) throw failure
}
