/** Passes a connection from one step of a command to the next, because opening one takes longer than most steps. */
import type { Connection } from '../connection.ts'

/** After a longer time, such as that of a build, the network may have dropped the connection without a word. */
const FRESH_MS = 2_000

type Method = (...args: unknown[]) => Promise<unknown>

interface Idle {
  addresses: string
  connection: Connection
  since: number
}

/** A connection has one borrower at a time, and at most one connection is idle. */
export class KeptConnection implements AsyncDisposable {
  #idle: Idle | undefined
  #isDisposed = false

  /** Returns a connection whose `close` gives it back. */
  async borrow(addresses: string, open: () => Promise<Connection>): Promise<Connection> {
    const idle = this.#take()
    const isUsable = idle?.addresses === addresses && performance.now() - idle.since < FRESH_MS
    if (!isUsable) await idle?.connection.close()
    return this.#lend(addresses, isUsable ? idle.connection : await open())
  }

  /** A connection is kept only if all of its requests have succeeded, because the peer may hang otherwise. */
  #lend(addresses: string, connection: Connection): Connection {
    let unanswered = 0
    let isReturned = false
    const close = async (): Promise<void> => {
      if (isReturned) return
      isReturned = true
      if (unanswered > 0 || this.#isDisposed || this.#idle !== undefined) await connection.close()
      else this.#idle = { addresses, connection, since: performance.now() }
    }
    const count = (method: Method | undefined): Method | undefined =>
      method &&
      (async (...args) => {
        unanswered += 1
        const response = await method.apply(connection, args)
        unanswered -= 1
        return response
      })
    return new Proxy(connection, {
      get: (target, name) => (name === 'close' ? close : count(Reflect.get(target, name)))
    })
  }

  #take(): Idle | undefined {
    const idle = this.#idle
    this.#idle = undefined
    return idle
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isDisposed = true
    await this.#take()?.connection.close()
  }
}
