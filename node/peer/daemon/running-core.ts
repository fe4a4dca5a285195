/**
 * Creates a peer's core and the event loop that drives it. Higher layers read the core's state and post events to the loop. The
 * loop does not know about those layers; it emits upcalls, to which they subscribe.
 */

import { randomBytes } from 'node:crypto'
import { EventEmitter } from 'node:events'
import { join } from 'node:path'
import { Peer } from '../../../src/overlay/peer.ts'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import { declareCapabilities } from '../../../src/overlay/protocol/capabilities.ts'
import type { Event } from '../../../src/overlay/protocol/events.ts'
import type { PeerInit } from '../../../src/overlay/protocol/peer-defaults.ts'
import { authority } from '../../../src/overlay/protocol/record-signing.ts'
import { RELEASE } from '../../base/startup/package.ts'
import { type Logs, levelsOf, logsOf } from '../config/log-levels.ts'
import { uploadHoursOf } from '../config/settings.ts'
import type { NetworkHandlers } from '../network/network.ts'
import { describeSandboxFault } from '../processes/sandbox.ts'
import { FunctionRegistry } from './calls/function-registry.ts'
import { EventLoop, type Upcalls } from './event-loop.ts'
import { contactsOf } from './joining/joining.ts'
import { PeerChanges } from './peer-changes.ts'
import { resolveNames } from './reports/own-annex.ts'
import type { Resources } from './resources.ts'

export interface RunningCore {
  readonly core: PeerQueries
  /** The calls into the core that are not events. Only the loop may step it. */
  readonly stateMachine: Pick<Peer, 'judge' | 'withdraw'>
  readonly loop: EventLoop
  readonly upcalls: EventEmitter<Upcalls>
  readonly changes: PeerChanges
  readonly functions: FunctionRegistry
  readonly logs: Logs
  post(event: Event): void
  /** Returns the wall-clock time that this peer acts on, as Unix time in milliseconds. */
  now(): number
}

/** The core does not boot until the event `boot` is posted. */
export function createRunningCore(resources: Resources): RunningCore {
  const { options, store, snapshot, trust, key, bundles, network } = resources
  const stateMachine = new Peer(peerInit(resources), authority(trust, key.seed), snapshot)
  const core = stateMachine.queries
  const nameOf = (peer: string): string | undefined => core.annexOf(peer).name
  const logs = logsOf(options.log, levelsOf(options.logLevel), options.sources && nameOf)
  const host = resources.release.guarded(resources.host)
  // Each layer subscribes once, so a large number of subscribers is not a leak.
  const upcalls = new EventEmitter<Upcalls>().setMaxListeners(0)
  const loop: EventLoop = new EventLoop({
    peer: stateMachine,
    store,
    network,
    bundles,
    logs,
    uploadLimit: options.uploadLimitKib === null ? null : options.uploadLimitKib * 1024,
    ask: async (bundle, module, facts) => host.ask(join(await loop.bundles.codeOf(bundle), module), facts),
    upcalls
  })
  const changes = new PeerChanges()
  upcalls.on('settled', () => changes.notify())
  const post = (event: Event): void => loop.post(event)
  const { functions = new FunctionRegistry() } = options
  functions.onChange = () => post({ type: 'provided', names: functions.names })
  return { core, stateMachine, loop, upcalls, changes, functions, logs, post, now: () => loop.time() }
}

export function peerInit({ options, snapshot, network, key, entitlement, sandbox }: Resources): PeerInit {
  const { name, group, drainMs, keepMs, keepReleases, adopt, uploadHours } = options
  const seed = randomBytes(6).readUIntBE(0, 6)
  const startId = randomBytes(6).toString('base64url')
  return {
    peer: key.peer,
    group,
    ...declareCapabilities({ ...resolveNames(name, snapshot), release: RELEASE, startId }),
    addresses: network.addresses(),
    ...entitlement,
    adopt,
    // A rehearsal starts processes of its own, which a host that was passed in may not expect.
    ...(options.host !== undefined && { rehearses: false }),
    ...(sandbox.bwrap === null ? {} : { allowed: options.allow }),
    provided: options.functions?.names,
    sandboxFault: describeSandboxFault(options.sandbox, sandbox),
    bootstrap: contactsOf(options.bootstrap),
    ...(uploadHours === null ? {} : { uploadHours: uploadHoursOf(uploadHours) }),
    seed,
    limits: { drainMs, keepMs, keepReleases }
  }
}

/** Forwards network events to the core. @param relaysForAll whether to relay for all admitted peers, or only for this peer's group */
export function networkHandlers({ core, stateMachine, post }: RunningCore, relaysForAll: boolean): NetworkHandlers {
  const isInOwnGroup = (peer: string): boolean => {
    const members = core.members()
    return members.some(({ self }) => self) && members.some((one) => one.peer === peer)
  }
  return {
    connected: (peer) => post({ type: 'connected', peer }),
    disconnected: (peer) => post({ type: 'disconnected', peer }),
    receiving: (peer, begun) => void post({ type: 'receiving', peer, begun }),
    message: (from, message, roundTripMs) => post({ type: 'message', from, message, roundTripMs }),
    admits: (peer) => core.admission.admits(peer),
    relaysFor: (peer) => core.admission.admits(peer) && (relaysForAll || isInOwnGroup(peer)),
    validate: (topic, bytes, from) => {
      const verdict = stateMachine.judge(topic, bytes)
      // Gossip drops an ignored message, but the core must still see it, because the sender may have newer trust roots.
      if (verdict === 'ignore') post({ type: 'published', from, topic, bytes })
      return verdict
    },
    published: (from, topic, bytes, unreached) => post({ type: 'published', from, topic, bytes, unreached }),
    addresses: (addresses) => post({ type: 'addresses', addresses }),
    relays: (relays) => post({ type: 'annex', fields: { relays: relays.length === 0 ? undefined : relays } }),
    addressesOf: (peer) => core.membership.book.addresses(peer),
    found: (peer, addresses) => post({ type: 'found', peer, addresses })
  }
}
