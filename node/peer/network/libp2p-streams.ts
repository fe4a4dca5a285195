/**
 * Patches the libp2p of our own node to make fewer system calls. By default the muxer, the encryption layer and the socket write
 * each fragment separately. That overhead dominates the cost of small calls.
 */

import type { Socket } from 'node:net'
import type { Connection, MessageStream, MultiaddrConnection, Stream } from '@libp2p/interface'
import { noise } from '@libp2p/noise'
import { yamux } from '@libp2p/yamux'
import { repeat } from '../../base/os/repeating.ts'
import { NEGOTIATION_TIMEOUT_MS, StreamWire } from './stream-wire.ts'
import { WIDE_WINDOW_BYTES, WIRE_WINDOW_BYTES, type Wire } from './wire.ts'

const PING_INTERVAL_MS = 10_000
/** The round trip is the shortest of this many recent pings, because many pings wait for a busy peer or behind other data. */
const ROUND_TRIP_PINGS = 32

/** Relayed connections to peers that also have a direct connection. New wires use the direct connection. */
export const superseded = new WeakSet<Connection>()

/** A wire on a connection of our own node, whose muxer and encrypter come from this file. */
export class TunedWire extends StreamWire {
  readonly #stream: Stream
  readonly #connection: Connection

  constructor(stream: Stream, connection: Connection) {
    super(stream, connection, 2 * WIRE_WINDOW_BYTES)
    this.#stream = stream
    this.#connection = connection
  }

  get isSuperseded(): boolean {
    return superseded.has(this.#connection)
  }

  spend(bytes: Uint8Array): void {
    spent.add(bytes.buffer)
  }

  release(chunk: Uint8Array): void {
    if (ownsLargeBuffer(chunk)) free(chunk.buffer)
  }

  widen(): void {
    const window = this.#stream as unknown as ReceiveWindow
    if (window.recvWindow === WIDE_WINDOW_BYTES) return
    this.#stream.maxReadBufferLength = WIDE_WINDOW_BYTES + WIRE_WINDOW_BYTES
    window.maxStreamWindowSize = WIDE_WINDOW_BYTES
    window.recvWindow = WIDE_WINDOW_BYTES
    // The sender may fill the whole window with one frame, and the muxer would close the connection for a frame above its limit.
    const { decoder } = this.#muxer as unknown as FrameLimit
    decoder.maxDataLength = WIDE_WINDOW_BYTES
  }

  roundTripMs(): number | undefined {
    return roundTrips.get(this.#muxer)?.()
  }

  get #muxer(): Muxer {
    return (this.#connection as unknown as { muxer: Muxer }).muxer
  }

  protected override wrap(stream: Stream): Wire {
    return new TunedWire(stream, this.#connection)
  }
}

type Muxer = ReturnType<ReturnType<ReturnType<typeof yamux>>['createStreamMuxer']>
/** The internals of a yamux stream and of its muxer that limit what the other end may send. */
type ReceiveWindow = { recvWindow: number; maxStreamWindowSize: number }
type FrameLimit = { decoder: { maxDataLength: number } }

const roundTrips = new WeakMap<Muxer, () => number | undefined>()

/**
 * Creates a yamux muxer that drops writes to a closed connection. yamux announces each new stream in a microtask. If the
 * connection closed before that microtask ran, the write would throw an uncaught exception and crash the process.
 */
export function muxer(): ReturnType<typeof yamux> {
  const streamOptions = { maxStreamWindowSize: WIRE_WINDOW_BYTES, maxReadBufferLength: 2 * WIRE_WINDOW_BYTES }
  const create = yamux({ streamOptions, enableKeepAlive: false })
  return () => {
    const factory = create()
    const createStreamMuxer = factory.createStreamMuxer.bind(factory)
    factory.createStreamMuxer = (connection) => {
      const made = createStreamMuxer(connection)
      const send = made.send.bind(made)
      made.send = (bytes) => {
        try {
          return send(bytes)
        } catch (error) {
          if ((error as Error).name === 'StreamStateError') return false
          // The error has closed the connection, as it does when Noise has used up its 2^32 message numbers.
          if (connection.status === 'aborted') return false
          throw error
        }
      }
      roundTrips.set(made, keepAlive(made, connection))
      return made
    }
    return factory
  }
}

/**
 * Aborts a connection whose peer stops responding to pings.
 *
 * Both ends ping immediately, because yamux grows a stream's window only once it knows the round-trip time. High-latency
 * connections are slow until the window has grown. After the first ping, the dialling end pings regularly, while the accepting
 * end pings only after an interval without incoming data. Keeping pings rare matters because they cause most of an idle peer's
 * wakeups.
 * @returns a function that returns the shortest round trip, and pings again if there have been only a few pings
 */
export function keepAlive(
  muxer: Pick<Muxer, 'ping' | 'onData' | 'status'>,
  connection: Pick<MessageStream, 'direction' | 'abort' | 'addEventListener'>,
  repeated: typeof repeat = repeat
): () => number | undefined {
  let recentMs: number[] = []
  let isPinging = false
  const ping = (): void => {
    // The muxer lets a second ping share the response to the first, so only the first one measures a round trip.
    const isMeasured = !isPinging
    const sentAt = performance.now()
    const onPong = (): void => {
      isPinging = false
      if (isMeasured) recentMs = [...recentMs, performance.now() - sentAt].slice(-ROUND_TRIP_PINGS)
    }
    isPinging = true
    muxer.ping({ signal: AbortSignal.timeout(NEGOTIATION_TIMEOUT_MS) }).then(onPong, (error: Error) => {
      if (muxer.status === 'open') connection.abort(error)
    })
  }
  let isHeard = false
  const onData = muxer.onData.bind(muxer)
  muxer.onData = (bytes) => {
    isHeard = true
    onData(bytes)
  }
  const end = repeated(PING_INTERVAL_MS, () => {
    if (connection.direction === 'outbound' || !isHeard) ping()
    isHeard = false
  })
  ping()
  connection.addEventListener('close', end)
  return () => {
    if (recentMs.length < ROUND_TRIP_PINGS && !isPinging) ping()
    return recentMs.length === 0 ? undefined : Math.min(...recentMs)
  }
}

/**
 * Buffers below this size are left to the garbage collector instead of being freed explicitly. Messages below this size are
 * handled by the Noise library, which decrypts them in place.
 */
const FREED_BYTES = 16 * 1024

/**
 * Whether the bytes are large and occupy their entire buffer. This is true of the large buffers that the Noise library
 * allocates for a single message, or that a socket allocates for a single read.
 */
const ownsLargeBuffer = ({ buffer, byteLength }: Uint8Array): boolean =>
  byteLength >= FREED_BYTES && byteLength === buffer.byteLength

/** Frees an unused buffer immediately. Otherwise, transferring a bundle would trigger frequent garbage collections. */
const free = (buffer: ArrayBufferLike): void => void (buffer as ArrayBuffer).transfer(0)

/**
 * How many bytes a socket may queue before it applies backpressure. The default is the size of a single Noise message, and
 * every drain notifies all streams of the connection.
 */
const QUEUED_BYTES = 1024 * 1024

/**
 * Combines all writes to a socket within one tick into a single system call at the end of the tick. Large encrypted buffers are
 * freed once they have been written.
 */
function coalesceWrites(socket: Pick<Socket, 'write' | 'cork' | 'uncork' | 'writableLength'>): void {
  const write = socket.write.bind(socket) as (...args: unknown[]) => boolean
  let isCorked = false
  const uncork = (): void => {
    isCorked = false
    socket.uncork()
  }
  socket.write = (bytes: Uint8Array, ...rest: unknown[]): boolean => {
    if (!isCorked) {
      isCorked = true
      socket.cork()
      process.nextTick(uncork)
    }
    const isWritable =
      rest.length === 0 && ownsLargeBuffer(bytes) ? write(bytes, () => free(bytes.buffer)) : write(bytes, ...rest)
    return isWritable || socket.writableLength < QUEUED_BYTES
  }
}

type Bytes = Iterable<Uint8Array> & { byteLength: number }

/** Buffers that can be freed once their last byte has been encrypted. */
const spent = new WeakSet<ArrayBufferLike>()

function freeSpent(connection: { sendData(bytes: Bytes): unknown }): void {
  const sendData = connection.sendData.bind(connection)
  connection.sendData = (bytes) => {
    // Free on the next tick, because the streams above this layer first have to count these bytes as sent.
    for (const { buffer, byteOffset, byteLength } of bytes)
      if (byteOffset + byteLength === buffer.byteLength && spent.has(buffer)) process.nextTick(free, buffer)
    return sendData(bytes)
  }
}

/** The Noise library's internals for splitting received data into messages and decrypting them. */
interface Decoding {
  decoder?: { lengthDecoder(received: { byteLength: number; getUint16(at: number): number }): number }
  handshake: { decrypt(message: Bytes): Bytes }
  decrypt(message: Bytes): Bytes
}
/** Thrown to tell the decoder that the next message has not arrived yet. */
const NO_LENGTH = new RangeError('the length prefix of a message is incomplete')

/**
 * Makes the decoder throw a preallocated error. By default, the Noise library creates a new error whenever it runs out of
 * input, and capturing the stack trace costs more than decrypting a call.
 */
function preallocateLengthError({ decoder }: Decoding): void {
  if (decoder === undefined) return
  decoder.lengthDecoder = (received) => {
    if (received.byteLength < 2) throw NO_LENGTH
    return received.getUint16(0)
  }
}

/**
 * Decrypts large messages without copying them. The Noise library copies every message first, although the copy is needed only
 * by the cipher that it uses for small messages.
 *
 * Once a large message has been decrypted, the socket buffer that holds the end of the message is freed, unless that buffer may
 * still hold live data. Live data is either a small message, which is decrypted in place, or the end of the handshake, which
 * precedes the first message.
 */
function decryptWithoutCopy(connection: Decoding): void {
  const decrypt = connection.decrypt.bind(connection)
  let isFirst = true
  let inUse: ArrayBufferLike | undefined
  connection.decrypt = (message) => {
    if (isFirst || message.byteLength < FREED_BYTES) {
      isFirst = false
      for (const { buffer } of message) inUse = buffer
      return decrypt(message)
    }
    const decrypted = connection.handshake.decrypt(message)
    for (const { buffer, byteOffset, byteLength } of message)
      if (buffer !== inUse && byteOffset + byteLength === buffer.byteLength) free(buffer)
    return decrypted
  }
}

type Secured = Promise<{ connection: unknown }>

/**
 * Creates a Noise encrypter that coalesces socket writes. The encrypter is the place to do this, because it is the first
 * component to see every inbound and outbound connection.
 */
export function coalescingNoise(): ReturnType<typeof noise> {
  const create = noise()
  return (components) => {
    const made = create(components)
    const coalesced = <Rest extends unknown[]>(secure: (connection: never, ...rest: Rest) => Secured) =>
      (async (connection: MultiaddrConnection & { socket?: Socket }, ...rest: Rest) => {
        if (connection.socket !== undefined) coalesceWrites(connection.socket)
        const secured = await secure.call(made, connection as never, ...rest)
        preallocateLengthError(secured.connection as Decoding)
        freeSpent(secured.connection as Parameters<typeof freeSpent>[0])
        // Skip relayed connections, whose buffers are shared with other streams.
        if (connection.socket !== undefined) decryptWithoutCopy(secured.connection as Decoding)
        return secured
      }) as never
    made.secureInbound = coalesced(made.secureInbound)
    made.secureOutbound = coalesced(made.secureOutbound)
    return made
  }
}
