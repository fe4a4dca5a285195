/** Receives a file that an operator uploads, and injects it (SPEC W5). */

import type { IncomingMessage } from 'node:http'
import { Refusal } from '../../../src/errors.ts'
import { MAX_BUNDLE_BYTES } from '../../../src/upgrade/manifest.ts'
import { HttpError } from '../../base/http/problem.ts'
import { injectFile } from '../bundles/injected-file.ts'
import type { ObservedPeer } from './readiness.ts'

/** Handles an upload, and resolves with the peer's confirmation message. */
export type Upload = (request: IncomingMessage) => Promise<string>

const MAX_BYTES = MAX_BUNDLE_BYTES + 1024 * 1024
/** Clients that upload more slowly than this rate are disconnected. */
const MIN_BYTES_PER_SECOND = 32 * 1024

/** @param delayMs how far a client may fall behind the minimum transfer rate */
export function uploadHandler(peer: ObservedPeer, delayMs = 20_000): Upload {
  let isBusy = false
  return async (request) => {
    const length = Number(request.headers['content-length'])
    if (!Number.isSafeInteger(length))
      throw new HttpError({
        status: 411,
        title: 'Malformed',
        detail: 'the request has no Content-Length header; send the file with that header'
      })
    if (length > MAX_BYTES)
      throw new HttpError({
        status: 413,
        title: 'Oversize',
        detail: `the file is ${length} bytes long, but the limit is ${MAX_BYTES}`
      })
    if (isBusy) {
      const detail = 'another file is being injected; try again when that upload has finished'
      throw new HttpError({ status: 503, title: 'Unavailable', detail, retryAfterMs: 2_000 })
    }
    isBusy = true
    const chunks = withMinimumRate(request, delayMs)
    try {
      return await injectFile(peer, chunks).finally(() => drain(chunks))
    } catch (error) {
      if (!(error instanceof Refusal)) throw error
      throw new HttpError({ status: 422, title: error.name, detail: error.message })
    } finally {
      isBusy = false
    }
  }
}

/** Yields the request body, and disconnects a client that is too slow. Only the time spent waiting for the client counts. */
async function* withMinimumRate(request: IncomingMessage, delayMs: number): AsyncGenerator<Uint8Array, undefined> {
  const chunks = request[Symbol.asyncIterator]() as AsyncIterator<Uint8Array>
  for (let leftMs = delayMs; ;) {
    const since = performance.now()
    const timer = setTimeout(() => request.destroy(), leftMs).unref()
    const next = await chunks.next().finally(() => clearTimeout(timer))
    if (next.done === true) return
    const allowedMs = (1000 * next.value.length) / MIN_BYTES_PER_SECOND
    leftMs = Math.min(delayMs, leftMs + allowedMs - (performance.now() - since))
    yield next.value
  }
}

/** Reads the rest of a refused file, because a browser reads the response only after it has sent everything. */
async function drain(chunks: AsyncIterator<Uint8Array>): Promise<void> {
  while ((await chunks.next()).done !== true);
}
