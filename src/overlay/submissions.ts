/**
 * Handles the entries, statements and roots that an operator submits to this peer (SPEC T5, T10, O12). Each submission is
 * validated, gets a response, and is sent to the fleet at once if it is accepted.
 */

import { PHRASES } from '../earlier-releases.ts'
import { Refusal } from '../errors.ts'
import type { Entry } from '../upgrade/manifest.ts'
import type { Components } from './components.ts'
import type { Event } from './protocol/events.ts'

type Injection = Extract<Event, { type: 'inject' }>

export class Submissions {
  readonly #components: Components
  readonly #onLogChange: () => void

  /** @param onLogChange called when the upgrade log has a new entry */
  constructor(components: Components, onLogChange: () => void) {
    this.#components = components
    this.#onLogChange = onLogChange
  }

  accept(event: Injection, now: number): void {
    const text = this.#inject(event)
    const { outbox, neighbours } = this.#components.context
    const { antiEntropy } = this.#components.gossip
    if (text instanceof Refusal) {
      outbox.send({ type: 'answer', request: event.request, ok: false, refusal: text.code, text: text.message })
      return
    }
    if (event.topic !== 'root') outbox.send({ type: 'publish', topic: event.topic, bytes: event.bytes })
    outbox.send({ type: 'answer', request: event.request, ok: true, text })
    antiEntropy.wake(now)
    for (const peer of neighbours) antiEntropy.sendSummary(peer)
  }

  /** Checks whether this peer would accept an entry once it has the bundle. The check has no side effects. */
  checkEntry(bytes: Uint8Array): Entry | Refusal {
    const { host, gossip } = this.#components
    return host.departure.isGone || host.departure.isOrdered ? leaves() : gossip.ingest.checkEntry(bytes)
  }

  #inject(event: Injection): string | Refusal {
    if (this.#components.host.departure.isGone) return leaves()
    switch (event.topic) {
      case 'entry':
        return this.#entry(event.bytes)
      case 'statement':
        return this.#statement(event.bytes)
      case 'root':
        return this.#components.gossip.roots.inject(event.bytes)
    }
  }

  #entry(bytes: Uint8Array): string | Refusal {
    const { log } = this.#components.context
    const { pieces } = this.#components.retention
    if (this.#components.host.departure.isOrdered) return leaves()
    const known = log.size
    const result = this.#components.gossip.ingest.injectEntry(bytes)
    if (result instanceof Refusal) return result
    this.#onLogChange()
    pieces.register(result.manifest.bundle, result.version)
    pieces.onUploaded(result.manifest.bundle.sha256)
    return `version ${result.version} (${result.hash.slice(0, 12)}) ${becomes(log.size > known)}`
  }

  #statement(bytes: Uint8Array): string | Refusal {
    const { statements } = this.#components.context
    const known = statements.size
    const result = this.#components.gossip.ingest.injectStatement(bytes)
    if (result instanceof Refusal) return result
    return `${result.body.what} ${result.hash.slice(0, 12)} ${becomes(statements.size > known)}`
  }
}

/** A repeated submission changes nothing, and the response says so. */
const becomes = (isNew: boolean): string =>
  isNew ? 'is accepted and being distributed' : `${PHRASES.alreadyKnown}, and is being sent again`

const leaves = (): Refusal =>
  new Refusal('Unreachable', 'this peer is leaving the fleet, or has left it', { fix: 'send it to another peer' })
