/**
 * The control protocol, which carries operators' requests. The operator's machine does not have to be a peer.
 * Requests on a wire are handled in order, except that consecutive pieces are stored together.
 * There are limits on the number of wires, on the size of a request, and on the time that a client may take to send a request.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { z } from 'zod'
import { PHRASES } from '../../../src/earlier-releases.ts'
import { attempt, decodeError, encodeError, Refusal, toRefusal } from '../../../src/errors.ts'
import { hashSchema, nameSchema, versionSchema } from '../../../src/names.ts'
import { MAX_ROOTS_TOLD, pieceIndex } from '../../../src/overlay/protocol/messages.ts'
import { MAX_LOCK_MS, MAX_LOCK_NAME, MAX_LOCK_REASON } from '../../../src/overlay/rollout/scheduling/upgrade-locks.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { type Selection, selectionSchema } from '../../../src/statements/recovery-order.ts'
import { MAX_STATEMENT_BYTES } from '../../../src/statements/statement.ts'
import { MAX_ROOT_BYTES } from '../../../src/trust/root.ts'
import { MAX_SIGNATURES } from '../../../src/trust/signed-metadata.ts'
import { MAX_TICKET_BYTES } from '../../../src/trust/ticket.ts'
import type { SignedKind } from '../../../src/trust/trust.ts'
import { MAX_ENTRY_BYTES, MAX_PIECE_BYTES, MAX_PIECES } from '../../../src/upgrade/manifest.ts'
import { bytesSchema, validated } from '../../../src/validation.ts'
import { decode } from '../../base/encoding/cbor.ts'
import { frameOf } from '../../base/encoding/frames.ts'
import type { StrayFiles, StrayRules } from '../process-protocol/stray-files.ts'
import type { Wires } from './network.ts'
import { RequestWire, serveRequests } from './request-wire.ts'
import { type SlotHolder, SlotPool } from './slot-pool.ts'
import type { Wire } from './wire.ts'

/** The client at the other end of a control wire, and the ticket that it sent. */
export interface ControlClient {
  readonly peer: string
  ticket?: string
}

/**
 * The daemon's request handlers. A thrown Refusal is sent to the operator with its name. Any other error is treated as a fault
 * of this peer and aborts the wire.
 */
export interface ControlHandlers {
  /** Throws Refusal if the client may not read the state of this peer (SPEC A7). */
  admit(client: ControlClient): void
  status(client: ControlClient, request: { abridged: boolean }): unknown
  logPage(head: string, from: number): Promise<{ version: number }[]>
  history(): unknown
  /**
   * Accepts an entry, or returns the pieces of its bundle that are missing. The client then uploads each piece with
   * `injectPiece` and sends the entry again.
   */
  injectEntry(bytes: Uint8Array, client: ControlClient): Promise<EntryAnswer>
  /** Resolves when the piece is durable. */
  injectPiece(bundle: string, index: number, bytes: Uint8Array, client: ControlClient): Promise<void>
  injectStatement(bytes: Uint8Array): Promise<string>
  injectAcceptance(bytes: Uint8Array): Promise<string>
  injectDirective(bytes: Uint8Array): Promise<string>
  injectRoot(bytes: Uint8Array): Promise<string>
  /** Returns the trust roots newer than version `after`, in ascending order. */
  roots(after: number): readonly Uint8Array[]
  /** Lists this peer's entries and then its statements, with their signers, starting at index `from`. */
  signed(from: number): readonly SignedItem[] | Promise<readonly SignedItem[]>
  /** The signed entry of an upgrade. */
  entry(hash: string): Uint8Array
  piece(bundle: string, index: number): Promise<Uint8Array>
  /** Acquires a lock for a program on this host, or releases it if `change` is null. */
  lock(token: string, name: string, change: LockChange | null): Promise<string>
  /** Returns the details of this peer's rehearsals, if the operator keys have signed the proof for this client. */
  findings(proof: Uint8Array, client: ControlClient): unknown[]
  /** Describes the state that this peer keeps from before the versions after `version`, and what was written since. */
  keptData?(object: string, version: number): Promise<unknown>
  /** Lists the earlier states of an object or, with a selection, compares one. Resolves with undefined while that is in progress. */
  earlierStates?(request: Extract<ControlRequest, { op: 'earlier-states' }>, client: ControlClient): Promise<unknown>
  /** Returns the next part of the state that a directive lets this client read, or undefined while it is being prepared. */
  download?(order: string, client: ControlClient): Promise<unknown>
  /** Finds the files of a running application that a release with these rules would drop. */
  strayFiles?(object: string, rules: StrayRules): Promise<StrayFiles>
  /** Resolves when the roll-outs or the peers have changed since this client's last status, or else after `ms`. */
  untilChanged?(ms: number, client: ControlClient): Promise<void>
  /** Carries out an order of `upstart restart --force`, if the operator keys have signed it for this peer. */
  forceRestart(order: Uint8Array): void
  /** Sends a test notification. The token, if there is one, shows that the client runs on this host. */
  testNotification(token: string | null): Promise<NotificationTest>
  /** Called with errors other than Refusal. */
  fault(error: unknown): void
}
export type EntryAnswer = { accepted: string } | { need: number[] }

/** An upgrade, statement, acceptance or directive, and the ids of the keys that signed it. */
export interface SignedItem {
  what: SignedKind
  hash: string
  keys: string[]
}

/** The result of a test notification. `unset` means that the peer has no receiver. The text never contains the URL. */
export interface NotificationTest {
  outcome: 'delivered' | 'failed' | 'unset'
  text: string
}

/** Why and for how long a lock is held. */
export interface LockChange {
  reason: string
  forMs: number
}

export interface ControlLimits {
  /** The maximum number of concurrent wires. At the limit, the wire that has been idle longest is closed (SPEC N20). @default 32 */
  wires?: number
  /** The time allowed for receiving a request, including the idle time before it, in milliseconds. @default 30000 */
  requestMs?: number
}

const MAX_REQUEST_BYTES = MAX_PIECE_BYTES + 4096
/** The request with the most items is `stray-files`, which has up to 512 paths. */
const MAX_REQUEST_ITEMS = 1_024
const MAX_REPLY_BYTES = 8 * 1024 * 1024
const MAX_TEXT = 2_000
/** The maximum number of items in a response. It keeps the response within 4 MiB. */
const MAX_SIGNED = 1_024
const CONTROL = 'control'
const OTHER_RELEASE = 'use the same release of upstart as the peer'

/** A client that waits holds one of the wires. */
const MAX_WAIT_MS = 5_000
/**
 * A wire cannot be evicted while its request is handled. A request that may take seconds is therefore refused once such requests
 * hold this share of the wires, which leaves the other wires to operator commands (SPEC N20).
 */
const SLOW_SHARES: Partial<Record<ControlRequest['op'], number>> = {
  'until-changed': 0.5,
  'kept-data': 0.75,
  'stray-files': 0.75,
  'earlier-states': 0.75,
  download: 0.75,
  'test-notification': 0.75
}
/** A client retries a request for this long while the peer is busy, and pauses for about `BUSY_PAUSE_MS` between attempts. */
const BUSY_PATIENCE_MS = 10_000
const BUSY_PAUSE_MS = 200
const MAX_PATH = 4096

const pathsSchema = z.array(z.string().max(200)).max(256)
const strayRulesSchema = z.strictObject({ data: pathsSchema, scratch: pathsSchema })
const strayFilesSchema = z.object({
  files: z.array(z.object({ path: z.string().max(4 * MAX_PATH), bytes: z.number() })),
  notDirectories: pathsSchema.optional(),
  problem: z.string().max(MAX_TEXT).optional(),
  fix: z.string().max(MAX_TEXT).optional()
})

const requestSchema = z.discriminatedUnion('op', [
  z.strictObject({ op: z.literal('ticket'), ticket: z.string().max(MAX_TICKET_BYTES) }),
  z.strictObject({ op: z.literal('status') }),
  z.strictObject({ op: z.literal('abridged-status') }),
  z.strictObject({ op: z.literal('log-page'), head: hashSchema, from: z.int().min(1) }),
  z.strictObject({ op: z.literal('history') }),
  z.strictObject({ op: z.literal('test-notification'), token: hashSchema.nullable() }),
  z.strictObject({ op: z.literal('findings'), proof: bytesSchema(MAX_STATEMENT_BYTES) }),
  z.strictObject({ op: z.literal('kept-data'), object: nameSchema, version: versionSchema }),
  z.strictObject({
    op: z.literal('earlier-states'),
    proof: bytesSchema(MAX_STATEMENT_BYTES),
    object: nameSchema,
    selection: selectionSchema.optional()
  }),
  z.strictObject({ op: z.literal('download'), order: hashSchema }),
  z.strictObject({ op: z.literal('stray-files'), object: nameSchema, rules: strayRulesSchema }),
  z.strictObject({ op: z.literal('until-changed'), ms: z.int().min(0).max(MAX_WAIT_MS) }),
  z.strictObject({ op: z.literal('force-restart'), order: bytesSchema(MAX_STATEMENT_BYTES) }),
  z.strictObject({ op: z.literal('inject-entry'), bytes: bytesSchema(MAX_ENTRY_BYTES * 2) }),
  z.strictObject({
    op: z.literal('inject-piece'),
    bundle: hashSchema,
    index: pieceIndex,
    bytes: bytesSchema(MAX_PIECE_BYTES)
  }),
  z.strictObject({ op: z.literal('inject-statement'), bytes: bytesSchema(MAX_STATEMENT_BYTES) }),
  z.strictObject({ op: z.literal('inject-acceptance'), bytes: bytesSchema(MAX_STATEMENT_BYTES) }),
  z.strictObject({ op: z.literal('inject-directive'), bytes: bytesSchema(MAX_STATEMENT_BYTES) }),
  z.strictObject({ op: z.literal('inject-root'), bytes: bytesSchema(MAX_ROOT_BYTES) }),
  z.strictObject({ op: z.literal('roots'), after: z.int().min(1) }),
  z.strictObject({ op: z.literal('signed'), from: z.int().min(0) }),
  z.strictObject({ op: z.literal('entry'), hash: hashSchema }),
  z.strictObject({ op: z.literal('piece'), bundle: hashSchema, index: pieceIndex }),
  z.strictObject({
    op: z.literal('lock'),
    token: hashSchema,
    name: z.string().min(1).max(MAX_LOCK_NAME),
    change: z
      .strictObject({ reason: z.string().max(MAX_LOCK_REASON), forMs: z.int().min(1).max(MAX_LOCK_MS) })
      .nullable()
  })
])
const replySchema = z.discriminatedUnion('answer', [
  z.strictObject({ answer: z.literal('status'), status: z.unknown() }),
  z.strictObject({ answer: z.literal('log-page'), versions: z.array(z.looseObject({ version: versionSchema })) }),
  z.strictObject({ answer: z.literal('history'), history: z.unknown() }),
  z.strictObject({ answer: z.literal('findings'), findings: z.array(z.unknown()) }),
  z.strictObject({ answer: z.literal('kept-data'), kept: z.unknown() }),
  z.strictObject({ answer: z.literal('stray-files'), found: strayFilesSchema }),
  z.strictObject({ answer: z.literal('waited') }),
  z.strictObject({ answer: z.literal('accepted'), text: z.string().max(MAX_TEXT) }),
  z.strictObject({ answer: z.literal('need'), pieces: z.array(pieceIndex).max(MAX_PIECES) }),
  z.strictObject({ answer: z.literal('stored') }),
  z.strictObject({
    answer: z.literal('tested'),
    outcome: z.enum(['delivered', 'failed', 'unset']),
    text: z.string().max(MAX_TEXT)
  }),
  z.strictObject({
    answer: z.literal('signed'),
    items: z
      .array(
        z.strictObject({ what: z.string().max(20), hash: hashSchema, keys: z.array(hashSchema).max(MAX_SIGNATURES) })
      )
      .max(MAX_SIGNED)
  }),
  z.strictObject({ answer: z.literal('roots'), roots: z.array(bytesSchema(MAX_ROOT_BYTES)).max(MAX_ROOTS_TOLD) }),
  z.strictObject({ answer: z.literal('bytes'), bytes: bytesSchema(MAX_PIECE_BYTES) }),
  z.strictObject({ answer: z.literal('refused'), name: z.string().max(40), text: z.string().max(MAX_TEXT) })
])
export type ControlRequest = z.infer<typeof requestSchema>
type Reply = z.infer<typeof replySchema>

export async function serveControl(wires: Wires, handlers: ControlHandlers, limits: ControlLimits = {}): Promise<void> {
  const max = limits.wires ?? 32
  const slots = new SlotPool(max)
  // These wires have found every slot in use. They stay open so that their clients can be told to retry.
  const overflow = new SlotPool(max)
  let slowRequests = 0
  const answer = async (request: ControlRequest, client: ControlClient): Promise<Reply> => {
    const share = SLOW_SHARES[request.op]
    if (share === undefined) return await answerIfAdmitted(request, handlers, client)
    if (slowRequests >= share * max) throw busy(slowRequests)
    slowRequests += 1
    return await answerIfAdmitted(request, handlers, client).finally(() => slowRequests--)
  }
  await wires.serve(CONTROL, (wire) => {
    const timer = new RequestTimer(wire, limits.requestMs ?? 30_000)
    let hasSlot = slots.acquire(timer)
    if (!hasSlot) overflow.acquire(timer)
    const client: ControlClient = { peer: wire.peer }
    let handling = 0
    const respond = async (payload: Uint8Array): Promise<Uint8Array> => {
      hasSlot ||= slots.acquire(timer)
      if (!hasSlot) return refusalFrame(busy(max), handlers)
      overflow.release(timer)
      timer.stop()
      handling += 1
      let response: Uint8Array
      try {
        response = frameOf(await answer(decodeControlRequest(payload), client), MAX_REPLY_BYTES)
      } catch (error) {
        response = refusalFrame(error, handlers)
      }
      // Start the timer before sending the response, so that a client that does not read the response cannot keep its slot.
      if (--handling === 0) timer.start()
      return response
    }
    void serveRequests(wire, MAX_REQUEST_BYTES, respond, () => timer.onData(), isPiece).finally(() => {
      timer.stop()
      slots.release(timer)
      overflow.release(timer)
    })
  })
}

/** The next piece is received and hashed while the disk syncs the previous one. */
function isPiece(payload: Uint8Array): boolean {
  const request = attempt(() => decodeControlRequest(payload))
  return !(request instanceof Refusal) && request.op === 'inject-piece'
}

/** Aborts a wire whose client takes too long to send a request, so that the client cannot hold a slot indefinitely. */
class RequestTimer implements SlotHolder {
  readonly #wire: Wire
  readonly #ms: number
  #timer: NodeJS.Timeout | undefined
  #isAnswering = false
  #receivedAt = 0

  constructor(wire: Wire, ms: number) {
    this.#wire = wire
    this.#ms = ms
    this.start()
  }

  get holder(): string {
    return this.#wire.peer
  }

  value(): number {
    return this.#isAnswering ? Number.POSITIVE_INFINITY : this.#receivedAt
  }

  evict(): void {
    this.#wire.abort('the connection was idle while other clients were waiting')
  }

  onData(): void {
    this.#receivedAt = performance.now()
  }

  /** Starts the timeout for the next request. */
  start(): void {
    this.#isAnswering = false
    this.onData()
    this.#timer = setTimeout(
      () => this.#wire.abort(`no request was received within ${exactDuration(this.#ms)}`),
      this.#ms
    ).unref()
  }

  /** Suspends the timeout while the peer handles a request. */
  stop(): void {
    this.#isAnswering = true
    clearTimeout(this.#timer)
  }
}

/** The refusal has a name that every release knows, so clients recognize it by its phrase. */
const busy = (requests: number): Refusal =>
  new Refusal('Unreachable', `${PHRASES.busy} ${requests} requests of other clients`, { fix: 'try again later' })

export const isBusy = (error: unknown): boolean => error instanceof Refusal && error.message.includes(PHRASES.busy)

/** Encodes a Refusal as a response. Any other error is reported as a fault, and thrown again. */
function refusalFrame(error: unknown, handlers: ControlHandlers): Uint8Array {
  const { family, name, message } = encodeError(error, MAX_TEXT)
  if (family === 'refusal') return frameOf({ answer: 'refused', name, text: message }, MAX_REPLY_BYTES)
  handlers.fault(error)
  throw error
}

/** @throws Refusal Malformed */
export const decodeControlRequest = (payload: Uint8Array): ControlRequest =>
  validated(requestSchema, decode(payload, MAX_REQUEST_ITEMS), 'request', OTHER_RELEASE)

/** These requests carry a signature or a token of their own. The roots are public, and clients need them to verify everything else. */
const WITHOUT_TICKET = /^(inject-\w+|findings|earlier-states|download|force-restart|lock|roots)$/

async function answerIfAdmitted(
  request: ControlRequest,
  handlers: ControlHandlers,
  client: ControlClient
): Promise<Reply> {
  if (WITHOUT_TICKET.test(request.op)) return await answerTo(request, handlers, client)
  if (request.op === 'ticket') client.ticket = request.ticket
  handlers.admit(client)
  const reply = await answerTo(request, handlers, client)
  // The ticket may have expired or been revoked while the request was waiting.
  handlers.admit(client)
  return reply
}

async function answerTo(request: ControlRequest, handlers: ControlHandlers, client: ControlClient): Promise<Reply> {
  switch (request.op) {
    case 'ticket':
      return { answer: 'accepted', text: 'admitted' }
    case 'status':
    case 'abridged-status':
      return { answer: 'status', status: handlers.status(client, { abridged: request.op === 'abridged-status' }) }
    case 'log-page':
      return { answer: 'log-page', versions: await handlers.logPage(request.head, request.from) }
    case 'history':
      return { answer: 'history', history: await handlers.history() }
    case 'test-notification':
      return { answer: 'tested', ...(await handlers.testNotification(request.token)) }
    case 'findings':
      return { answer: 'findings', findings: handlers.findings(request.proof, client) }
    case 'kept-data':
      return { answer: 'kept-data', kept: (await handlers.keptData?.(request.object, request.version)) ?? null }
    case 'earlier-states':
      return { answer: 'kept-data', kept: (await handlers.earlierStates?.(request, client)) ?? null }
    case 'download':
      return { answer: 'kept-data', kept: (await handlers.download?.(request.order, client)) ?? null }
    case 'stray-files':
      return {
        answer: 'stray-files',
        found: (await handlers.strayFiles?.(request.object, request.rules)) ?? { files: [] }
      }
    case 'until-changed':
      await handlers.untilChanged?.(request.ms, client)
      return { answer: 'waited' }
    case 'force-restart':
      handlers.forceRestart(request.order)
      return { answer: 'accepted', text: 'the order has arrived' }
    case 'inject-entry': {
      const answer = await handlers.injectEntry(request.bytes, client)
      return 'need' in answer ? { answer: 'need', pieces: answer.need } : { answer: 'accepted', text: answer.accepted }
    }
    case 'inject-piece':
      await handlers.injectPiece(request.bundle, request.index, request.bytes, client)
      return { answer: 'stored' }
    case 'inject-statement':
      return { answer: 'accepted', text: await handlers.injectStatement(request.bytes) }
    case 'inject-acceptance':
      return { answer: 'accepted', text: await handlers.injectAcceptance(request.bytes) }
    case 'inject-directive':
      return { answer: 'accepted', text: await handlers.injectDirective(request.bytes) }
    case 'inject-root':
      return { answer: 'accepted', text: await handlers.injectRoot(request.bytes) }
    case 'roots':
      return { answer: 'roots', roots: handlers.roots(request.after).slice(0, MAX_ROOTS_TOLD) }
    case 'signed':
      return { answer: 'signed', items: (await handlers.signed(request.from)).slice(0, MAX_SIGNED) }
    case 'entry':
      return { answer: 'bytes', bytes: handlers.entry(request.hash) }
    case 'piece':
      return { answer: 'bytes', bytes: await handlers.piece(request.bundle, request.index) }
    case 'lock':
      return { answer: 'accepted', text: await handlers.lock(request.token, request.name, request.change) }
  }
}

/** Opens a control wire to a peer. Throws Refusal `Unreachable` or `WrongFleet`. */
export async function openControl(
  wires: Wires,
  peer: string,
  addresses: string[],
  answerMs = 60_000
): Promise<Control> {
  return new Control(await wires.wire(peer, addresses, CONTROL), answerMs)
}

/** The client that operators use to send control requests. */
export class Control extends RequestWire<Reply> {
  #canAbridge = true

  constructor(wire: Wire, answerMs: number) {
    const fix = 'run the command again; the peer has stored everything that it acknowledged'
    super(wire, { maxRequestBytes: MAX_REQUEST_BYTES, maxReplyBytes: MAX_REPLY_BYTES, replySchema, answerMs, fix })
  }

  /** Sends the ticket that admits this client to a private fleet. */
  async ticket(ticket: string): Promise<string> {
    return expected(await this.#request({ op: 'ticket', ticket }), 'accepted').text
  }

  async status(): Promise<unknown> {
    return expected(await this.#request({ op: 'status' }), 'status').status
  }

  /** A peer that refuses this request is too old, and is asked for its whole status, so that commands can name its release. */
  async abridgedStatus(): Promise<unknown> {
    if (!this.#canAbridge) return await this.status()
    const reply = await this.#request({ op: 'abridged-status' }).catch(toRefusal)
    if (!(reply instanceof Refusal)) return expected(reply, 'status').status
    if (reply.code !== 'Malformed' || !this.open) throw reply
    this.#canAbridge = false
    return await this.status()
  }

  async logPage(head: string, from: number): Promise<unknown[]> {
    return expected(await this.#request({ op: 'log-page', head, from }), 'log-page').versions
  }

  async history(): Promise<unknown> {
    return expected(await this.#request({ op: 'history' }), 'history').history
  }

  async testNotification(token: string | null): Promise<NotificationTest> {
    const { outcome, text } = expected(await this.#request({ op: 'test-notification', token }), 'tested')
    return { outcome, text }
  }

  async findings(proof: Uint8Array): Promise<unknown[]> {
    return expected(await this.#request({ op: 'findings', proof }), 'findings').findings
  }

  async keptData(object: string, version: number): Promise<unknown> {
    return expected(await this.#request({ op: 'kept-data', object, version }), 'kept-data').kept
  }

  async earlierStates(proof: Uint8Array, object: string, selection?: Selection): Promise<unknown> {
    const request = { op: 'earlier-states', proof, object, ...(selection && { selection }) } as const
    return expected(await this.#request(request), 'kept-data').kept
  }

  async download(order: string): Promise<unknown> {
    return expected(await this.#request({ op: 'download', order }), 'kept-data').kept
  }

  async strayFiles(object: string, rules: StrayRules): Promise<StrayFiles> {
    return expected(await this.#request({ op: 'stray-files', object, rules }), 'stray-files').found
  }

  async untilChanged(ms: number): Promise<void> {
    const waitMs = Math.ceil(Math.min(ms, MAX_WAIT_MS))
    try {
      expected(await this.#request({ op: 'until-changed', ms: waitMs }, 0), 'waited')
    } catch (error) {
      if (!isBusy(error)) throw error
      // The peer has no room for another waiting client, so this client polls.
      await delay(waitMs)
    }
  }

  async forceRestart(order: Uint8Array): Promise<void> {
    expected(await this.#request({ op: 'force-restart', order }), 'accepted')
  }

  async injectEntry(entry: Uint8Array): Promise<EntryAnswer> {
    const reply = await this.#request({ op: 'inject-entry', bytes: entry })
    return reply.answer === 'need' ? { need: reply.pieces } : { accepted: expected(reply, 'accepted').text }
  }

  async injectPiece(bundle: string, at: number, piece: Uint8Array): Promise<void> {
    expected(await this.#request({ op: 'inject-piece', bundle, index: at, bytes: piece }), 'stored')
  }

  async injectStatement(statement: Uint8Array): Promise<string> {
    return expected(await this.#request({ op: 'inject-statement', bytes: statement }), 'accepted').text
  }

  async injectDirective(bytes: Uint8Array): Promise<string> {
    return expected(await this.#request({ op: 'inject-directive', bytes }), 'accepted').text
  }

  async injectAcceptance(bytes: Uint8Array): Promise<string> {
    return expected(await this.#request({ op: 'inject-acceptance', bytes }), 'accepted').text
  }

  async injectRoot(root: Uint8Array): Promise<string> {
    return expected(await this.#request({ op: 'inject-root', bytes: root }), 'accepted').text
  }

  /** Returns as many trust roots newer than version `after` as fit into one response. */
  async roots(after: number): Promise<Uint8Array[]> {
    return expected(await this.#request({ op: 'roots', after }), 'roots').roots
  }

  /** The peer's entries and statements with their signers. */
  async signed(): Promise<SignedItem[]> {
    const items: SignedItem[] = []
    for (let page = MAX_SIGNED; page === MAX_SIGNED;) {
      const answer = expected(await this.#request({ op: 'signed', from: items.length }), 'signed')
      page = answer.items.length
      // A later release may add new kinds of statements. Unknown kinds are treated as belonging to the operator role.
      items.push(...(answer.items as SignedItem[]))
    }
    return items
  }

  /** Fetches the entry of an upgrade. The caller must verify the entry, and must also verify any bundle piece that it fetches. */
  async entry(hash: string): Promise<Uint8Array> {
    return expected(await this.#request({ op: 'entry', hash }), 'bytes').bytes
  }

  async piece(bundle: string, at: number): Promise<Uint8Array> {
    return expected(await this.#request({ op: 'piece', bundle, index: at }), 'bytes').bytes
  }

  async lock(token: string, name: string, change: LockChange | null): Promise<string> {
    return expected(await this.#request({ op: 'lock', token, name, change }), 'accepted').text
  }

  async #request(request: ControlRequest, patienceMs = BUSY_PATIENCE_MS): Promise<Reply> {
    const deadline = performance.now() + patienceMs
    for (;;) {
      const reply = await (request.op === 'inject-piece' ? this.requestWithBytes(request) : this.request(request))
      if (reply.answer !== 'refused') return reply
      const refusal = decodeError({ family: 'refusal', name: reply.name, message: reply.text })
      if (!isBusy(refusal) || performance.now() >= deadline) throw refusal
      await delay(BUSY_PAUSE_MS * (0.5 + Math.random()))
      if (!this.open) throw refusal
    }
  }
}

function expected<A extends Reply['answer']>(reply: Reply, answer: A): Extract<Reply, { answer: A }> {
  if (reply.answer === answer) return reply as Extract<Reply, { answer: A }>
  throw new Refusal('Malformed', `the peer responded with "${reply.answer}" instead of "${answer}"`, {
    fix: OTHER_RELEASE
  })
}
