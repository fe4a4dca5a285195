/**
 * Keeps the requests that have waited for an upgrade in their order of arrival (SPEC Y8).
 *
 * The proxy cannot tell a client that has given up at once from a client that has only half-closed its connection, so it forwards the
 * requests of both. If a newer request overtook such a request, an abandoned write could overwrite an acknowledged write.
 */

/** The longest time for which a request that is no longer held can delay the requests after it, in milliseconds. */
const MAX_DELAY_MS = 1_000

/** The position of one held request. */
export interface Turn {
  /** Resolves when all earlier requests have passed. */
  readonly begun: Promise<void> | undefined
  /** Called when the request is no longer held. The turn then ends after `MAX_DELAY_MS` at the latest. */
  release(): void
  /** Called when the request has passed, or never will. */
  end(): void
}

export class RequestOrder {
  #passed: Promise<void> | undefined

  /** Resolves when all requests that are held now have passed. It is undefined if there are no such requests. */
  get passed(): Promise<void> | undefined {
    return this.#passed
  }

  /** Appends a request that has to wait for its object. */
  takeTurn(): Turn {
    const begun = this.#passed
    const ended = Promise.withResolvers<void>()
    const passed = Promise.all([begun, ended.promise]).then(() => {
      if (this.#passed === passed) this.#passed = undefined
    })
    this.#passed = passed
    let timer: NodeJS.Timeout | undefined
    return {
      begun,
      release: () => {
        timer = setTimeout(ended.resolve, MAX_DELAY_MS).unref()
      },
      end: () => {
        clearTimeout(timer)
        ended.resolve()
      }
    }
  }
}
