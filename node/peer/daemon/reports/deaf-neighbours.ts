/**
 * Notices a neighbour that ignores this peer. In a private fleet, a peer that does not accept this peer's ticket drops
 * all its messages. It is connected, so it does not count as unreachable, but it never learns that it was accepted as a
 * neighbour, and keeps asking.
 */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { Message } from '../../../../src/overlay/protocol/messages.ts'
import type { OwnProblem } from '../../status/problems/kinds.ts'

/** A peer repeats its request after 5 s without a response. One repetition may be due to a slow link. */
const UNHEARD_REQUESTS = 3
/** A clock counts as wrong if it is further ahead than this. */
const MAX_AHEAD_MS = 5 * 60_000
/** These messages are sent even to a peer whose ticket is not accepted, so they do not prove that the sender listens. */
const TO_STRANGERS: ReadonlySet<Message['kind']> = new Set(['ticket', 'want'])

type Core = Pick<PeerQueries, 'neighbours' | 'view' | 'annexOf' | 'admission'>

export class DeafNeighbours {
  readonly #core: Core
  readonly #now: () => number
  /**
   * How often each peer has asked to become a neighbour since it last sent anything else. Its name is kept too, because the annex
   * of its previous run is dropped, and it sends no new one.
   */
  readonly #askers = new Map<string, { requests: number; name: string | undefined }>()

  /** @param now returns the wall-clock time in milliseconds */
  constructor(core: Core, now: () => number) {
    this.#core = core
    this.#now = now
  }

  /** Called before the core handles the message. */
  onMessage(from: string, message: Message): void {
    if (message.kind === 'neighbour' && message.what === 'ask') {
      const known = this.#core.neighbours.has(from) ? this.#askers.get(from) : undefined
      const name = known?.name ?? this.#core.annexOf(from).name
      this.#askers.set(from, { requests: (known?.requests ?? 0) + 1, name })
    } else if (!TO_STRANGERS.has(message.kind)) this.#askers.delete(from)
  }

  *problems(): Iterable<OwnProblem> {
    const { admission } = this.#core
    // A neighbour is right to ignore a peer whose ticket has expired or was revoked.
    if (admission.own !== undefined && !admission.isGood(admission.own)) return
    for (const [other, { requests, name = '' }] of this.#askers) {
      if (!this.#core.neighbours.has(other)) this.#askers.delete(other)
      else if (requests >= UNHEARD_REQUESTS) yield this.#describe(other, name)
    }
  }

  #describe(other: string, name: string): OwnProblem {
    // A peer takes its incarnation from its clock when it starts, in seconds.
    const started = new Date((this.#core.view.get(other)?.incarnation ?? 0) * 1000)
    const isClockAhead = started.getTime() - this.#now() > MAX_AHEAD_MS
    const shown = isClockAhead
      ? { detail: `it showed ${started.toISOString().slice(0, 16)}Z when that peer started` }
      : {}
    return {
      kind: 'ignored',
      subject: { name: other },
      severity: 'bad',
      facts: { other, name, isClockAhead },
      ...shown
    }
  }
}
