/** Whether a peer has joined its fleet since its data directory was made, and why not (SPEC J10, J11). */
import type { Logger } from 'pino'
import { Refusal } from '../../src/errors.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import type { Store } from '../store/store.ts'
import type { Bootstrap } from './bootstrap-addresses.ts'

export interface JoiningInit {
  core: Peer
  bootstrap: Bootstrap
  store: Pick<Store, 'commit'>
  /** Whether it joined before this start. */
  hasJoined: boolean
  log: Logger
  /** ms */
  now(): number
}

/** Key of the store. */
const JOINED = 'joined'
/** Within this time a member accepts a new neighbour that has no other. */
const ACCEPT_MS = 15_000

/** @param snapshot the store at the start */
export function hasJoinedIn(snapshot: ReadonlyMap<string, unknown>): boolean {
  // Releases without this key store contacts from the first neighbour on. In their stores an upgrade proves it as well.
  if (snapshot.get(JOINED) === true || snapshot.has('contacts')) return true
  return !snapshot.has(JOINED) && [...snapshot.keys()].some((key) => key.startsWith('entry/'))
}

export class Joining {
  /** Resolves when the peer has joined, at once for the first peer of a fleet; rejects with NotJoined after `--join-timeout`. */
  readonly joined: Promise<void>
  readonly #init: JoiningInit
  readonly #settle: Pick<PromiseWithResolvers<void>, 'resolve' | 'reject'>
  #hasJoined: boolean
  /** Since when it has been connected without being accepted as a neighbour, ms; null: not at present. */
  #unacceptedAt: number | null = null
  #timer: NodeJS.Timeout | undefined

  constructor(init: JoiningInit) {
    this.#init = init
    this.#hasJoined = init.hasJoined
    const { promise, ...settle } = Promise.withResolvers<void>()
    this.joined = promise
    this.#settle = settle
    if (this.#hasJoined) settle.resolve()
  }

  /** Written at each start: once the key exists, an upgrade in the log no longer counts as proof of having joined. */
  get record(): [key: string, value: boolean] {
    return [JOINED, this.#hasJoined]
  }

  /** Whether this peer has joined, or is the first of its fleet, which has no peer to join. */
  get isIn(): boolean {
    return this.#hasJoined || this.#init.bootstrap.addresses.length === 0
  }

  /** Why this peer has not joined, as a clause after "this peer"; undefined if it has. */
  get obstacle(): string | undefined {
    if (this.isIn) return undefined
    const causes = this.#init.bootstrap.problems().map(({ value, cause }) => `${value}: ${cause}`)
    const refusing = this.refusing()
    if (refusing !== undefined) causes.push(`${refusing} answers, but does not admit this peer`)
    return `has not joined its fleet yet${causes.length === 0 ? '' : ` (${causes.join('; ')})`}`
  }

  /** Called after every step of the core. */
  poll(): void {
    if (this.#hasJoined) return
    const { core, store, log } = this.#init
    // Joining takes a neighbour and the upgrades that it knows: before that this peer does not know what to host.
    const isCaughtUp = (peer: string): boolean => {
      const head = core.view.get(peer)?.head
      return head !== undefined && (head.version === 0 || core.log.has(head.hash))
    }
    if (!core.neighbours.all().some(isCaughtUp)) return
    store.commit({ put: [[JOINED, true]], delete: [] })
    this.#hasJoined = true
    clearTimeout(this.#timer)
    this.#settle.resolve()
    log.info('this peer has joined its fleet')
  }

  /** A connected peer of a private fleet that does not accept this one; undefined if there is none. */
  refusing(): string | undefined {
    const { core, now } = this.#init
    const [peer] = core.neighbours.connected
    const isAlone = core.roots.trust.isPrivate && core.neighbours.size === 0 && peer !== undefined
    this.#unacceptedAt = isAlone ? (this.#unacceptedAt ?? now()) : null
    return this.#unacceptedAt !== null && now() >= this.#unacceptedAt + ACCEPT_MS ? peer : undefined
  }

  /** @param timeoutMs bound on joining; null: the peer retries without end */
  start(timeoutMs: number | null): void {
    if (this.isIn) return this.#settle.resolve()
    if (timeoutMs === null) return
    this.#timer = setTimeout(() => {
      const text = `this peer ${this.obstacle}, and was to end after ${formatDuration(timeoutMs)} (--join-timeout)`
      const fix = 'correct --bootstrap, or start the peers that it names'
      this.#settle.reject(new Refusal('NotJoined', text, { fix }))
    }, timeoutMs)
  }

  close(): void {
    clearTimeout(this.#timer)
  }
}
