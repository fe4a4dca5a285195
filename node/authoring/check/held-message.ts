/** Holds one message of a group back, so that clients can call while its sender awaits the reply (SPEC Q44). */
import type { Hold, Overlap, Placed } from '../../../src/spec/group/group-histories.ts'

/**
 * Carries out one `Hold`. It never keeps a step waiting: a message that a client or a stop turns out to need is let through, and
 * the next message after that step is held instead.
 */
export class HeldMessage {
  readonly #hold: Hold | Overlap
  #skips: number
  #resume: ((wasHeld: boolean) => void) | undefined
  #isAwaited = false

  constructor(hold: Hold | Overlap) {
    this.#hold = hold
    this.#skips = hold.skips
  }

  get isHolding(): boolean {
    return this.#resume !== undefined
  }

  /** Returns undefined if a message passes. Otherwise, it resolves with whether the message was held to the end. */
  intercept(from: Placed, part: Hold['part']): Promise<boolean> | undefined {
    const isMeeting = this.#hold.part === 'start'
    if (part !== (isMeeting ? 'calls' : this.#hold.part)) return undefined
    if (this.#hold.do === 'hold' && from !== this.#hold.from) return undefined
    // Calls that begin together take turns at their own object, so their messages would never arrive together by themselves.
    if (isMeeting && this.isHolding) return void this.release(false)
    if (this.isHolding || this.#isAwaited || this.#skips-- > 0) return undefined
    return new Promise((resume) => {
      this.#resume = resume
    })
  }

  release(wasHeld = true): void {
    this.#resume?.(wasHeld)
    this.#resume = undefined
  }

  /** Runs a step. If it has not finished once all code is idle, it may be waiting for the message. */
  async during<Result>(step: () => Promise<Result>): Promise<Result> {
    const idle = setImmediate(() => {
      this.#isAwaited = true
      this.release(false)
    })
    try {
      return await step()
    } finally {
      clearImmediate(idle)
      this.#isAwaited = false
    }
  }
}
