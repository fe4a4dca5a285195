/** Converts between this project's HTTP bodies and the bodies of the Fetch API's `Request` and `Response`. */
import { type Body, BytesBody } from '../../base/http/message.ts'

/**
 * Maps a stream to the body that it was created from. If user code forwards the stream untouched, the original body is sent
 * instead. This preserves the length and the trailers, which a stream does not carry.
 */
export const received = new WeakMap<ReadableStream, Body>()

/** Converts a body to a type that the `Request` and `Response` constructors accept. */
export function contentOf(body: Body | null): Uint8Array<ArrayBuffer> | ReadableStream | null {
  if (body === null) return null
  // The cast is needed because the Fetch API's types exclude shared memory, which these bytes never use.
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
  // `getReader` locks the stream, and throws if the body has already been read, just as `fetch` does.
  const reader = body.getReader()
  return (
    received.get(body) ?? {
      length: undefined,
      read: async () => (await reader.read()).value ?? null,
      // An error in the source is reported by whoever reads the body.
      cancel: (reason) => void reader.cancel(reason).catch(() => undefined)
    }
  )
}

/**
 * Converts a body that consists of a single chunk into a body of known length. Strings and byte arrays from user code arrive as
 * a single chunk, and some services accept only bodies with a Content-Length.
 * @param isAwaited whether to wait for the first chunk, however long it takes
 */
export async function wholeIfOneChunk(body: Body, isAwaited: boolean): Promise<Body> {
  const reading = Promise.resolve(body.read())
  const first = isAwaited ? await reading : await inThisTurn(reading)
  if (first === null) return new BytesBody(new Uint8Array(), body.trailers)
  const begin: (Uint8Array | null | Promise<Uint8Array | null>)[] = [first ?? reading]
  if (first !== undefined) {
    const next = Promise.resolve(body.read())
    // An error is reported by the next read.
    const ended = await inThisTurn(next).catch(() => undefined)
    // A body with trailers must stay chunked.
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

/** Resolves like the promise, or to undefined if the promise is still pending at the next turn of the event loop. */
function inThisTurn<T>(promise: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const turn = setImmediate(resolve, undefined)
    promise.then((value) => {
      clearImmediate(turn)
      resolve(value)
    }, reject)
  })
}
