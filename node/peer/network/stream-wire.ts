/** Adapts libp2p streams to the `Wire` interface. It uses only their public interface, so it works with any muxer. */

import type { Connection, Stream } from '@libp2p/interface'
import { unreachable, WIRE_WINDOW_BYTES, type Wire, type WireHandlers } from './wire.ts'

export const NEGOTIATION_TIMEOUT_MS = 20_000
export const CLOSE_TIMEOUT_MS = 2_000
/** Each of our protocols needs one stream in each direction. The others allow for streams that are still closing. */
export const STREAM_LIMITS = { maxInboundStreams: 4, maxOutboundStreams: 4 }
/** The largest window of a yamux stream with the library's default settings. */
const DEFAULT_WINDOW_BYTES = 16 * 1024 * 1024

/** Opens a wire, or returns undefined if the peer does not support the protocol. Throws Refusal `Unreachable`. */
export async function openWire(
  connection: Connection,
  protocol: string,
  toWire: (stream: Stream, connection: Connection) => Wire,
  signal?: AbortSignal
): Promise<Wire | undefined> {
  const timeout = AbortSignal.timeout(NEGOTIATION_TIMEOUT_MS)
  try {
    const stream = await connection.newStream(protocol, {
      signal: signal === undefined ? timeout : AbortSignal.any([signal, timeout])
    })
    return toWire(stream, connection)
  } catch (error) {
    if ((error as Error).name === 'UnsupportedProtocolError') return undefined
    throw unreachable(connection.remotePeer.toString(), (error as Error).message, error)
  }
}

/** A wire backed by a libp2p stream. It calls the `closed` handler at most once. */
export class StreamWire implements Wire {
  readonly peer: string
  readonly #stream: Stream
  readonly #flow: FlowControl
  readonly #connection: Connection
  #closed = false

  /** @param bufferBytes must exceed the stream's window, or libp2p aborts a paused stream */
  constructor(stream: Stream, connection: Connection, bufferBytes = DEFAULT_WINDOW_BYTES + WIRE_WINDOW_BYTES) {
    this.peer = connection.remotePeer.toString()
    this.#stream = stream
    this.#flow = new FlowControl(stream)
    this.#connection = connection
    stream.maxReadBufferLength = bufferBytes
  }

  get open(): boolean {
    return this.#stream.status === 'open' && this.#stream.writeStatus === 'writable'
  }

  send(bytes: Uint8Array): boolean {
    return this.#stream.send(bytes)
  }

  listen(handlers: WireHandlers): void {
    const stream = this.#stream
    const closed = (reason: string): void => {
      if (this.#closed) return
      this.#closed = true
      handlers.closed(reason)
    }
    stream.addEventListener('close', (event) => closed(event.error?.message ?? 'closed'))
    // Listen for `end` rather than `remoteCloseWrite`, so that data sent before the close is delivered first.
    stream.addEventListener('end', () => {
      if (!this.#closed) void this.close()
      closed('closed by the other end')
    })
    stream.addEventListener('drain', () => handlers.drained?.())
    stream.addEventListener('message', (event) => {
      const { data } = event
      if (data instanceof Uint8Array) handlers.data(data)
      else for (const chunk of data) handlers.data(chunk)
    })
    // A stream that ended before this call emits no further event.
    if (stream.readableEnded || stream.status !== 'open') queueMicrotask(() => closed('closed'))
  }

  pause(): void {
    this.#flow.pause(true)
  }

  resume(): void {
    this.#flow.pause(false)
  }

  async close(): Promise<void> {
    try {
      await this.#stream.close({ signal: AbortSignal.timeout(CLOSE_TIMEOUT_MS) })
    } catch (error) {
      // The stream broke in the meantime, or the remote end is not reading.
      this.#stream.abort(error instanceof Error ? error : new Error('the stream closed before all data was sent'))
    }
  }

  abort(reason: string): void {
    this.#stream.abort(new Error(reason))
  }

  beside(protocol: string, signal?: AbortSignal): Promise<Wire | undefined> {
    return openWire(this.#connection, protocol, (stream) => this.wrap(stream), signal)
  }

  /** Returns a wire of the same kind for another stream of this connection. */
  protected wrap(stream: Stream): Wire {
    return new StreamWire(stream, this.#connection)
  }
}

/**
 * Pauses and resumes a stream safely. `Stream.resume` delivers buffered data before it reopens the window. Pausing during that
 * delivery would have no effect, and the stream's buffer would overflow.
 */
export class FlowControl {
  readonly #stream: Stream
  #isPaused = false
  #isResuming = false

  constructor(stream: Stream) {
    this.#stream = stream
  }

  pause(isPaused: boolean): void {
    this.#isPaused = isPaused
    if (this.#isResuming) return
    if (isPaused && this.#stream.readStatus === 'readable') this.#stream.pause()
    if (isPaused || this.#stream.readStatus !== 'paused') return
    this.#isResuming = true
    try {
      this.#stream.resume()
    } finally {
      this.#isResuming = false
    }
    if (this.#isPaused) this.pause(true)
  }
}
