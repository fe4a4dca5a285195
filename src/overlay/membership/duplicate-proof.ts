/**
 * Determines whether two paths to a peer lead to two different processes. The paths are challenged alternately, and
 * each challenge contains the last response from the other path. If the same process number appears before and after a
 * different number, both processes were alive at the same time. A restart, a change of address or a dead connection cannot
 * produce this sequence of responses.
 */
import { Refusal } from '../../errors.ts'
import type { Attestation, AttestationForm } from '../protocol/attestation.ts'

/**
 * This many responses are enough for both processes to learn of each other, to agree on which one stays, and to learn that the
 * other agrees.
 */
const MAX_ANSWERS = 8
/** This many responses are enough to show that both paths lead to the same process. */
const ANSWERS_OF_ONE = 3

/** Two processes that were alive at the same time, and the three attestations that prove it. */
export interface Proof {
  /** The last response on each path. */
  readonly processes: readonly [Attestation, Attestation]
  readonly chain: readonly [Uint8Array, Uint8Array, Uint8Array]
}

export class Inquiry {
  readonly #peer: string
  readonly #form: AttestationForm
  /** The nonce, followed by the responses. */
  readonly #chain: Uint8Array[]
  readonly #answers: Attestation[] = []

  /** @param nonce must be random, so that no response can predate it */
  constructor(peer: string, form: AttestationForm, nonce: Uint8Array) {
    this.#peer = peer
    this.#form = form
    this.#chain = [nonce]
  }

  /** The path to challenge next and the challenge itself, or undefined if further responses would change nothing. */
  get next(): { way: 0 | 1; chain: readonly Uint8Array[] } | undefined {
    const { length } = this.#answers
    if (length >= MAX_ANSWERS || this.#isSettled()) return undefined
    return { way: (length % 2) as 0 | 1, chain: this.#chain.slice(-2) }
  }

  /** @throws Refusal Malformed if the bytes are not this peer's response to the last challenge */
  receive(bytes: Uint8Array): Attestation {
    const answer = this.#form.open(bytes)
    if (answer.peer !== this.#peer || answer.over !== this.#form.hash(this.#chain.at(-1)!))
      throw new Refusal(
        'Malformed',
        `the attestation is not a response to the challenge that was sent to ${this.#peer}`
      )
    this.#answers.push(answer)
    this.#chain.push(bytes)
    return answer
  }

  get proof(): Proof | undefined {
    for (let at = this.#answers.length - 3; at >= 0; at--) {
      const [first, second, third] = this.#answers.slice(at, at + 3) as [Attestation, Attestation, Attestation]
      if (first.process !== third.process || first.process === second.process) continue
      const [one, two, three] = this.#chain.slice(at + 1, at + 4) as [Uint8Array, Uint8Array, Uint8Array]
      const last = this.#answers.slice(-2) as [Attestation, Attestation]
      const isInOrder = this.#answers.length % 2 === 0
      return { processes: isInOrder ? last : [last[1], last[0]], chain: [one, two, three] }
    }
    return undefined
  }

  #isSettled(): boolean {
    const { length } = this.#answers
    if (length < ANSWERS_OF_ONE) return false
    const processes = new Set(this.#answers.map(({ process }) => process))
    if (processes.size === 1) return true
    // The process that responded last has seen that the other process stopped.
    return this.proof !== undefined && this.#answers[length - 2]!.role === 'stopped'
  }
}
