/**
 * Stores and spreads the signed documents that travel in annexes. A peer lists
 * the documents that it passes on, and offers those that another peer does not list. An annex has room for only a few, so the others
 * take turns. `acceptances.ts` and `directives.ts` say which documents are passed on, and what happens when the store is full.
 */

import type { AnnexDocument } from '../../../canonical-json.ts'
import { attempt, Refusal } from '../../../errors.ts'
import { checkRequired } from '../../../unknown-fields.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import {
  type Annex,
  abbreviateHash,
  changedFields,
  type DocumentListing,
  jsonBytes,
  listPassedOn,
  listReceived,
  MAX_OFFERED
} from '../../protocol/annex.ts'
import type { Trusted } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { hasLeft, isWrittenOff, type PeerRecord } from '../../protocol/record.ts'
import { entriesUnder, type Snapshot } from '../../protocol/snapshot.ts'

/** The share of the annex for offers. A larger document is offered alone. */
const OFFER_BYTES = 1_800
/** How long an offer stands while others wait. The time doubles while nobody takes anything, because the peers in need may be down. */
const MIN_OFFER_MS = 5_000
const MAX_OFFER_MS = 600_000

export type DocumentSource = 'operator' | 'annex'

export abstract class AnnexDocuments<Document extends AnnexDocument<{ readonly sequence: number }>> {
  /** Rises whenever a document is stored or evicted. */
  revision = 0
  protected readonly context: PeerContext
  protected readonly byHash = new Map<string, Document>()
  /** The prefix of the documents' keys in the snapshot. The plural is their field in the annex. */
  readonly #kind: 'acceptance' | 'directive'
  readonly #gossip: Gossip
  /** The roots against which the stored documents, and the offers in the annexes of `#read`, were verified. */
  #trust: Trusted | undefined
  #read = new WeakSet<Annex>()
  /** `gaps` counts the pairs of a peer and a document that it lacks. `first` is the position at which the offer starts. */
  #offer = { gaps: 0, first: 0, lastsMs: MIN_OFFER_MS, endsAt: 0 }

  constructor(kind: 'acceptance' | 'directive', context: PeerContext, gossip: Gossip) {
    this.#kind = kind
    this.context = context
    this.#gossip = gossip
  }

  /** @throws Refusal if no root accepts the document */
  protected abstract verify(trust: Trusted, text: string): Document
  /** Whether the author of an annex reads these documents. A lean peer does not. */
  protected abstract isReader(annex: Annex): boolean
  /** Lists the documents that other peers should have. */
  protected abstract listNeeded(): Document[]
  /** Makes room for a new document, or returns why there is none. */
  protected abstract makeRoom(document: Document, source: DocumentSource): Refusal | undefined

  protected keep(document: Document): void {
    this.byHash.set(document.hash, document)
  }

  protected evict({ hash }: Document): void {
    this.context.outbox.forget(`${this.#kind}/${hash}`)
    this.byHash.delete(hash)
    this.revision += 1
  }

  /** The stored documents, oldest first. */
  get all(): Document[] {
    return [...this.byHash.values()].sort((a, b) => a.body.sequence - b.body.sequence)
  }

  /** Like a statement, a stored document still applies after it has lapsed. One whose root the disk has lost is fetched again. */
  restore(snapshot: Snapshot): void {
    for (const [, text] of entriesUnder(snapshot, `${this.#kind}/`)) {
      const opened = this.#open(text as string)
      if (!(opened instanceof Refusal)) this.keep(opened)
    }
  }

  /** Verifies and stores a document from an operator or from an annex. */
  receive(text: string, source: DocumentSource): Document | Refusal {
    const opened = this.#open(text)
    if (opened instanceof Refusal) return opened
    if (opened.isLapsed)
      return new Refusal('Lapsed', `the ${this.#kind} is signed with keys that the newest root no longer accepts`, {
        fix: 'create it again, and sign it with keys of the newest root'
      })
    const { hash, unknown } = opened
    const what = `${this.#kind} ${hash.slice(0, 12)}`
    if (source === 'annex') this.context.noteFields({ key: hash, what, unknown })
    const tooOld = attempt(() => checkRequired(what, unknown))
    if (tooOld instanceof Refusal) return tooOld
    const known = this.byHash.get(hash)
    if (known?.isLapsed === false) return known
    const refusal = known === undefined ? this.makeRoom(opened, source) : undefined
    if (refusal !== undefined) return refusal
    this.keep(opened)
    this.revision += 1
    this.context.outbox.persist(`${this.#kind}/${opened.hash}`, opened.text)
    this.#gossip.history.addReceived(opened.hash)
    this.context.report('signed')
    return opened
  }

  /** Takes what other peers offer, and updates the annex. Returns the time of the next offer, if one is waiting. */
  tick(now: number): number | undefined {
    this.#takeOffers()
    if (this.byHash.size === 0) return undefined
    const { context } = this
    const field = `${this.#kind}s` as const
    this.review?.()
    const needed = this.listNeeded()
    const held = needed.map(abbreviateHash)
    const lists = this.listOthers().map((annex) => listReceived(annex[field]))
    const gaps = held.map((hash) => lists.filter((list) => !list.includes(hash)).length)
    const wanted = needed.filter((_, at) => gaps[at]! > 0).map(({ text }) => text)
    const total = gaps.reduce((sum, count) => sum + count, 0)
    const offered = this.#chooseOffer(wanted, total, now)
    const before = context.annex
    const listing = this.describe(held, offered)
    if (JSON.stringify(listing) !== JSON.stringify(before[field]))
      context.annex = changedFields(before, { [field]: listing })
    if (context.annex !== before) context.report('conditions')
    return offered.length < wanted.length ? this.#offer.endsAt : undefined
  }

  /** Called after the offers have been taken, and before the annex is updated. */
  protected review?(): void

  protected describe(held: string[], offered: string[]): DocumentListing | undefined {
    return held.length === 0 ? undefined : { held, offered }
  }

  /** Lists the peers that read these documents, including this peer. A peer that was written off counts while it is connected. */
  protected listPeers(): PeerRecord[] {
    const { context } = this
    const records = this.#gossip.view.all().map(({ record }) => record)
    return records.filter((one) => {
      const annex = this.#annexOf(one.peer)
      if (annex === undefined || !this.isReader(annex) || hasLeft(one)) return false
      return !isWrittenOff(one, context.statements) || context.isConnected(one.peer)
    })
  }

  /** Returns the annexes of the other peers that read these documents. */
  protected listOthers(): Annex[] {
    const others = this.listPeers().filter(({ peer }) => peer !== this.context.self)
    return others.map(({ peer }) => this.#annexOf(peer)!)
  }

  #takeOffers(): void {
    const { roots, view } = this.#gossip
    if (this.#trust !== roots.trust) {
      this.#trust = roots.trust
      this.#read = new WeakSet()
      for (const one of this.all) {
        const opened = this.#open(one.text)
        this.keep(opened instanceof Refusal ? { ...one, isLapsed: true } : opened)
      }
    }
    if (!view.annexes.listsDocuments) return
    const field = `${this.#kind}s` as const
    for (const { record } of view.all()) {
      const annex = this.#annexOf(record.peer)
      if (annex?.[field] === undefined || this.#read.has(annex)) continue
      this.#read.add(annex)
      this.onListing?.(listPassedOn(annex[field]))
      // Nobody is blamed for a refused offer: its author may know other roots, and those who forward an annex do not check it.
      for (const text of annex[field].offered)
        if (![...this.byHash.values()].some((one) => one.text === text)) this.receive(text, 'annex')
    }
  }

  /** Called with the list of each new annex, before its offers are taken. */
  protected onListing?(held: readonly string[]): void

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

  #annexOf(peer: string): Annex | undefined {
    return this.#gossip.view.annexes.get(peer)?.annex
  }

  #open(text: string): Document | Refusal {
    return attempt(() => this.verify(this.#gossip.roots.trust, text))
  }
}

/** Returns as many documents as fit, starting at position `first` and wrapping around. */
function fitOffer(wanted: readonly string[], first: number): string[] {
  const offer = wanted.slice(0, MAX_OFFERED).map((_, at) => wanted[(first + at) % wanted.length]!)
  while (offer.length > 1 && jsonBytes(offer) > OFFER_BYTES) offer.pop()
  return offer
}
