/**
 * Passes the requests of a smoke test to its release, as a `--proxy` listener would (SPEC L53). They are neither counted nor sampled.
 * A test may provoke errors on purpose, its successes must not pass for those of visitors, and no rehearsal should replay its writes.
 */
import type { Socket } from 'node:net'
import { CallError } from '../../../../../src/errors.ts'
import { isFailureStatus } from '../../../../../src/http-method.ts'
import { pairsIn } from '../../../../base/http/framing.ts'
import type { CallCounter } from '../../../../peer/calls/call-counter.ts'
import { RequestWatch } from '../../../../peer/calls/request-watch.ts'
import { serveInProcess } from '../../../../peer/daemon/calls/in-process-upstream.ts'
import type { Running } from '../../../../peer/daemon/calls/object-service.ts'
import type { FindAsset } from '../../../../peer/daemon/platform-requests.ts'
import type { RunningCore } from '../../../../peer/daemon/running-core.ts'
import {
  ProxyConnection,
  type ProxyListener,
  type Route,
  type Service,
  type SettledRoute
} from '../../../../peer/gateway/passthrough.ts'
import { RequestOrder } from '../../../../peer/gateway/request-order.ts'
import type { SmokeRequests } from './smoke-requests.ts'

export interface SmokeListenerInit extends Pick<RunningCore, 'changes'> {
  object: string
  version: number
  /** How long a request waits while the service restarts, in milliseconds. */
  waitMs: number
  serving(object: string): Running | undefined
  findAsset: FindAsset
  requests: SmokeRequests
  log(message: string): void
}

export class SmokeListener implements ProxyListener, Disposable {
  readonly order = new RequestOrder()
  readonly overwritesForwardedFor = false
  readonly isClosing = false
  readonly heads: SmokeRequests
  readonly #init: SmokeListenerInit
  readonly #connections = new Set<ProxyConnection>()
  readonly #services = new WeakMap<Running, Service>()

  constructor(init: SmokeListenerInit) {
    this.#init = init
    this.heads = init.requests
  }

  accept(client: Socket): void {
    // A socket loses its options on the way from another process.
    client.allowHalfOpen = true
    // A socket that is already closed has no address.
    if (client.localPort !== undefined) this.heads.ownHost = `${client.localAddress}:${client.localPort}`
    const connection = new ProxyConnection(client, this)
    this.#connections.add(connection)
    client.once('close', () => this.#connections.delete(connection))
  }

  route(): Route {
    const { object, serving, waitMs } = this.#init
    const running = serving(object)
    if (running === undefined)
      return { by: 'waiting', maxMs: waitMs, refusal: new CallError('Unavailable', `${object} does not serve`) }
    const service = this.#services.getOrInsertComputed(running, () => this.#connectTo(running))
    return { by: 'connection', service, addsForwardedFor: true }
  }

  async settled(signal: AbortSignal): Promise<SettledRoute> {
    const { changes, object, serving, waitMs } = this.#init
    await changes.until(() => serving(object), waitMs, signal)
    const route = this.route()
    return route.by === 'waiting' ? { by: 'refusal', refusal: route.refusal } : route
  }

  /** The requests are registered, so that a planned restart lets them finish. */
  #connectTo({ process, requests }: Running): Service {
    const { object, version, findAsset } = this.#init
    const counter: CallCounter = {
      count: (error) => this.heads.count(error),
      failureOf: (status) =>
        isFailureStatus(status, process.failureStatuses)
          ? new CallError('ApplicationError', `the response has status ${status}`)
          : undefined
    }
    return {
      connect: () => process.connect(version),
      begin: (request, now, target, method) => {
        requests.add(request)
        return new RequestWatch(counter, now, target, method)
      },
      end: (request) => void requests.delete(request),
      findFallback: ({ method, target }, { status, text }) => {
        const answer = findAsset(object, method, target)?.(status, pairsIn(text))
        return answer && serveInProcess(answer)
      }
    }
  }

  problemOf(): undefined {}
  countRefusal(): void {}

  calledService(): never {
    throw new Error('a smoke test reaches only the process on its own host')
  }

  logCause(cause: string): void {
    this.#init.log(`a request of the smoke test has failed: ${cause}`)
  }

  onForeignProtocol(protocol: string): void {
    this.#init.log(`the smoke test speaks ${protocol}, but UPSTART_URL accepts only unencrypted HTTP/1`)
  }

  onFault(error: unknown): void {
    this.logCause(String(error))
  }

  [Symbol.dispose](): void {
    for (const connection of this.#connections) connection.destroy()
  }
}
