/**
 * Keeps peers whose release is too old out of the overlay, and reports them (SPEC J3).
 *
 * Such a peer stays connected, but the core counts it as gone and gets none of its messages. Hanging up would make it dial again at
 * once, forever. The connection is also the proof that the peer is running: a refusal ends with it, and nothing is stored.
 */

import type { Logger } from 'pino'
import { attempt, Refusal } from '../../../../src/errors.ts'
import { shortPeer } from '../../../../src/format.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { Authority } from '../../../../src/overlay/protocol/events.ts'
import type { Message } from '../../../../src/overlay/protocol/messages.ts'
import { isTooOld, refuseOldHosts } from '../../../../src/supported-releases.ts'
import { hostAndPort } from '../../network/dial-failure.ts'
import type { Network, NetworkHandlers } from '../../network/network.ts'
import { Inbound } from '../../network/peer-session.ts'
import type { Wire } from '../../network/wire.ts'
import type { OwnProblem } from '../../status/problems/kinds.ts'

export interface OldPeersInit {
  core: Pick<PeerQueries, 'neighbours' | 'view' | 'annexOf' | 'lastAnnexOf' | 'roots' | 'admission' | 'membership'>
  network: Pick<Network, 'send' | 'disconnect'>
  openRecord: Authority['openRecord']
  log: Logger
}

interface Refused {
  /** The release in the peer's own annex, or null if the peer speaks only a retired protocol. */
  readonly release: string | null
  /** The wire of the retired protocol. */
  readonly wire?: Wire
  /** Whether the peer belongs to the fleet. A stranger must not be able to hold up the deployments of a private fleet. */
  isAdmitted: boolean
}

const REASON = 'its release is too old'

export class OldPeers {
  readonly #init: OldPeersInit
  readonly #refused = new Map<string, Refused>()
  /** The record with which each connected peer last introduced itself. */
  readonly #introductions = new Map<string, Uint8Array>()
  #handlers: NetworkHandlers | undefined

  constructor(init: OldPeersInit) {
    this.#init = init
  }

  /** Wraps the network's handlers, so that they hear nothing of a refused peer. */
  filter(handlers: NetworkHandlers): NetworkHandlers {
    this.#handlers = handlers
    return {
      ...handlers,
      connected: (peer) => {
        // The peer has been updated, and the connection of its previous process has yet to time out.
        this.#refused.get(peer)?.wire?.abort('the peer speaks a newer protocol')
        this.#refused.delete(peer)
        handlers.connected(peer)
      },
      disconnected: (peer, reason) => {
        this.#introductions.delete(peer)
        if (!this.#refused.delete(peer)) handlers.disconnected(peer, reason)
      },
      entered: (wire) => {
        if (!this.#refused.has(wire.peer)) return handlers.entered?.(wire)
        this.#init.network.disconnect(wire.peer, 'it may have been updated', true)
      },
      message: (peer, message, roundTripMs) => {
        if (this.#refused.has(peer)) return
        if (message.kind === 'neighbour' && message.record !== undefined) this.#introductions.set(peer, message.record)
        return handlers.message(peer, message, roundTripMs)
      },
      admits: (peer) => !this.#refused.has(peer) && (handlers.admits?.(peer) ?? true),
      retired: (wire) => this.#onRetiredProtocol(wire),
      refusal: (peer) => this.#refusalOf(peer)
    }
  }

  /** Called after each step of the core. */
  poll(): void {
    const { core, network } = this.#init
    for (const peer of core.neighbours.all()) {
      const { release } = core.annexOf(peer)
      if (!isTooOld(release) || this.#refused.has(peer) || !this.#hasCurrentAnnex(peer)) continue
      network.send(peer, { kind: 'neighbour', what: 'leave', urgent: false })
      this.#refused.set(peer, { release, isAdmitted: true })
      this.#warn(peer)
      this.#handlers!.disconnected(peer, REASON)
    }
  }

  *problems(): Iterable<OwnProblem> {
    for (const [other, { isAdmitted }] of this.#refused) {
      if (!isAdmitted) continue
      yield {
        kind: 'old-release',
        subject: { name: other },
        severity: 'bad',
        facts: { other, ...this.#factsOf(other) }
      }
    }
  }

  /** Whether the view describes the process that is connected. Other peers may still relay the annex of an earlier process. */
  #hasCurrentAnnex(peer: string): boolean {
    const bytes = this.#introductions.get(peer)
    if (bytes === undefined) return false
    const signed = attempt(() => this.#init.openRecord(bytes))
    if (signed instanceof Refusal || signed.record.peer !== peer) return false
    return signed.record.incarnation === this.#init.core.view.get(peer)?.incarnation
  }

  #onRetiredProtocol(wire: Wire): void {
    const { peer } = wire
    const refused: Refused = { release: null, wire, isAdmitted: !this.#init.core.roots.trust.isPrivate }
    const previous = this.#refused.get(peer)
    this.#refused.set(peer, refused)
    previous?.wire?.abort('the peer has opened another wire')
    if (refused.isAdmitted) this.#warn(peer)
    new Inbound(wire, {
      receive: (message) => {
        if (refused.isAdmitted || !this.#isTicketOf(peer, message)) return
        refused.isAdmitted = true
        this.#warn(peer)
      },
      part: () => undefined,
      broken: (reason) => wire.abort(reason),
      closed: () => {
        if (this.#refused.get(peer) === refused) this.#refused.delete(peer)
      }
    })
  }

  #isTicketOf(peer: string, message: Message): boolean {
    if (message.kind !== 'ticket') return false
    const { roots, admission } = this.#init.core
    const ticket = attempt(() => roots.trust.openTicket(message.ticket))
    return !(ticket instanceof Refusal) && ticket.peer === peer && admission.isGood(ticket)
  }

  /** The last annex only adds to the words. It is never the reason for a refusal. */
  #factsOf(peer: string): { name: string; release: string | undefined } {
    const { name = this.#describeNameless(peer), release: last } = this.#init.core.lastAnnexOf(peer)
    const release = this.#refused.get(peer)!.release ?? last
    return { name, release: isTooOld(release) ? release : undefined }
  }

  /** A retired protocol does not tell the peer's name, so its address has to identify the host. */
  #describeNameless(peer: string): string {
    const [address] = this.#init.core.membership.book.addresses(peer)
    return address === undefined ? shortPeer(peer) : `${shortPeer(peer)} at ${hostAndPort(address)}`
  }

  #refusalOf(peer: string): Refusal | undefined {
    if (!this.#refused.has(peer)) return undefined
    const { name, release = null } = this.#factsOf(peer)
    return refuseOldHosts([{ name, release }], 'the two peers do not form a fleet')
  }

  #warn(peer: string): void {
    this.#init.log.warn({ peer }, this.#refusalOf(peer)!.message)
  }
}
