/**
 * The directives that a peer holds, whether or not it knows their kinds (SPEC T18). They apply forever, so none is evicted, and
 * each is passed on to every peer that lacks it.
 */
import { Refusal } from '../../../errors.ts'
import { type Directive, MAX_DIRECTIVES, removedBy } from '../../../statements/statement.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import { type Annex, abbreviateHash } from '../../protocol/annex.ts'
import type { Trusted } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { AnnexDocuments } from './annex-documents.ts'

/** How long a first installation waits for the next of the directives that other peers list. Their lists are not verified. */
const PATIENCE_MS = 30_000

export class Directives extends AnnexDocuments<Directive> {
  /** Whether other peers list directives that this peer expects to get soon. One of them may remove a service. */
  isBehind = false
  /** Whether some annex has listed a directive that this peer may still lack. */
  #mayLack = false
  #waiting: { readonly revision: number; readonly until: number } | undefined

  constructor(context: PeerContext, gossip: Gossip) {
    super('directive', context, gossip)
  }

  override tick(now: number): number | undefined {
    const offerAt = super.tick(now)
    const { revision } = this
    this.#mayLack &&= this.#lacksAny(this.listHeldByOthers())
    if (!this.#mayLack) this.#waiting = undefined
    else if (this.#waiting?.revision !== revision) this.#waiting = { revision, until: now + PATIENCE_MS }
    const until = this.#waiting?.until ?? now
    if (this.isBehind !== now < until) this.context.report('conditions')
    this.isBehind = now < until
    return this.isBehind ? Math.min(until, offerAt ?? until) : offerAt
  }

  protected override onListing(held: readonly string[]): void {
    this.#mayLack ||= this.#lacksAny([held])
  }

  #lacksAny(lists: readonly (readonly string[])[]): boolean {
    const own = new Set(this.all.map(abbreviateHash))
    return lists.some((held) => held.some((hash) => !own.has(hash)))
  }

  protected override keep(directive: Directive): void {
    super.keep(directive)
    const object = removedBy(directive.body)
    const { removed } = this.context
    if (object !== undefined && !removed.has(object)) this.context.removed = new Set([...removed, object])
  }

  protected verify(trust: Trusted, text: string): Directive {
    return trust.openDirective(text)
  }

  protected isReader({ obeys }: Annex): boolean {
    return obeys !== undefined
  }

  /** A later root may vouch for lapsed directives, and so bring their number above the limit. */
  protected listNeeded(): Directive[] {
    return this.all.filter(({ isLapsed }) => !isLapsed).slice(0, MAX_DIRECTIVES)
  }

  /**
   * Lapsed directives do not count, because a peer that has joined since lacks them. The keys of the other roles may be kept online,
   * so together they get only half of the places.
   */
  protected makeRoom({ body }: Directive): Refusal | undefined {
    const counted = this.listNeeded()
    const ofOthers = counted.filter((one) => one.body.role !== 'operator')
    const isShareUsed = body.role !== 'operator' && ofOthers.length >= MAX_DIRECTIVES / 2
    if (counted.length < MAX_DIRECTIVES && !isShareUsed) return undefined
    const held = isShareUsed
      ? `${ofOthers.length} directives of roles other than "operator"`
      : `${counted.length} directives`
    return new Refusal('Oversize', `the fleet already has ${held}, which is the limit, and none is ever dropped`, {
      fix: 'move the services that you still need to a new fleet'
    })
  }
}
