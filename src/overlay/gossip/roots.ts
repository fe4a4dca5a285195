/**
 * This peer's copy of the chain of trust roots (SPEC T13 to T16, O27). As in TUF, each root signs the next root, and a peer
 * never returns to an older root.
 *
 * If two valid roots have the same version, the peer keeps the root that it saw first and raises an alarm. It also raises an
 * alarm two weeks before the newest root expires, and again at the expiry.
 */
import { attempt, Refusal } from '../../errors.ts'
import { advise, formatRemedy, upstart } from '../../remedy.ts'
import { SmallMap, SmallSet } from '../../small-map.ts'
import type { Head } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { Trusted, TrustedRoot } from '../protocol/events.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { rootKey } from '../protocol/snapshot.ts'
import type { PeerHistory } from './peer-history.ts'

/**
 * How many broadcasts with unknown keys a neighbour may send before it is blamed. A few are tolerated, because a newer root
 * from that neighbour may still be in transit (SPEC O27).
 */
const MAX_UNKNOWN_KEYS = 4
/** The maximum number of forks that are remembered, so that each raises only one alarm. */
const MAX_FORKS = 8
/**
 * The alarm, the status and `doctor` start to warn this long before a root expires. This gives the key holders time to sign the
 * next root.
 */
export const ROOT_WARNING_MS = 14 * 24 * 3_600_000
/** The maximum number of hashes that an alarm lists. */
const MAX_NAMED = 4

/** How another peer's newest root relates to this peer's. `rival` means that it is on another branch. */
export type RootOrder = 'same' | 'behind' | 'ahead' | 'rival'

export type ReceivedRoot =
  /** `orphan` means that this peer lacks some of the preceding roots. */
  { what: 'new' | 'known' | 'orphan' } | { what: 'forged'; refusal: Refusal }

export class Roots {
  readonly #context: PeerContext
  readonly #history: PeerHistory
  #trust: Trusted
  /** The number of persisted roots. It includes the first root, which always comes from the configuration. */
  #persisted = 1
  /**
   * The version of the last root that raised an expiry warning. 0.5 is added to the version once the root has expired and a
   * second alarm has been raised.
   */
  #warned = 0
  /** The descriptions of the known forks of the chain. */
  #forks: SmallSet<string> | undefined
  /** The number of broadcasts with unknown keys from each neighbour. */
  #unknownKeys: SmallMap<string, number> | undefined

  constructor(context: PeerContext, history: PeerHistory) {
    this.#context = context
    this.#history = history
    this.#trust = context.authority.trust
  }

  get trust(): Trusted {
    return this.#trust
  }

  get head(): Head {
    const { version, hash } = this.#trust.root
    return { version, hash }
  }

  /** The `root` field for messages. It is omitted for the first root, which every peer has. */
  get headField(): { root?: Head } {
    return this.#trust.root.version === 1 ? {} : { root: this.head }
  }

  compare(theirs: Head | undefined): RootOrder {
    const { roots } = this.#trust
    const version = theirs?.version ?? 1
    if (version > roots.length) return 'ahead'
    if (theirs !== undefined && roots[version - 1]?.hash !== theirs.hash) return 'rival'
    return version === roots.length ? 'same' : 'behind'
  }

  /** Returns the roots that a peer lacks if its newest root is `theirs`. After a fork, returns the root that proves the fork. */
  missingAt(theirs: Head | undefined): Uint8Array[] {
    const version = theirs?.version ?? 1
    const { roots } = this.#trust
    const order = this.compare(theirs)
    // A peer that is ahead on another branch needs this peer's root to detect the fork (SPEC T15).
    if (order === 'rival' || (order === 'ahead' && this.#forks !== undefined))
      return [(roots[version - 1] ?? this.#trust.root).bytes]
    return roots.slice(version).map((root) => root.bytes)
  }

  receive(bytes: Uint8Array): ReceivedRoot {
    const next = attempt(() => this.#trust.withRoot(bytes))
    if (next instanceof Refusal) {
      if (next.code === 'StaleParent') return { what: 'orphan' }
      if (next.code !== 'Fork') return { what: 'forged', refusal: next }
      this.#onFork(next.message)
      return { what: 'known' }
    }
    if (next === this.#trust) return { what: 'known' }
    this.#trust = next
    this.#persist(this.#trust.root)
    this.#noteFields()
    this.#context.report('root')
    this.#history.addReceived(this.#trust.root.hash)
    this.#unknownKeys = undefined
    this.#warnOfLapsed()
    return { what: 'new' }
  }

  /** Restores the persisted roots, oldest first. The configuration may contain newer roots; see `persist`. */
  restore(persisted: readonly Uint8Array[]): void {
    for (const bytes of persisted) this.#trust = this.#trust.withRoot(bytes)
    this.#persisted = persisted.length + 1
  }

  /** Persists the roots from the configuration too, because the configuration may contain fewer roots at the next start. */
  persist(): void {
    for (const root of this.#trust.roots.slice(this.#persisted)) this.#persist(root)
    this.#noteFields()
  }

  #noteFields(): void {
    const { version, unknown } = this.#trust.root
    this.#context.noteFields({ key: 'root', what: `root ${version}`, unknown })
  }

  #persist(root: TrustedRoot): void {
    this.#context.outbox.persist(rootKey(root), root.bytes)
    this.#persisted = root.version
  }

  /** Adds a root that an operator has submitted, and returns the response for the operator. */
  inject(bytes: Uint8Array): string | Refusal {
    const next = attempt(() => this.#trust.withRoot(bytes))
    if (next instanceof Refusal) return next
    const { root } = next
    if (next === this.#trust)
      return `root ${root.version} (${root.hash.slice(0, 12)}) is still the newest root on this peer; the submitted root was already known`
    if (root.expires <= this.#context.unixTime() && root.version > this.#trust.root.version)
      return new Refusal('Expired', `root ${root.version} has expired`, { fix: 'create a root with a later expiry' })
    this.receive(bytes)
    return `root ${root.version} (${root.hash.slice(0, 12)}) is accepted and being distributed`
  }

  /** Whether to tolerate a broadcast with unknown keys, because the neighbour may have a newer root that contains them. */
  toleratesUnknownKey(peer: string): boolean {
    // The map is created on demand, because most peers never need it.
    this.#unknownKeys ??= new SmallMap()
    const count = (this.#unknownKeys.get(peer) ?? 0) + 1
    this.#unknownKeys.set(peer, count)
    return count <= MAX_UNKNOWN_KEYS
  }

  forget(peer: string): void {
    this.#unknownKeys?.delete(peer)
  }

  /** Omits lapsed entries and the entries that depend on them (SPEC T14). @param entries must list parents before their children */
  withoutLapsed(entries: readonly Entry[]): Entry[] {
    const withheld = new Set<string>()
    return entries.filter(({ hash, parent, bytes, manifest }) => {
      const isOrphan = withheld.has(parent) || (manifest.replaces?.some((one) => withheld.has(one)) ?? false)
      if (!isOrphan && this.#trust.covers('entry', bytes)) return true
      withheld.add(hash)
      return false
    })
  }

  /** Returns the hashes of the stored entries and statements that the newest root no longer covers (SPEC T14). */
  lapsed(): string[] {
    const { log, statements } = this.#context
    const entries = [...log.entries()].filter((one) => !this.#trust.covers('entry', one.bytes))
    const signed = [...statements.all()].filter((one) => !this.#trust.covers('statement', one.bytes))
    return [...entries, ...signed].map((one) => one.hash)
  }

  /** Raises one alarm before the newest root expires, and another after (SPEC T16). Returns the time of the next check. */
  tick(now: number): number {
    const { version, expires } = this.#trust.root
    const warnsAt = expires - ROOT_WARNING_MS
    const time = this.#context.unixTime()
    const next = now - time + ([warnsAt, expires].find((at) => at > time) ?? Number.POSITIVE_INFINITY)
    const warning = time >= expires ? version + 0.5 : version
    if (time < warnsAt || this.#warned >= warning) return next
    this.#warned = warning
    const text =
      time >= expires
        ? `root ${version} has expired, so peers accept no new upgrades, although objects keep serving`
        : `root ${version} expires at ${new Date(expires).toISOString()}, and peers will then accept no new upgrades`
    const fix = advise('repair', 'have the key holders sign the next root', upstart`root rotate --sign ROOTKEY`)
    this.#context.outbox.alarm(time >= expires ? 'RootExpired' : 'RootExpires', `${text}; ${formatRemedy(fix)}`)
    return next
  }

  #onFork(text: string): void {
    this.#forks ??= new SmallSet()
    if (this.#forks.has(text) || this.#forks.size >= MAX_FORKS) return
    this.#forks.add(text)
    this.#context.outbox.alarm('Fork', text)
  }

  #warnOfLapsed(): void {
    const lapsed = this.lapsed()
    if (lapsed.length === 0) return
    const named = lapsed.slice(0, MAX_NAMED).map((hash) => hash.slice(0, 12))
    const text = `root ${this.#trust.root.version} does not cover ${lapsed.length} stored entries or statements (${named.join(', ')}): they stay in force on this peer, but are not forwarded until a later root vouches for them`
    this.#context.outbox.alarm('Lapsed', text)
  }
}
