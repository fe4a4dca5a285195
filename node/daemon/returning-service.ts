/**
 * Clients of a service that takes its data back (SPEC Z7). The listeners of the class stay open until the service needs their port, and
 * requests wait there. When it listens they reach it, as if they had come a moment later.
 */
import { connect, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import type { Place } from '../config/http-address.ts'
import type { Service } from '../http/gateway/passthrough.ts'
import { isPortTaken } from '../os/listening-ports.ts'

/** Bounds on the start of the service, and on the time for requests that waited for it. */
const [START_MS, ANSWERS_MS] = [60_000, 60_000]
const POLL_MS = 10
const ANY_ADDRESS: ReadonlySet<string> = new Set(['0.0.0.0', '::'])

/**
 * - `stopping`: the peer has the port;
 * - `starting`: the service is about to take it;
 * - `back`: the service answers;
 * - `over`: it has not started in time, or all requests have had theirs.
 */
type Step = 'stopping' | 'starting' | 'back' | 'over'

export class ReturningService implements Service {
  #step: Step = 'stopping'
  #place: Place | undefined

  get step(): Step {
    return this.#step
  }

  /** The listeners are closed. Resolves when the service has taken the port, or will not. @param place undefined: it has none */
  async start(place: Place | undefined): Promise<void> {
    this.#step = place === undefined || 'path' in place ? 'over' : 'starting'
    this.#place = place
    for (const end = performance.now() + START_MS; this.step === 'starting'; ) {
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
    // By default node takes a pause of this process, or a connection that `adopt --hold` delays, for an address that does not answer.
    const patient = { autoSelectFamilyAttemptTimeout: 10_000 }
    const socket = connect({ host: ANY_ADDRESS.has(host) ? 'localhost' : host, port, ...patient })
    // The caller is the first to read it.
    socket.pause()
    await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('error', reject))
    return socket
  }

  /** Requests to it are not counted: no version of the class answers them. */
  begin(): undefined {}
  end(): void {}
}
