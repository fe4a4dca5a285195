/**
 * Stores and spreads the documents that `upstart accept --only` signs (SPEC L24). They travel in annexes, which earlier releases
 * forward without reading them. While a version is rolling out, a peer lists the acceptances that it holds for that version, and
 * offers those that another peer does not list. An annex has room for only a few, so the others take turns.
 */
import { attempt, Refusal } from '../../errors.ts'
import { advise, upstart } from '../../remedy.ts'
import { type Acceptance, MAX_ACCEPTANCES } from '../../upgrade/peer-rehearsal.ts'
import type { Gossip } from '../gossip/gossip-components.ts'
import { type Annex, changedFields, HELD_HASH_LENGTH, jsonBytes, MAX_OFFERED } from '../protocol/annex.ts'
import type { Trusted } from '../protocol/events.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft, isWrittenOff, type PeerRecord } from '../protocol/record.ts'
import { entriesUnder, type Snapshot } from '../protocol/snapshot.ts'
import { forbidden } from './target.ts'

const KEYS = 'acceptance/'
/** The share of the annex for offers. A larger acceptance is offered alone. */
const OFFER_BYTES = 1_800
/** How long an offer stands while others wait. The time doubles while nobody takes anything, because the peers in need may be down. */
const [MIN_OFFER_MS, MAX_OFFER_MS] = [5_000, 600_000]

const abbreviate = ({ hash }: Acceptance): string => hash.slice(0, HELD_HASH_LENGTH)

export class Acceptances {
  /** Rises whenever an acceptance is stored. */
  revision = 0
  readonly #context: PeerContext
  readonly #gossip: Gossip
  readonly #byHash = new Map<string, Acceptance>()
  /** The roots against which the stored acceptances, and the offers in the annexes of `#read`, were verified. */
  #trust: Trusted | undefined
  #read = new WeakSet<Annex>()
  /** `gaps` counts the pairs of a peer and an acceptance that it lacks. `first` is the position at which the offer starts. */
  #offer = { gaps: 0, first: 0, lastsMs: MIN_OFFER_MS, endsAt: 0 }

  constructor(context: PeerContext, gossip: Gossip) {
    this.#context = context
    this.#gossip = gossip
  }

  /** The stored acceptances, oldest first. */
  get all(): Acceptance[] {
    return [...this.#byHash.values()].sort((a, b) => a.body.sequence - b.body.sequence)
  }

  has(entry: string, id: string): boolean {
    return [...this.#byHash.values()].some(({ body }) => body.target === entry && body.ids.includes(id))
  }

  /** Like a statement, a stored acceptance still applies after it has lapsed. One whose root the disk has lost is fetched again. */
  restore(snapshot: Snapshot): void {
    for (const [, text] of entriesUnder(snapshot, KEYS)) {
      const opened = this.#open(text as string)
      if (!(opened instanceof Refusal)) this.#byHash.set(opened.hash, opened)
    }
  }

  /** Verifies and stores an acceptance from an operator or from an annex. */
  receive(text: string): Acceptance | Refusal {
    const opened = this.#open(text)
    if (opened instanceof Refusal) return opened
    if (opened.isLapsed)
      return new Refusal('Lapsed', 'the acceptance is signed with keys that the newest root no longer accepts', {
        fix: 'create it again, and sign it with keys of the newest root'
      })
    const known = this.#byHash.get(opened.hash)
    if (known?.isLapsed === false) return known
    if (known === undefined && !this.#makeRoom())
      return new Refusal('Oversize', `this peer already holds ${MAX_ACCEPTANCES} acceptances for unfinished versions`, {
        fix: advise(
          'replace',
          'declare the intended changes in a new version, and abort this one',
          upstart`abort ${opened.body.target}`
        )
      })
    this.#byHash.set(opened.hash, opened)
    this.revision += 1
    this.#context.outbox.persist(`${KEYS}${opened.hash}`, opened.text)
    this.#gossip.history.addReceived(opened.hash)
    this.#context.report('signed')
    return opened
  }

  /** Takes what other peers offer, and updates the annex. Returns the time of the next offer, if one is waiting. */
  tick(now: number): number | undefined {
    const context = this.#context
    this.#takeOffers()
    if (this.#byHash.size === 0) return undefined
    const needed = this.#listNeeded()
    const lists = this.#listPeers().flatMap(({ peer }) =>
      peer === context.self ? [] : [this.#annexOf(peer)!.acceptances?.held ?? []]
    )
    const gaps = needed.map(abbreviate).map((hash) => lists.filter((held) => !held.includes(hash)).length)
    const wanted = needed.filter((_, at) => gaps[at]! > 0).map(({ text }) => text)
    const total = gaps.reduce((sum, count) => sum + count, 0)
    const offered = this.#chooseOffer(wanted, total, now)
    const before = context.annex
    const acceptances = needed.length === 0 ? undefined : { held: needed.map(abbreviate), offered }
    if (acceptances !== before.acceptances) context.annex = changedFields(before, { acceptances })
    if (context.annex !== before) context.report('conditions')
    return offered.length < wanted.length ? this.#offer.endsAt : undefined
  }

  #takeOffers(): void {
    const { roots, view } = this.#gossip
    if (this.#trust !== roots.trust) {
      this.#trust = roots.trust
      this.#read = new WeakSet()
      for (const one of this.all) {
        const opened = this.#open(one.text)
        this.#byHash.set(one.hash, opened instanceof Refusal ? { ...one, isLapsed: true } : opened)
      }
    }
    for (const { record } of view.all()) {
      const annex = this.#annexOf(record.peer)
      if (annex?.acceptances === undefined || this.#read.has(annex)) continue
      this.#read.add(annex)
      // Nobody is blamed for a refused offer: its author may know other roots, and those who forward an annex do not check it.
      for (const text of annex.acceptances.offered)
        if (![...this.#byHash.values()].some((one) => one.text === text)) this.receive(text)
    }
  }

  #chooseOffer(wanted: readonly string[], gaps: number, now: number): string[] {
    const { first, lastsMs, endsAt } = this.#offer
    const { length } = fitOffer(wanted, first)
    if (gaps !== this.#offer.gaps) this.#offer = { gaps, first, lastsMs: MIN_OFFER_MS, endsAt: now + MIN_OFFER_MS }
    else if (length < wanted.length && endsAt <= now) {
      const next = (first % wanted.length) + length
      const nextMs = next < wanted.length ? lastsMs : Math.min(MAX_OFFER_MS, 2 * lastsMs)
      this.#offer = { gaps, first: next, lastsMs: nextMs, endsAt: now + nextMs }
    }
    return fitOffer(wanted, this.#offer.first)
  }

  /** Lists the acceptances that may be forwarded, and whose version some known peer has yet to install. */
  #listNeeded(): Acceptance[] {
    const { schema } = this.#context.log
    const peers = this.#listPeers()
    const isRollingOut = (entry: string): boolean =>
      [...schema.lineages.keys()].some((object) => {
        const version = schema.versions(object).find((one) => one.entry.hash === entry)?.version ?? 0
        return peers.some(({ objects }) => (objects[object]?.version ?? version) < version)
      }) && forbidden(this.#context, entry) === undefined
    const entries = [...new Set(this.all.map(({ body }) => body.target))].filter(isRollingOut)
    return this.all.filter(({ body, isLapsed }) => !isLapsed && entries.includes(body.target))
  }

  /** Lists the peers of the fleet that read acceptances, including this peer. */
  #listPeers(): PeerRecord[] {
    const records = this.#gossip.view.all().map(({ record }) => record)
    return records.filter(
      (one) =>
        this.#annexOf(one.peer)?.takesAcceptances === true &&
        !hasLeft(one) &&
        !isWrittenOff(one, this.#context.statements)
    )
  }

  /** Drops the oldest acceptance that is no longer needed if the store is full. Returns false if there is still no room. */
  #makeRoom(): boolean {
    if (this.#byHash.size < MAX_ACCEPTANCES) return true
    const needed = this.#listNeeded()
    const spare = this.all.find((one) => !needed.includes(one))
    if (spare === undefined) return false
    this.#context.outbox.forget(`${KEYS}${spare.hash}`)
    return this.#byHash.delete(spare.hash)
  }

  #annexOf(peer: string): Annex | undefined {
    return this.#gossip.view.annexes.get(peer)?.annex
  }

  #open(text: string): Acceptance | Refusal {
    return attempt(() => this.#gossip.roots.trust.openAcceptance(text))
  }
}

/** Returns as many acceptances as fit, starting at position `first` and wrapping around. */
function fitOffer(wanted: readonly string[], first: number): string[] {
  const offer = wanted.slice(0, MAX_OFFERED).map((_, at) => wanted[(first + at) % wanted.length]!)
  while (offer.length > 1 && jsonBytes(offer) > OFFER_BYTES) offer.pop()
  return offer
}
