/**
 * Passes HTTP requests to an object by calls (SPEC Y8), where no connection leads to the version of the `--proxy` listener: a simulation
 * object translates it, or another peer has the object.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Logger } from 'pino'
import type { Value } from '../../../src/versions/author-api.ts'
import type { Pinned } from '../../config/http-address.ts'
import { MIN_PIECE_BYTES } from '../../http1/body-memory.ts'
import { receivedRequest, sendResponse } from '../../http1/message.ts'
import { HttpError, untranslatable } from '../../http1/problem.ts'
import { forward, type Step } from '../../http1/tunnel.ts'
import { disconnectSignal } from '../../library/program/http-call.ts'
import type { CallingPeer } from './calls.ts'
import type { MemoryBudget } from './memory-budget.ts'
import type { ProxyListener, SettledRoute } from './passthrough.ts'
import type { RequestRecorder } from './request-recorder.ts'

export interface ProxyServerInit {
  pinned: Pinned
  /** Further names in the header `host` that a listener on the loopback accepts. */
  names: readonly string[]
  /** Longest wait of a request while its object changes version, ms. */
  waitMs: number
  peer: CallingPeer
  budget: MemoryBudget
  log: Logger
  /** For requests that this peer's own object answers. @default none */
  recorder?: RequestRecorder | undefined
}

/** Time in which the service must begin its answer, at least. */
const MIN_CALL_MS = 300_000

export async function answerByCalls(
  { pinned, peer: { call, id }, waitMs, budget }: ProxyServerInit,
  listener: Pick<ProxyListener, 'route' | 'settled' | 'countRefusal' | 'isClosing'>,
  request: IncomingMessage,
  response: ServerResponse
): Promise<void> {
  const { method = 'GET', headers } = request
  const hasBody = headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0
  const problem = untranslatable(method, hasBody, headers.upgrade)
  if (problem !== undefined) throw new HttpError(problem)
  // More of a body is read only where there is room for it.
  const refusal = budget.reserve(response, hasBody ? MIN_PIECE_BYTES : 0)
  if (refusal !== undefined) {
    // Many clients read the answer only after they have sent everything.
    for await (const _ of request);
    throw refusal
  }
  const signal = disconnectSignal(response)
  const now = listener.route()
  const route: SettledRoute = now.by === 'waiting' ? await listener.settled(signal) : now
  if (route.by === 'refusal') {
    listener.countRefusal(route.refusal)
    throw route.refusal
  }
  // A service may have a different state on each peer, so its clients stay with the local one.
  const home = route.by === 'connection' ? id : route.peer
  const step = (args: Step, peer: string | null): Promise<Value> => {
    const at = peer ?? home
    return call({
      class: pinned.class,
      version: pinned.version,
      method: 'http',
      args: [args as unknown as Value],
      to: at === null ? 'any' : { peer: at },
      timeoutMs: Math.max(waitMs, MIN_CALL_MS),
      // The cancellation must reach the object after the client has disconnected.
      ...(args.step === 'cancel' ? {} : { signal })
    })
  }
  // Clients that use the listener as their proxy send the whole URL.
  const target = request.url!.replace(/^https?:\/\/[^/?#]*/i, '')
  const answer = await forward(receivedRequest(request, target, signal), step)
  // The next connection of the client leads directly to the service.
  if (listener.isClosing || listener.route().by === 'connection') response.shouldKeepAlive = false
  await sendResponse(response, answer, budget.track(response))
}
