/** Bodies of HTTP messages as the classes of `fetch` take and give them (SPEC Y10). */
import { type Body, BytesBody } from '../../http1/message.ts'

/** Streams that code may pass on untouched, with what they lack: length and trailers. */
export const received = new WeakMap<ReadableStream, Body>()

/** What the constructors of `fetch` accept as a body. */
export function contentOf(body: Body | null): Uint8Array<ArrayBuffer> | ReadableStream | null {
  if (body === null) return null
  // The types of bodies exclude shared memory, which the bytes of calls never use.
  const { bytes: whole } = body as Partial<BytesBody>
  if (whole !== undefined) return whole as Uint8Array<ArrayBuffer>
  const pull = async (controller: ReadableStreamDefaultController): Promise<void> => {
    const bytes = await body.read()
    if (bytes === null) controller.close()
    else controller.enqueue(bytes)
  }
  return new ReadableStream({ pull, cancel: (reason) => body.cancel(reason) }, { highWaterMark: 0 })
}

export function bodyOf({ body }: Pick<Response, 'body'>): Body | null {
  if (body === null) return null
  // Throws if the body was read, as `fetch` does. Then the stream is locked.
  const reader = body.getReader()
  return (
    received.get(body) ?? {
      length: undefined,
      read: async () => (await reader.read()).value ?? null,
      // A failure of the source is reported by the reader of the body.
      cancel: (reason) => void reader.cancel(reason).catch(() => undefined)
    }
  )
}

/**
 * Text and bytes that code gives as a body are one chunk, so their length is known. Some services read only bodies with a length.
 * @param isAwaited whether the first chunk is waited for, however late it comes
 */
export async function wholeIfOneChunk(body: Body, isAwaited: boolean): Promise<Body> {
  const reading = Promise.resolve(body.read())
  const first = isAwaited ? await reading : await inThisTurn(reading)
  if (first === null) return new BytesBody(new Uint8Array(), body.trailers)
  const begin: (Uint8Array | null | Promise<Uint8Array | null>)[] = [first ?? reading]
  if (first !== undefined) {
    const next = Promise.resolve(body.read())
    // A failure is reported by the next read.
    const ended = await inThisTurn(next).catch(() => undefined)
    // Only a body in chunks can have trailers.
    if (ended === null && body.trailers === undefined) return new BytesBody(first)
    begin.push(next)
  }
  return {
    length: undefined,
    get trailers() {
      return body.trailers
    },
    read: () => (begin.length > 0 ? begin.shift()! : body.read()),
    cancel: (reason) => body.cancel(reason)
  }
}

/** Undefined if the promise is not settled before the next turn of the event loop. */
function inThisTurn<T>(promise: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const turn = setImmediate(resolve, undefined)
    promise.then((value) => {
      clearImmediate(turn)
      resolve(value)
    }, reject)
  })
}
