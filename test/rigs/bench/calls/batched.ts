/**
 * A minimal protocol for calls over a stream, used as a baseline. Each message is a length-prefixed CBOR `[id, value]`. All
 * messages from one turn of the event loop are sent in one write. There are no deadlines, flow-control credits or checks.
 */
import { Encoder } from 'cbor-x'
import { InFlight } from '../../../../node/peer/process-protocol/in-flight.ts'

const codec = new Encoder({ useRecords: false, tagUint8Array: false })

export interface Bytes {
  /** Returns false if the sender must wait for `drained`. */
  send(bytes: Uint8Array): boolean
}

export class Batched {
  readonly #bytes: Bytes
  readonly #take: (id: number, value: unknown) => void
  #queue: Uint8Array[] = []
  #rest: Buffer = Buffer.alloc(0)
  #clear = true

  constructor(bytes: Bytes, take: (id: number, value: unknown) => void) {
    this.#bytes = bytes
    this.#take = take
  }

  push(id: number, value: unknown): void {
    const payload = codec.encode([id, value])
    const frame = Buffer.allocUnsafe(4 + payload.byteLength)
    frame.writeUInt32BE(payload.byteLength)
    frame.set(payload, 4)
    this.#queue.push(frame)
    if (this.#queue.length === 1) setImmediate(() => this.#write())
  }

  drained(): void {
    this.#clear = true
    this.#write()
  }

  read(chunk: Uint8Array): void {
    let rest = this.#rest.length === 0 ? Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length) : this.#joined(chunk)
    while (rest.length >= 4 && rest.length >= 4 + rest.readUInt32BE()) {
      const end = 4 + rest.readUInt32BE()
      const [id, value] = codec.decode(rest.subarray(4, end)) as [number, unknown]
      this.#take(id, value)
      rest = rest.subarray(end)
    }
    this.#rest = rest
  }

  #joined(chunk: Uint8Array): Buffer {
    return Buffer.concat([this.#rest, chunk])
  }

  #write(): void {
    if (!this.#clear || this.#queue.length === 0) return
    const queue = this.#queue
    this.#queue = []
    this.#clear = this.#bytes.send(queue.length === 1 ? queue[0]! : Buffer.concat(queue))
  }
}

/** The caller's side of the protocol. */
export class BatchedCaller {
  readonly batched: Batched
  readonly #open = new InFlight<{ id: number; resolve: (value: unknown) => void }>()
  #last = 0

  constructor(bytes: Bytes) {
    this.batched = new Batched(bytes, (id, value) => {
      const { resolve } = this.#open.get(id)!
      this.#open.delete(id)
      resolve(value)
    })
  }

  call(value: unknown): Promise<unknown> {
    return new Promise((resolve) => {
      const id = ++this.#last
      this.#open.add({ id, resolve })
      this.batched.push(id, value)
    })
  }
}
