/**
 * The directives that a peer holds, whether or not it knows their kinds (SPEC T18, T20). The active ones are passed on to every peer
 * that lacks them. A dropped one is deleted only when it can have no further effect, so it does no harm if it is offered again.
 */
import type { Refusal } from '../../../errors.ts'
import { refuseIfFull } from '../../../statements/directive-room.ts'
import { type Directive, hostRemovalOf, MAX_DIRECTIVES, removedBy, runOrderOf } from '../../../statements/statement.ts'
import { runIdOf } from '../../../upgrade/application/migrate-once.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import type { View } from '../../gossip/view.ts'
import { type Annex, abbreviateHash, type DocumentListing, listPassedOn } from '../../protocol/annex.ts'
import type { Trusted } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { RunLedger } from '../applications/run-ledger.ts'
import { AnnexDocuments } from './annex-documents.ts'
import { type DirectiveNeed, expiryOf, judgeDirectives } from './directive-needs.ts'

/** How long a first installation waits for the next of the directives that other peers list. Their lists are not verified. */
const PATIENCE_MS = 30_000

/** The number of settled or unmatched directives that stay on the disk, for the history and in case their subject arrives. */
export const MAX_SPARE_DIRECTIVES = 64

const collectListed = (annexes: readonly Annex[]): Set<string> =>
  new Set(annexes.flatMap(({ directives }) => listPassedOn(directives)))

export class Directives extends AnnexDocuments<Directive> {
  /** Whether other peers list directives that this peer expects to get soon. One of them may remove a service. */
  isBehind = false
  /** The abbreviated hashes that other peers list. Each change creates a new set. */
  listedByOthers: ReadonlySet<string> = new Set()
  /** The directives that are active, oldest first. Some may have lapsed. */
  inForce: readonly Directive[] = []
  readonly #view: View
  readonly #findLedger: () => RunLedger | undefined
  /** Whether some annex has listed a directive that this peer may still lack. */
  #mayLack = false
  #waiting: { readonly revision: number; readonly until: number } | undefined

  constructor(context: PeerContext, gossip: Gossip, findLedger: () => RunLedger | undefined) {
    super('directive', context, gossip)
    this.#view = gossip.view
    this.#findLedger = findLedger
  }

  /** Whether the progress of a run or of an object may let this peer drop a directive. */
  get awaitsProgress(): boolean {
    return this.inForce.some(({ body }) => removedBy(body) === undefined)
  }

  isSettled(hash: string): boolean {
    return [...this.#judge(this.listOthers())].some(([one, need]) => one.hash === hash && need === 'settled')
  }

  override tick(now: number): number {
    const offerAt = super.tick(now) ?? Number.POSITIVE_INFINITY
    const expiries = this.inForce.flatMap(({ body }) => expiryOf(body) ?? [])
    const dropAt = this.context.nowAt(Math.min(...expiries))
    const { revision } = this
    this.#mayLack &&= this.#lacksAny(this.#listExpected())
    if (!this.#mayLack) this.#waiting = undefined
    else if (this.#waiting?.revision !== revision) this.#waiting = { revision, until: now + PATIENCE_MS }
    const until = this.#waiting?.until ?? now
    if (this.isBehind !== now < until) this.context.report('conditions')
    this.isBehind = now < until
    return Math.min(offerAt, dropAt, this.isBehind ? until : Number.POSITIVE_INFINITY)
  }

  protected override onListing(held: readonly string[]): void {
    this.#mayLack ||= this.#lacksAny(held)
  }

  #lacksAny(listed: readonly string[]): boolean {
    const own = new Set([...this.byHash.values()].map(abbreviateHash))
    return listed.some((hash) => !own.has(hash))
  }

  /** The last annex of an offline peer may list directives that the others have dropped since, and that nobody will offer. */
  #listExpected(): string[] {
    const others = this.listOthers()
    const dropped = new Set(others.flatMap(({ directives }) => directives?.dropped ?? []))
    return [...collectListed(others)].filter((hash) => !dropped.has(hash))
  }

  protected override keep(directive: Directive): void {
    super.keep(directive)
    const object = removedBy(directive.body)
    const { removed, takenOff, self } = this.context
    if (object !== undefined && !removed.has(object)) this.context.removed = new Set([...removed, object])
    const local = hostRemovalOf(directive.body)
    if (local?.peer === self) this.context.takenOff = new Set([...takenOff, local.object])
  }

  protected verify(trust: Trusted, text: string): Directive {
    return trust.openDirective(text)
  }

  protected isReader({ obeys }: Annex): boolean {
    return obeys !== undefined
  }

  protected override review(): void {
    const others = this.listOthers()
    const listed = collectListed(others)
    const before = this.listedByOthers
    if (listed.size !== before.size || [...listed].some((hash) => !before.has(hash))) {
      this.listedByOthers = listed
      this.context.report('conditions')
    }
    const needs = this.#judge(others)
    const { all } = this
    this.inForce = all.filter((one) => needs.get(one) === 'active')
    const spare = all.filter((one) => needs.get(one) !== 'dormant' && !this.inForce.includes(one))
    // A directive that another peer lists would only be fetched again.
    for (const one of spare.slice(0, -MAX_SPARE_DIRECTIVES)) if (!listed.has(abbreviateHash(one))) this.evict(one)
  }

  #judge(others: readonly Annex[]): Map<Directive, DirectiveNeed> {
    const { context, all } = this
    const live = new Set([context.annex, ...others].flatMap(({ runs }) => runs?.live?.map(({ run }) => run) ?? []))
    return judgeDirectives(all, { context, view: this.#view, ledger: this.#findLedger(), live })
  }

  /**
   * A later root may vouch for lapsed directives, and dropped ones may become active again, which can bring their number above the
   * limit. The removals come first, because a first installation waits for them.
   */
  protected listNeeded(): Directive[] {
    const valid = this.inForce.filter(({ isLapsed }) => !isLapsed)
    const removals = valid.filter(({ body }) => removedBy(body) !== undefined)
    const others = valid.filter(({ body }) => removedBy(body) === undefined)
    return [...removals, ...others].slice(0, 2 * MAX_DIRECTIVES)
  }

  protected override describe(passedOn: string[], offered: string[]): DocumentListing | undefined {
    const stored = this.all.filter(({ isLapsed }) => !isLapsed).map(abbreviateHash)
    const dropped = stored.filter((hash) => this.listedByOthers.has(hash) && !passedOn.includes(hash))
    if (passedOn.length + dropped.length === 0) return undefined
    const further = passedOn.slice(MAX_DIRECTIVES)
    return {
      held: passedOn.slice(0, MAX_DIRECTIVES),
      offered,
      ...(further.length > 0 && { further }),
      ...(dropped.length > 0 && { dropped: dropped.slice(-MAX_DIRECTIVES) })
    }
  }

  /** Lapsed directives do not count, because a peer that has joined since lacks them. */
  protected makeRoom({ body }: Directive): Refusal | undefined {
    const others = this.listOthers()
    const overridden = runOrderOf(body)?.overrides ?? []
    const staying = [...this.#judge(others)]
      .filter(([one, need]) => need === 'active' && !one.isLapsed)
      .filter(([one]) => !overridden.includes(runIdOf(one)))
      .map(([one]) => one.body)
    return refuseIfFull(staying, body)
  }
}
