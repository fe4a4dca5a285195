/**
 * Decides which process keeps serving when two run with the same peer key, for example after a machine was cloned or a snapshot
 * was restored next to the original (SPEC I). Each process picks a random number at startup, and includes it in its signed
 * attestations. The invariants are:
 *
 * - I2: Another process is recognised only by an attestation that has a different number and responds to an attestation of this
 *   process from the last 30 s. That proves that it was alive since then, because a relay can neither forge nor replay
 *   attestations.
 * - I3: A process stops only in favour of a process that has signed that it stays. If both have, the lower number stays. At
 *   least one process therefore keeps running, regardless of the order and the number of challenges.
 * - The process that has been in the fleet longer stays. If its previous run yielded to another process, its first ten
 *   minutes do not count, so that a copy cannot win just because its host booted first after a power failure.
 */
import { attempt, Refusal } from '../../errors.ts'
import type { Attestation, AttestationForm, Role } from '../protocol/attestation.ts'

/** A response to an attestation of this process counts only if it arrives within this time. */
export const FRESH_MS = 30_000
/** Another process is presumed dead after this long without a new attestation. This time must exceed `2 * FRESH_MS` (SPEC I3). */
export const LEASE_MS = 90_000
/** After this long without neighbours, the time that the process has spent in the fleet is reset to 0. */
const ALONE_MS = 5 * 60_000
const HANDICAP_MS = 10 * 60_000
/** The maximum number of other processes that are remembered. A machine image may have been copied many times. */
const MAX_OTHERS = 8

export interface OtherProcess {
  /** The random number of the process. */
  readonly process: string
  readonly addresses: readonly string[]
  readonly role: Role
  /** The last time at which it was certainly alive, in milliseconds since this process started. */
  readonly seenAt: number
}

export interface DuplicateStatus {
  readonly role: Role
  /** The other processes that may still be alive. */
  readonly others: readonly OtherProcess[]
}

/** Describes the conflict in one sentence for operators. */
export function describeDuplicates(addresses: readonly string[]): string {
  const where = addresses.length === 0 ? '' : `, at ${addresses.join(', ')}`
  return `another process runs with this peer's identity${where}: neither process will upgrade or grant permits until one of them exits`
}

export interface OwnProcessInit {
  readonly peer: string
  readonly form: AttestationForm
  /** Returns 16 random hex digits. */
  draw(): string
  /** Whether an earlier run stopped in favour of another process. @default false */
  readonly hasYielded?: boolean
}

/** This process's side of the election. All times are in milliseconds since the process started. */
export class OwnProcess {
  readonly #init: OwnProcessInit
  #number: string
  #count = 0
  #role: Role = 'undecided'
  #others: readonly OtherProcess[] = []
  /** The time of the last response to another process. That process may be relying on the role that the response stated. */
  #answeredAt = Number.NEGATIVE_INFINITY
  #memberSince: number | undefined
  #aloneSince: number | undefined
  /** The addresses at which this process can be dialled. */
  addresses: readonly string[] = []

  constructor(init: OwnProcessInit) {
    this.#init = init
    this.#number = init.draw()
  }

  /** Called when this peer gets its first neighbour or loses its last one. */
  onNeighboursChanged(hasNeighbours: boolean, now: number): void {
    if (!hasNeighbours) {
      this.#aloneSince ??= now
      return
    }
    if (this.#memberSince === undefined || this.#isIsolated(now))
      this.#memberSince = now + (this.#init.hasYielded === true ? HANDICAP_MS : 0)
    this.#aloneSince = undefined
  }

  /**
   * Responds to a challenge with a signed attestation.
   * @param chain a nonce, or another process's attestation preceded by the challenge that it responded to
   */
  attest(chain: readonly Uint8Array[], now: number): Uint8Array {
    const { peer, form } = this.#init
    this.#receive(chain, now)
    this.#count += 1
    return form.seal({
      peer,
      process: this.#number,
      count: this.#count,
      upMs: Math.floor(now),
      memberMs: Math.floor(this.#memberMs(now)),
      over: form.hash(chain.at(-1)!),
      addresses: this.addresses.slice(0, 8),
      role: this.#role
    })
  }

  status(now: number): DuplicateStatus {
    const others = this.#others.filter(({ seenAt }) => now - seenAt <= LEASE_MS)
    if (others.length < this.#others.length) this.#others = others
    // Once no other process is left, forget the decision. The next process that appears may have replaced this process in the
    // meantime.
    if (this.#role === 'staying' && others.length === 0 && now - this.#answeredAt > LEASE_MS) this.#role = 'undecided'
    return { role: this.#role, others: this.#others }
  }

  #receive(chain: readonly Uint8Array[], now: number): void {
    this.status(now)
    const [before, last] = chain.length === 1 ? [undefined, chain[0]] : [chain.at(-2), chain.at(-1)]
    const mine = this.#open(before)
    const theirs = this.#open(last)
    // A snapshot may include this process's memory, in which case the original and the restored process have the same number.
    // An attestation with a higher count than this process has reached reveals the copy.
    if ([mine, theirs].some((one) => one?.process === this.#number && one.count > this.#count)) {
      this.#number = this.#init.draw()
      return
    }
    if (theirs === undefined || theirs.process === this.#number) return
    this.#answeredAt = now
    if (mine?.process !== this.#number || theirs.over !== this.#init.form.hash(before!)) return
    if (now - mine.upMs > FRESH_MS) return
    const { process, addresses, role } = theirs
    this.#addOther({ process, addresses, role, seenAt: mine.upMs })
    this.#role = this.#decide(theirs, now)
  }

  /** Decides which of the two processes stays (I3). */
  #decide(theirs: Attestation, now: number): Role {
    const isLower = this.#number < theirs.process
    if (this.#role === 'stopped' || theirs.role === 'stopped') return this.#role
    if (theirs.role === 'staying') return this.#role === 'staying' && isLower ? 'staying' : 'stopped'
    const longerMs = this.#memberMs(now) - theirs.memberMs
    return this.#role === 'staying' || longerMs > 0 || (longerMs === 0 && isLower) ? 'staying' : 'undecided'
  }

  #addOther(other: OtherProcess): void {
    const rest = this.#others.filter(({ process }) => process !== other.process)
    this.#others = [other, ...rest].slice(0, MAX_OTHERS)
  }

  /** Returns undefined for a nonce, and for anything that this peer's key did not sign. */
  #open(bytes: Uint8Array | undefined): Attestation | undefined {
    if (bytes === undefined) return undefined
    const opened = attempt(() => this.#init.form.open(bytes))
    return opened instanceof Refusal || opened.peer !== this.#init.peer ? undefined : opened
  }

  #memberMs(now: number): number {
    return this.#memberSince === undefined || this.#isIsolated(now) ? 0 : Math.max(0, now - this.#memberSince)
  }

  #isIsolated(now: number): boolean {
    return this.#aloneSince !== undefined && now - this.#aloneSince > ALONE_MS
  }
}
