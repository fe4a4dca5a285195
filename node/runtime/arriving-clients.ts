/**
 * Connections of clients that the daemon lends to this process (SPEC Y8). Each is announced by the pipe and comes by another channel, in any
 * order. They are kept as node's handles, since a `Socket` begins to read at once, and what it has read would be lost to the next reader.
 */
import type { SocketConstructorOpts } from 'node:net'

export type ClientHandle = NonNullable<SocketConstructorOpts['handle']> & { close(): void }

export class ArrivingClients {
  /** Those that came before they were announced. */
  readonly #early = new Map<unknown, ClientHandle | undefined>()
  readonly #announced = new Map<unknown, (handle: ClientHandle | undefined) => void>()

  /** @param handle undefined if the system has dropped it */
  arrive(id: unknown, handle: ClientHandle | undefined): void {
    const take = this.#announced.get(id)
    this.#announced.delete(id)
    if (take === undefined) this.#early.set(id, handle)
    else take(handle)
  }

  /** @returns undefined if it does not arrive in time */
  take(id: unknown, maxMs: number): Promise<ClientHandle | undefined> {
    const early = this.#early.get(id)
    if (this.#early.delete(id)) return Promise.resolve(early)
    return new Promise((resolve) => {
      const timer = setTimeout(() => {
        // The daemon answers it again. Left open here, it would stay open for its client when the daemon closes it.
        this.#announced.set(id, (handle) => handle?.close())
        resolve(undefined)
      }, maxMs)
      this.#announced.set(id, (handle) => {
        clearTimeout(timer)
        resolve(handle)
      })
    })
  }
}
