/** How far the copy of a state is that is made while its object serves, together with the conversion of its store. */

/** To convert a byte takes about as long as to copy so many. */
const CONVERSION_COST = 10
/** Operators see whole percents. */
const STEP = 0.01
/** The last changes are still to come. */
const MOST = 0.99

export class CopyProgress {
  readonly #report: (fraction: number) => void
  readonly #bytes: number
  readonly #conversion: number
  #copied = 0
  #reported = 0

  /** @param bytes of the whole state @param convertedBytes of what is converted after it was copied */
  constructor(report: (fraction: number) => void, bytes: number, convertedBytes: number) {
    this.#report = report
    this.#bytes = bytes
    this.#conversion = CONVERSION_COST * convertedBytes
  }

  readonly onCopied = (bytes: number): void => {
    this.#copied += bytes
    this.#reach(Math.min(this.#copied, this.#bytes))
  }

  readonly onConverted = (fraction: number): void => this.#reach(this.#bytes + fraction * this.#conversion)

  #reach(work: number): void {
    const fraction = Math.min(MOST, work / Math.max(1, this.#bytes + this.#conversion))
    if (fraction - this.#reported < STEP) return
    this.#reported = fraction
    this.#report(fraction)
  }
}
