/** Sends the calls of a rehearsal's copies to the live objects of the fleet (SPEC Q48). */

import { randomUUID } from 'node:crypto'
import { CallError } from '../../../../src/errors.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { Candidate } from '../../../../src/overlay/routing/directory.ts'
import type { GroupMember } from '../../../../src/versions/author-api.ts'
import { PROVIDED } from '../../../../src/versions/chain-interface.ts'
import type { Call } from '../../../base/encoding/call.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'
import type { Router } from '../../../peer/calls/router.ts'
import type { DirectCalls } from '../../../peer/daemon/platform.ts'
import type { FleetAccess, FleetReply, FleetRequest, Withheld } from '../fleet/fleet-access.ts'

/** The bounds of a whole rehearsal. The bytes are those of the arguments and the results. */
export const MAX_CALLS = 50_000
const MAX_BYTES = 1024 * 1024 * 1024
/** Further calls wait, because the daemon holds each result in memory. */
const MAX_IN_FLIGHT = 8
const SLOW_MS = 2_000
/** After this many timeouts, a method of a peer is taken for a long poll, and is no longer called. */
const MAX_TIMEOUTS = 2

/** Ends the routing of a call. The router passes on any error that is no `CallError`, without a retry. */
class Settled extends Error {
  readonly reply: FleetReply

  constructor(reply: FleetReply) {
    super(reply.kind)
    this.reply = reply
  }
}

const withheld = (why: Withheld): FleetReply => ({ kind: 'withheld', why })

export interface FleetReaderInit {
  core: Pick<PeerQueries, 'id' | 'members' | 'resolve' | 'view' | 'versionVector'>
  calls: DirectCalls
  /** The rehearsed object. */
  object: string
  /** The running version and the rehearsed one. */
  versions: { old: number; next: number }
  signal: AbortSignal
}

/**
 * The only way from a copy to a live object. It chooses the peer as for any call, and keeps these invariants:
 *
 * 1. No mutator is sent. The callee checks that too, because every call has `observersOnly`.
 * 2. No call reaches the live instance of the rehearsed object.
 * 3. No call makes a peer start an adapter, which would run untested code next to live data.
 * 4. Replies are only passed on, and are never stored or logged.
 */
export class FleetReader implements FleetAccess {
  readonly members: GroupMember[]
  readonly hosts: FleetAccess['hosts']
  readonly #init: FleetReaderInit
  readonly #router: Pick<Router, 'route'>
  readonly #timeouts = new Map<string, number>()
  /** Each lane sends one call at a time. */
  readonly #lanes: Promise<unknown>[] = Array.from({ length: MAX_IN_FLIGHT }, () => Promise.resolve())
  #calls = 0
  #bytes = 0

  constructor(init: FleetReaderInit) {
    this.#init = init
    this.members = init.core.members()
    this.hosts = init.calls.listHosts()
    this.#router = init.calls.createRouter({
      candidates: (found, className, version) => this.#adjust(found, className, version),
      attempt: (candidate, call) => this.#attempt(candidate, call)
    })
  }

  read(request: FleetRequest): Promise<FleetReply> {
    if (this.#calls >= MAX_CALLS) return Promise.resolve(withheld('budget'))
    const lane = this.#calls++ % MAX_IN_FLIGHT
    const reply = this.#lanes[lane]!.then(() => this.#route(request))
    this.#lanes[lane] = reply.then(() => undefined)
    return reply
  }

  async #route({ to, args, timeoutMs, shippedBy, ...named }: FleetRequest): Promise<FleetReply> {
    if (this.#bytes >= MAX_BYTES) return withheld('budget')
    const { object: by, signal } = this.#init
    if (signal.aborted) return withheld('refused')
    const rights = { by, observersOnly: true, isFromRehearsal: true, callId: randomUUID() }
    try {
      const call = { ...named, ...rights, args: Encoded.from(args), timeoutMs: Math.min(timeoutMs, SLOW_MS) }
      const isProvided = call.class === PROVIDED
      const { bytes } = await (isProvided ? this.#callProvided(call, shippedBy) : this.#router.route(call, to))
      this.#bytes += bytes.length
      return { kind: 'result', bytes }
    } catch (error) {
      return error instanceof Settled ? error.reply : withheld('refused')
    }
  }

  /** The rollback is not in the upgrade log yet. It needs the functions of the version that it restores. */
  async #callProvided(call: Call, shippedBy = call.version): Promise<Encoded> {
    const { calls, object, versions } = this.#init
    const logged = (version: number): number => (version > versions.next ? versions.old : version)
    const sent = { ...call, version: logged(call.version), shippedBy: logged(shippedBy) }
    return await this.#settle(`${PROVIDED} ${call.method}`, call, () => calls.callProvided(object, sent))
  }

  #isOwn(peer: string, object: string | undefined): boolean {
    return peer === this.#init.core.id && object === this.#init.object
  }

  /** Lets the copy stand in for the live object, and leaves out the versions that a call would first have to start. */
  #adjust(found: readonly Candidate[], className: string, version: number): Candidate[] {
    const { core } = this.#init
    const object = core.resolve(className, version)?.object
    if (object === undefined || found.length === 0) throw new Settled(withheld('refused'))
    return found.map((one): Candidate => {
      if (this.#isOwn(one.peer, object)) return { ...one, serving: true, serves: [version, version] }
      const objects = one.peer === core.id ? core.versionVector : core.view.get(one.peer)?.objects
      return { ...one, serves: [one.serves[0], objects?.[object]?.highest ?? 0] }
    })
  }

  async #attempt(candidate: Candidate, call: Call): Promise<Encoded> {
    const { object, upgrade } = this.#init.core.resolve(call.class, call.version)!
    if (this.#isOwn(candidate.peer, object)) throw new Settled({ kind: 'own', peer: candidate.peer })
    const kind = upgrade.interface.methods[call.method]?.kind
    if (kind !== 'observer') throw new Settled(withheld(kind === 'mutator' ? 'mutator' : 'refused'))
    const [lowest, highest] = candidate.serves
    if (call.version < lowest || call.version > highest) throw new Settled(withheld('unserved'))
    const key = `${candidate.peer} ${call.class} ${call.method}`
    return await this.#settle(key, call, () => this.#init.calls.send(candidate, call))
  }

  /** Makes one attempt, and turns its failure into a reply. @param key identifies the called method */
  async #settle(key: string, call: Call, send: () => Promise<Encoded>): Promise<Encoded> {
    if ((this.#timeouts.get(key) ?? 0) >= MAX_TIMEOUTS) throw new Settled(withheld('slow'))
    this.#bytes += call.args.bytes.length
    const begun = performance.now()
    try {
      return await send()
    } catch (error) {
      if (error instanceof CallError && error.name === 'ApplicationError')
        throw new Settled({ kind: 'thrown', message: error.message })
      if ((error as Error).name === 'NotCommitted') throw new Settled(withheld('mutator'))
      const isSlow = (error as Error).name === 'DeadlineExceeded' || performance.now() - begun > SLOW_MS / 2
      if (isSlow) this.#timeouts.set(key, (this.#timeouts.get(key) ?? 0) + 1)
      throw new Settled(withheld(isSlow ? 'slow' : 'refused'))
    }
  }
}
