/**
 * Forwards waiting requests to a service that takes its data back when an adoption is undone. The listeners of the
 * class stay open and hold requests until the service needs the port. Once the service is listening, the held requests are
 * passed to it.
 */
import { connect, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { isPortTaken, isWildcard } from '../../../base/os/listening-ports.ts'
import type { Place } from '../../../peer/config/http-address.ts'
import type { Service } from '../../../peer/gateway/passthrough.ts'

/** Time limits for the service to start, and for the held requests to be forwarded afterwards. */
const START_MS = 60_000
const ANSWERS_MS = 60_000
const POLL_MS = 10

/**
 * The steps of the handover:
 * - `stopping`: the peer still holds the port.
 * - `starting`: the service is about to take the port.
 * - `back`: the service is listening.
 * - `over`: the service did not start in time, or the time for forwarding requests has passed.
 */
type Step = 'stopping' | 'starting' | 'back' | 'over'

export class ReturningService implements Service {
  #step: Step = 'stopping'
  #place: Place | undefined

  get step(): Step {
    return this.#step
  }

  /**
   * Called once the listeners are closed. Resolves when the service has taken the port, or the wait has timed out.
   * @param place the service's address, or undefined if it has none
   */
  async start(place: Place | undefined): Promise<void> {
    this.#step = place === undefined || 'path' in place ? 'over' : 'starting'
    this.#place = place
    for (const end = performance.now() + START_MS; this.step === 'starting';) {
      if (await isPortTaken((place as { port: number }).port)) this.#step = 'back'
      else if (performance.now() > end) this.#step = 'over'
      else await delay(POLL_MS, undefined, { ref: false })
    }
    if (this.step === 'back') setTimeout(() => this.close(), ANSWERS_MS).unref()
  }

  close(): void {
    this.#step = 'over'
  }

  async connect(): Promise<Socket> {
    const { host, port } = this.#place as { host: string; port: number }
    // With Node's default timeout, the address would be given up as dead if this process is paused or `adopt --hold` delays the
    // connection.
    const patient = { autoSelectFamilyAttemptTimeout: 10_000 }
    const socket = connect({ host: isWildcard(host) ? 'localhost' : host, port, ...patient })
    // Pause the socket, so that no data is consumed before the caller reads it.
    socket.pause()
    await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('error', reject))
    return socket
  }

  /** These requests are not counted, because no version of the class serves them. */
  begin(): undefined {}
  end(): void {}
}
