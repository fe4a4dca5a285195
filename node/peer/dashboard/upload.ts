/**
 * Injects a file that an operator uploads: an upgrade file, a signed command or a trust root (SPEC W5). An upgrade file starts
 * with its log entry, which is verified immediately. The bundle pieces are stored as they arrive, so the whole file is never in
 * memory.
 */
import type { IncomingMessage } from 'node:http'
import { pipeline } from 'node:stream/promises'
import { type Extract, extract as tarExtract } from 'tar-stream'
import { Refusal } from '../../../src/errors.ts'
import { isRoot } from '../../../src/trust/root.ts'
import { parseEntry } from '../../../src/trust/signed-metadata.ts'
import { MAX_BUNDLE_BYTES, MAX_ENTRY_BYTES } from '../../../src/upgrade/manifest.ts'
import { pieceRange } from '../../../src/upgrade/piece-lookup.ts'
import { HttpError } from '../../base/http/problem.ts'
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
    if (!Number.isSafeInteger(length) || length < 1)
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
      return await inject(peer, chunks).finally(() => drain(chunks))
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
  for (let leftMs = delayMs; ; ) {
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

/** @throws Refusal */
async function inject(peer: ObservedPeer, chunks: AsyncIterator<Uint8Array>): Promise<string> {
  const first = await chunks.next()
  if (first.done === true)
    throw new Refusal('Malformed', 'the file is empty', { fix: 'send a signed upgrade file, statement or root' })
  const all = (async function* () {
    yield first.value
    for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) yield next.value
  })()
  // Statements and roots are JSON. An upgrade file is a tar archive, which starts with a file name.
  if (first.value[0] !== '{'.charCodeAt(0)) return await injectUpgrade(peer, all)
  const bytes = await readAll(all, MAX_ENTRY_BYTES)
  return isRoot(bytes) ? await peer.injectRoot(bytes) : await peer.injection.statement(bytes)
}

async function injectUpgrade({ injection }: ObservedPeer, file: AsyncIterable<Uint8Array>): Promise<string> {
  const extract = tarExtract()
  const feeding = pipeline(file, extract).then(
    () => undefined,
    (error: Error) => error
  )
  try {
    const accepted = await injectParts(injection, extract)
    if (accepted !== undefined) return accepted
  } catch (error) {
    // A damaged archive fails both ends of the pipeline with the same error. Any other error is not caused by the file.
    if (error !== (await feeding)) throw error
  }
  const cause = await feeding
  throw new Refusal('Malformed', 'the file is damaged or is not an upgrade file', {
    fix: 'upload a file created by "upstart pack"',
    cause
  })
}

/** Injects the entry and the bundle. Returns undefined if the archive does not have the layout of an upgrade file. */
async function injectParts(injection: ObservedPeer['injection'], parts: Extract): Promise<string | undefined> {
  const session = {}
  let entry: Uint8Array | undefined
  for await (const part of parts) {
    if (part.header.name !== (entry === undefined ? 'entry.json' : 'bundle.tar')) return undefined
    if (entry === undefined) entry = await readAll(part as AsyncIterable<Uint8Array>, MAX_ENTRY_BYTES)
    else await injectPieces(injection, entry, part as AsyncIterable<Uint8Array>, session)
    const answer = await injection.entry(entry, session)
    if ('accepted' in answer) return answer.accepted
  }
  return undefined
}

async function injectPieces(
  injection: ObservedPeer['injection'],
  entry: Uint8Array,
  bundle: AsyncIterable<Uint8Array>,
  session: object
): Promise<void> {
  const table = parseEntry(entry).content.bundle
  let held: Uint8Array[] = []
  let length = 0
  let index = 0
  for await (const chunk of bundle) {
    let rest = chunk
    while (rest.length > 0 && index < table.pieces.length) {
      const part = rest.subarray(0, pieceRange(table, index).length - length)
      held.push(part)
      length += part.length
      rest = rest.subarray(part.length)
      if (length < pieceRange(table, index).length) break
      await injection.piece(table.sha256, index, new Uint8Array(Buffer.concat(held)), session)
      index += 1
      held = []
      length = 0
    }
  }
}

async function readAll(parts: AsyncIterable<Uint8Array>, most: number): Promise<Uint8Array> {
  const held: Uint8Array[] = []
  let length = 0
  for await (const part of parts) {
    length += part.length
    if (length > most)
      throw new Refusal(
        'Oversize',
        `the file exceeds ${most} bytes, so it is too large to be a statement, root or log entry`,
        {
          fix: 'upload a signed file'
        }
      )
    held.push(part)
  }
  return new Uint8Array(Buffer.concat(held))
}
