/**
 * Handles the signed documents that an operator submits to this peer (SPEC T5, O12). Each submission is validated, gets
 * a response, and is sent to the fleet at once if it is accepted.
 */

import { Refusal } from '../errors.ts'
import type { Entry } from '../upgrade/manifest.ts'
import type { Components } from './components.ts'
import type { EventOf } from './protocol/events.ts'

type Injection = EventOf<'inject'>

/** @param onLogChange called when the upgrade log has a new entry */
export function acceptSubmission(peer: Components, event: Injection, onLogChange: () => void): void {
  const text = inject(peer, event, onLogChange)
  const { outbox, neighbours, time } = peer.context
  const { antiEntropy } = peer.gossip
  if (text instanceof Refusal) {
    outbox.answer(event.request, text)
    return
  }
  if (event.topic === 'entry' || event.topic === 'statement')
    outbox.send({ type: 'publish', topic: event.topic, bytes: event.bytes })
  outbox.answer(event.request, text)
  antiEntropy.wake(time)
  for (const neighbour of neighbours) antiEntropy.sendSummary(neighbour)
}

/** Checks whether this peer would accept an entry once it has the bundle. The check has no side effects. */
export function checkSubmittedEntry({ host, gossip }: Components, bytes: Uint8Array): Entry | Refusal {
  return host.departure.isGone || host.departure.isRequested ? refuseWhileLeaving() : gossip.ingest.checkEntry(bytes)
}

function inject(peer: Components, { topic, bytes }: Injection, onLogChange: () => void): string | Refusal {
  if (peer.host.departure.isGone) return refuseWhileLeaving()
  switch (topic) {
    case 'entry':
      return injectEntry(peer, bytes, onLogChange)
    case 'statement':
      return injectStatement(peer, bytes)
    case 'acceptance':
    case 'directive':
      return injectDocument(peer, topic, bytes)
    case 'root':
      return peer.gossip.roots.inject(bytes)
  }
}

function injectEntry(peer: Components, bytes: Uint8Array, onLogChange: () => void): string | Refusal {
  const { log } = peer.context
  const { pieces } = peer.retention
  if (peer.host.departure.isRequested) return refuseWhileLeaving()
  const known = log.size
  const result = peer.gossip.ingest.injectEntry(bytes)
  if (result instanceof Refusal) return result
  onLogChange()
  pieces.register(result.manifest.bundle, result.version)
  pieces.onUploaded(result.manifest.bundle.sha256)
  return `version ${result.version} (${result.hash.slice(0, 12)}) ${becomes(log.size > known)}`
}

function injectStatement({ context, gossip }: Components, bytes: Uint8Array): string | Refusal {
  const known = context.statements.size
  const result = gossip.ingest.injectStatement(bytes)
  if (result instanceof Refusal) return result
  return `${result.body.what} ${result.hash.slice(0, 12)} ${becomes(context.statements.size > known)}`
}

function injectDocument({ host }: Components, kind: 'acceptance' | 'directive', bytes: Uint8Array): string | Refusal {
  const documents = host[`${kind}s`]
  if (documents === undefined)
    return new Refusal('Usage', `this peer takes no ${kind}s`, { fix: 'send the request to another peer' })
  const { revision } = documents
  const result = documents.receive(new TextDecoder().decode(bytes), 'operator')
  if (result instanceof Refusal) return result
  const name = `${kind} ${result.hash.slice(0, 12)}`
  if (host.directives?.isSettled(result.hash) === true) return `${name} is settled, and has no further effect`
  return `${name} ${becomes(documents.revision > revision)}`
}

/** A repeated submission changes nothing, and the response says so. */
const becomes = (isNew: boolean): string =>
  isNew ? 'is accepted and being distributed' : 'was known here already, and is being sent again'

const refuseWhileLeaving = (): Refusal =>
  new Refusal('Unreachable', 'this peer is leaving the fleet, or has left it', {
    fix: 'send the request to another peer'
  })
