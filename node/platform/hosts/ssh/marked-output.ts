/** Separates the output of a remote script from whatever the login prints before and after it (SPEC C64). */
import { Transform, type TransformCallback } from 'node:stream'

/** Passes on only the bytes between the first two occurrences of a marker. A marker may be split across chunks. */
export class MarkedOutput extends Transform {
  readonly #marker: Buffer
  readonly #hasEnd: boolean
  #markersSeen = 0
  /** The end of the previous chunk, if it could be the start of a marker. */
  #undecided: Buffer = Buffer.alloc(0)

  /** @param hasEnd false passes on everything after the first marker, so that no byte has to wait for the next one */
  constructor(marker: string, hasEnd = true) {
    super()
    this.#hasEnd = hasEnd
    this.#marker = Buffer.from(marker)
  }

  /** Whether the first marker has arrived. */
  get hasBegun(): boolean {
    return this.#markersSeen > 0
  }

  override _transform(chunk: Buffer, _: BufferEncoding, done: TransformCallback): void {
    if (this.hasBegun && !this.#hasEnd) return done(null, chunk)
    let rest = this.#undecided.length === 0 ? chunk : Buffer.concat([this.#undecided, chunk])
    for (let at = rest.indexOf(this.#marker); at >= 0; at = rest.indexOf(this.#marker)) {
      this.#pass(rest.subarray(0, at))
      this.#markersSeen += 1
      rest = rest.subarray(at + this.#marker.length)
      if (!this.#hasEnd) return done(null, rest)
    }
    // Nothing else is held back, because a reader may be following a log.
    let held = Math.min(rest.length, this.#marker.length - 1)
    while (held > 0 && !rest.subarray(-held).equals(this.#marker.subarray(0, held))) held -= 1
    this.#pass(rest.subarray(0, rest.length - held))
    this.#undecided = rest.subarray(rest.length - held)
    done()
  }

  override _flush(done: TransformCallback): void {
    if (this.#hasEnd) this.#pass(this.#undecided)
    done()
  }

  #pass(bytes: Buffer): void {
    if (this.#markersSeen === 1 && bytes.length > 0) this.push(bytes)
  }
}
