/**
 * The core of a peer with the event loop that runs it. Higher layers read the core and post events to the loop. The loop knows none of
 * them: it makes upcalls, to which they subscribe.
 */

import { randomBytes } from 'node:crypto'
import { EventEmitter } from 'node:events'
import { join } from 'node:path'
import { Peer } from '../../src/overlay/peer.ts'
import type { Event, HostCommand } from '../../src/overlay/protocol/events.ts'
import type { PeerInit } from '../../src/overlay/protocol/peer-defaults.ts'
import { authority } from '../../src/overlay/protocol/record-signing.ts'
import { type Logs, levelsOf, logsOf } from '../config/log-levels.ts'
import { uploadHoursOf } from '../config/settings.ts'
import type { NetworkHandlers } from '../network/network.ts'
import { RELEASE } from '../startup/package.ts'
import { EventLoop } from './event-loop.ts'
import { contactsOf } from './joining.ts'
import { namesOf } from './own-annex.ts'
import { PeerChanges } from './peer-changes.ts'
import type { Resources } from './resources.ts'

/** All that a layer of the daemon passes to a higher one. Subscribers are called at once, in the order of the layers. */
export interface Upcalls {
  /** A batch of events has ended, and the state of the core may have changed. */
  settled: []
  /** The core has a command for the process of an object. */
  run: [command: HostCommand]
  /** The core needs an event when the load crosses one of these, in calls a second. */
  watchLoad: [thresholds: readonly number[]]
  /** A dial of the core has ended; `error` says why there is no session. */
  dialled: [peer: string, addresses: readonly string[], error?: unknown]
  /** Another process signs records with this peer's key; these are the addresses in them. */
  contested: [addresses: readonly string[]]
  /** Another process with this identity, at these addresses, serves in place of this one. */
  withdrawn: [reason: string, duplicates: readonly string[]]
  /** An object has to start, and would run another release. */
  replaced: [reason: string]
  /** This peer has left its fleet. */
  left: []
  /** The core or its store failed, and the loop has ended. */
  failed: [error: unknown]
}

export interface RunningCore {
  readonly core: Peer
  readonly loop: EventLoop
  readonly upcalls: EventEmitter<Upcalls>
  readonly changes: PeerChanges
  readonly logs: Logs
  post(event: Event): void
  /** The time of day by which this peer acts, Unix ms. */
  now(): number
}

/** The core does not boot until the event `boot` is posted. */
export function createRunningCore(resources: Resources): RunningCore {
  const { options, store, snapshot, trust, key, bundles, network } = resources
  const core = new Peer(peerInit(resources), authority(trust, key.seed), snapshot)
  const nameOf = (peer: string): string | undefined => core.annexOf(peer).name
  const logs = logsOf(options.log, levelsOf(options.logLevel), options.sources && nameOf)
  const host = resources.release.guarded(resources.host)
  const upcalls = new EventEmitter<Upcalls>()
  const loop: EventLoop = new EventLoop({
    peer: core,
    store,
    network,
    bundles,
    logs,
    uploadLimit: options.uploadLimitKib === null ? null : options.uploadLimitKib * 1024,
    ask: async (bundle, module, facts) => host.ask(join(await loop.bundles.codeOf(bundle), module), facts),
    settled: () => upcalls.emit('settled'),
    run: (command) => upcalls.emit('run', command),
    watchLoad: (thresholds) => upcalls.emit('watchLoad', thresholds),
    dialled: (peer, addresses, error) => upcalls.emit('dialled', peer, addresses, error),
    contested: (addresses) => upcalls.emit('contested', addresses),
    left: () => upcalls.emit('left'),
    failed: (error) => upcalls.emit('failed', error)
  })
  const changes = new PeerChanges()
  upcalls.on('settled', () => changes.notify())
  return { core, loop, upcalls, changes, logs, post: (event) => loop.post(event), now: () => loop.time() }
}

function peerInit({ options, snapshot, network, key, entitlement, sandbox }: Resources): PeerInit {
  const { name, group, drainMs, keepMs, adopt, uploadHours } = options
  const seed = randomBytes(6).readUIntBE(0, 6)
  return {
    peer: key.peer,
    group,
    annex: { ...namesOf(name, snapshot), release: RELEASE, countsTraffic: true },
    addresses: network.addresses(),
    ...entitlement,
    adopt,
    ...(sandbox.bwrap === null ? {} : { allowed: options.allow }),
    bootstrap: contactsOf(options.bootstrap),
    ...(uploadHours === null ? {} : { uploadHours: uploadHoursOf(uploadHours) }),
    seed,
    limits: { drainMs, keepMs }
  }
}

/**
 * Passes what happens on the network to the core.
 * @param relaysForAll else for members of the own group only
 */
export function networkHandlers({ core, post }: RunningCore, relaysForAll: boolean): NetworkHandlers {
  const isInOwnGroup = (peer: string): boolean => {
    const members = core.members()
    return members.some(({ self }) => self) && members.some((one) => one.peer === peer)
  }
  return {
    connected: (peer) => post({ type: 'connected', peer }),
    disconnected: (peer) => post({ type: 'disconnected', peer }),
    message: (from, message) => post({ type: 'message', from, message }),
    admits: (peer) => core.admission.admits(peer),
    relaysFor: (peer) => core.admission.admits(peer) && (relaysForAll || isInOwnGroup(peer)),
    validate: (topic, bytes, from) => {
      const verdict = core.judge(topic, bytes)
      // Gossip does not forward it, but the core must see it: the sender may have newer roots.
      if (verdict === 'ignore') post({ type: 'published', from, topic, bytes })
      return verdict
    },
    published: (from, topic, bytes) => post({ type: 'published', from, topic, bytes }),
    addresses: (addresses) => post({ type: 'addresses', addresses }),
    relays: (relays) => post({ type: 'annex', fields: { relays: relays.length === 0 ? undefined : relays } }),
    addressesOf: (peer) => core.membership.addresses(peer),
    found: (peer, addresses) => post({ type: 'found', peer, addresses })
  }
}
