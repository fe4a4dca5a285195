/** The readers-writer lock of an object (SPEC V3, which calls it the object's section). */
export type Hold = 'shared' | 'exclusive'

interface Waiter {
  hold: Hold
  admit: () => void
  refuse: (error: Error) => void
}

/**
 * One lock covers the whole chain. Mutators hold it exclusively, and observers share it. Waiters are admitted in arrival order,
 * so an observer that arrives after a waiting mutator queues behind it.
 */
export class ObjectLock {
  #waiting: Waiter[] = []
  #sealing: (() => void) | null = null
  #shared = 0
  /** Whether a mutator is running or a commit has sealed the lock. */
  #exclusive = false
  #closed: (() => Error) | null = null

  /**
   * Acquires the lock. Returns undefined if the lock was acquired immediately, which saves an await on an idle object.
   * Otherwise it returns a promise that resolves once the lock is held.
   */
  acquire(hold: Hold): Promise<void> | undefined {
    if (this.#closed !== null) throw this.#closed()
    if (this.#waiting.length === 0 && this.#admissible(hold)) {
      this.#admit(hold)
      return undefined
    }
    return new Promise<void>((admit, refuse) => {
      this.#waiting.push({ hold, admit, refuse })
    })
  }

  release(hold: Hold): void {
    if (hold === 'shared') this.#shared -= 1
    else this.#exclusive = false
    this.#advance()
  }

  /**
   * Blocks new calls during a commit. Sealing takes priority over all waiters. It does not wait for running observers, because
   * a slow observer must not delay the responses of finished mutators. Only one caller may seal the lock at a time.
   */
  seal(): Promise<void> | undefined {
    if (!this.#exclusive) {
      this.#exclusive = true
      return undefined
    }
    return new Promise<void>((sealed) => {
      this.#sealing = sealed
    })
  }

  unseal(): void {
    this.release('exclusive')
  }

  /** Rejects all current and future waiters with the error that `refusal` creates. Their calls have not been executed. */
  close(refusal: () => Error): void {
    this.#closed = refusal
    for (const waiter of this.#waiting.splice(0)) waiter.refuse(refusal())
  }

  #admissible(hold: Hold): boolean {
    return !this.#exclusive && (hold === 'shared' || this.#shared === 0)
  }

  #admit(hold: Hold): void {
    if (hold === 'shared') this.#shared += 1
    else this.#exclusive = true
  }

  #advance(): void {
    if (this.#sealing !== null && !this.#exclusive) {
      const sealed = this.#sealing
      this.#sealing = null
      this.#exclusive = true
      sealed()
    }
    for (let first = this.#waiting[0]; first !== undefined && this.#admissible(first.hold); first = this.#waiting[0]) {
      this.#waiting.shift()
      this.#admit(first.hold)
      first.admit()
    }
  }
}
