/**
 * Broadcasts entries and statements over gossipsub (SPEC N5). Entries and statements are already signed, so publishers do not
 * sign the gossip messages. A message's id is the hash of its content, so a message that two peers publish is deduplicated.
 */

import { createHash } from 'node:crypto'
import {
  type GossipSub,
  type GossipSubComponents,
  type GossipsubMessage,
  type GossipsubOpts,
  gossipsub,
  StrictNoSign,
  TopicValidatorResult
} from '@chainsafe/libp2p-gossipsub'
import type { Connection, Libp2pEvents, PeerId, TypedEventTarget } from '@libp2p/interface'
import { setAsNewest } from '../../../src/caches.ts'
import { type Gossip, type GossipEvents, type GossipTopic, MAX_BYTES, protocolOf, type Verdict } from './wire.ts'

/** All peers must use the same limit, because gossipsub drops a peer that sends an oversized RPC but leaves the connection open. */
const MAX_RPC_BYTES = 1024 * 1024
/** A peer's gossip stream is closed when this many bytes are waiting to be sent to it. The peer still catches up through anti-entropy. */
const MAX_UNSENT_BYTES = 8 * 1024 * 1024
/**
 * The maximum number of messages queued while no peer is subscribed. A dropped message is not lost, because it is still in the
 * upgrade log or the set of statements.
 */
export const MAX_OUTBOX = 256

const TOPICS: GossipTopic[] = ['entry', 'statement']
const RESULTS: Record<Verdict, TopicValidatorResult> = {
  accept: TopicValidatorResult.Accept,
  ignore: TopicValidatorResult.Ignore,
  reject: TopicValidatorResult.Reject
}

export const gossipTopics = (fleet: string): string[] => TOPICS.map((topic) => protocolOf(fleet, topic))

/**
 * The score of a peer that is not admitted. The score lies between gossipsub's thresholds, so that we accept the peer's
 * messages but send no messages to the peer.
 */
const NOT_ADMITTED_SCORE = -60

export interface GossipInit {
  topics: string[]
  admits(peer: string): boolean
}

export function gossipOptions({ topics, admits }: GossipInit): Partial<GossipsubOpts> {
  const score = {
    topicWeight: 1,
    timeInMeshWeight: 0,
    timeInMeshQuantum: 1000,
    timeInMeshCap: 0,
    firstMessageDeliveriesWeight: 0,
    firstMessageDeliveriesDecay: 0.5,
    firstMessageDeliveriesCap: 1,
    // Disable the mesh delivery scores (P3 and P3b), which would penalize honest peers on topics that are quiet for weeks.
    meshMessageDeliveriesWeight: 0,
    meshMessageDeliveriesDecay: 0.5,
    meshMessageDeliveriesCap: 1,
    meshMessageDeliveriesThreshold: 1,
    meshMessageDeliveriesWindow: 10,
    meshMessageDeliveriesActivation: 1000,
    meshFailurePenaltyWeight: 0,
    meshFailurePenaltyDecay: 0.5,
    invalidMessageDeliveriesWeight: -10,
    invalidMessageDeliveriesDecay: 0.9
  }
  return {
    allowedTopics: topics,
    globalSignaturePolicy: StrictNoSign,
    msgIdFn: (message) => createHash('sha256').update(message.topic).update(message.data).digest(),
    // Entries are rare and small, and a peer has few neighbours. We therefore put nearly all neighbours in the mesh, and
    // advertise message ids to the remaining neighbours for ten heartbeats. Duplicate messages cost less than a round of
    // anti-entropy.
    D: 8,
    Dlo: 6,
    Dhi: 16,
    Dlazy: 12,
    gossipFactor: 0.5,
    mcacheLength: 12,
    mcacheGossip: 10,
    allowPublishToZeroTopicPeers: true,
    ignoreDuplicatePublishError: true,
    emitSelf: false,
    doPX: false,
    maxInboundDataLength: MAX_RPC_BYTES,
    maxOutboundBufferSize: MAX_UNSENT_BYTES,
    scoreParams: {
      // Peers on the same host or behind the same NAT legitimately share an IP address.
      IPColocationFactorWeight: 0,
      appSpecificScore: (peer) => (admits(peer) ? 0 : NOT_ADMITTED_SCORE),
      appSpecificWeight: 1,
      topics: Object.fromEntries(topics.map((topic) => [topic, score]))
    }
  }
}

const BEAT_MS = 1_000
const RESTING_BEAT_MS = 10_000
/**
 * The maximum number of heartbeats between the expiry of a backoff and the regrafting of the pruned peer. The library clears
 * expired backoffs every 15 heartbeats.
 */
const FORGOTTEN_BEATS = 17
/** Disables the library's decay timer. We decay scores on each heartbeat instead. */
const NEVER_MS = 2 ** 31 - 1
/** Every score has decayed to zero after this time. Catching up on a longer pause of the process would only block it. */
const MAX_DECAY_MS = 5 * 60_000

/** Members of the library's class that its public interface does not expose. */
interface Beating extends GossipSub {
  readonly opts: { heartbeatInterval: number; mcacheLength: number; pruneBackoff: number }
  readonly score: { background(): void }
  isStarted(): boolean
  runHeartbeat(): void
}

type Components = GossipSubComponents & { events: TypedEventTarget<Libp2pEvents> }

/**
 * Creates a gossipsub service whose heartbeat slows down while there are no recent messages or changes of neighbours.
 * The heartbeat maintains the mesh and advertises recent messages. At its normal rate of once a second, the heartbeat
 * would cause most of an idle peer's wakeups.
 */
export function restingGossipsub(options: Partial<GossipsubOpts>): (components: Components) => GossipSub {
  const create = gossipsub({
    ...options,
    heartbeatInterval: BEAT_MS,
    scoreParams: { ...options.scoreParams, decayInterval: NEVER_MS }
  })
  return (components) => {
    const made = create(components) as Beating
    // Stay active for as long as a message remains in the cache. That period includes the time during which the message is
    // advertised.
    const activeMs = made.opts.mcacheLength * BEAT_MS
    let activeUntil = 0
    let wakeTimer: NodeJS.Timeout | undefined
    const isActive = (): boolean => performance.now() < activeUntil
    Object.defineProperty(made.opts, 'heartbeatInterval', { get: () => (isActive() ? BEAT_MS : RESTING_BEAT_MS) })
    const wake = (forMs = activeMs): void => {
      if (!isActive()) {
        clearTimeout(wakeTimer)
        wakeTimer = setTimeout(() => made.isStarted() && made.runHeartbeat(), BEAT_MS).unref()
      }
      activeUntil = Math.max(activeUntil, performance.now() + forMs)
    }
    for (const event of ['gossipsub:message', 'gossipsub:graft', 'subscription-change'] as const)
      made.addEventListener(event, () => wake())
    for (const event of ['peer:connect', 'peer:disconnect'] as const)
      components.events.addEventListener(event, () => wake())
    made.addEventListener('gossipsub:prune', () => wake(made.opts.pruneBackoff + FORGOTTEN_BEATS * BEAT_MS))
    const publish = made.publish.bind(made)
    made.publish = (...message) => {
      wake()
      return publish(...message)
    }
    let decayedAt = performance.now()
    made.addEventListener('gossipsub:heartbeat', () => {
      // Apply one decay step for each elapsed second.
      decayedAt = Math.max(decayedAt, performance.now() - MAX_DECAY_MS)
      for (; decayedAt + BEAT_MS / 2 < performance.now(); decayedAt += BEAT_MS) made.score.background()
    })
    return made
  }
}

/** Returns the gossipsub service factory for libp2p's configuration. */
export const gossipService = (init: GossipInit): ReturnType<typeof restingGossipsub> =>
  restingGossipsub(gossipOptions(init))

/** The parts of libp2p's node that are used here. */
interface GossipNode {
  getConnections(peer: PeerId): Connection[]
  services: { pubsub?: GossipSub }
}

/** The events that may make a recipient available for the queued messages. */
const FLUSHING_EVENTS = ['subscription-change', 'gossipsub:graft', 'gossipsub:heartbeat'] as const

/** Implements `Gossip` with gossipsub. Published messages wait in a bounded outbox until a subscribed peer is reachable. */
export class GossipsubGossip implements Gossip {
  readonly #node: GossipNode
  readonly #pubsub: GossipSub
  readonly #names: Map<string, GossipTopic>
  readonly #topics: Map<GossipTopic, string>
  readonly #outbox = new Map<string, { topic: GossipTopic; bytes: Uint8Array }>()
  readonly #flush = (): void => this.#publishOutbox()

  #events: GossipEvents | undefined

  constructor(node: GossipNode, fleet: string) {
    const { pubsub } = node.services
    if (pubsub === undefined) throw new Error('the node was created without gossip')
    this.#node = node
    this.#pubsub = pubsub
    this.#topics = new Map(TOPICS.map((topic) => [topic, protocolOf(fleet, topic)]))
    this.#names = new Map(TOPICS.map((topic) => [protocolOf(fleet, topic), topic]))
  }

  /** Whether broadcasts are sent to a peer. */
  admits(peer: string): boolean {
    return this.#events?.admits(peer) ?? true
  }

  start(events: GossipEvents): void {
    this.#events = events
    for (const [name, topic] of this.#names) {
      this.#pubsub.topicValidators.set(name, (from, message) => {
        const { data } = message
        const verdict = data.byteLength > MAX_BYTES[topic] ? 'reject' : events.validate(topic, data, from.toString())
        if (verdict === 'reject') events.rejected(from.toString(), topic)
        return RESULTS[verdict]
      })
      this.#pubsub.subscribe(name)
    }
    this.#pubsub.addEventListener('gossipsub:message', (event: CustomEvent<GossipsubMessage>) => {
      const { propagationSource, msg } = event.detail
      const topic = this.#names.get(msg.topic)
      if (topic !== undefined) events.deliver(propagationSource.toString(), topic, msg.data)
    })
    for (const event of FLUSHING_EVENTS) this.#pubsub.addEventListener(event, this.#flush)
  }

  /** Gossipsub drops messages while no peer is subscribed, so messages are queued here until a peer subscribes. */
  publish(topic: GossipTopic, bytes: Uint8Array): void {
    const id = createHash('sha256').update(topic).update(bytes).digest('hex')
    setAsNewest(this.#outbox, id, { topic, bytes }, MAX_OUTBOX)
    this.#publishOutbox()
  }

  partners(): string[] {
    const [first = [], ...others] = TOPICS.map((topic) => this.#reachable(topic))
    return first.filter((peer) => others.every((peers) => peers.includes(peer)))
  }

  close(): void {
    for (const event of FLUSHING_EVENTS) this.#pubsub.removeEventListener(event, this.#flush)
  }

  #publishOutbox(): void {
    for (const [id, { topic, bytes }] of this.#outbox) {
      if (this.#reachable(topic).length === 0) continue
      this.#outbox.delete(id)
      // If the stream broke or the node is stopping, requeue the message for the next flush.
      this.#pubsub.publish(this.#topics.get(topic)!, bytes).catch(() => this.#outbox.set(id, { topic, bytes }))
    }
  }

  /** Returns the subscribed peers to which we have an outbound stream. A subscription can arrive before that stream is open. */
  #reachable(topic: GossipTopic): string[] {
    const subscribers = this.#pubsub.getSubscribers(this.#topics.get(topic)!)
    const reachable = subscribers.filter((peer) =>
      this.#node
        .getConnections(peer)
        .some((connection) =>
          connection.streams.some((one) => one.direction === 'outbound' && one.protocol.startsWith('/meshsub/'))
        )
    )
    return reachable.map((peer) => peer.toString())
  }
}
