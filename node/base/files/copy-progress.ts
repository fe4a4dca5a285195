/** Estimates the combined progress of copying an object's state and converting its store while the object is serving. */

/** Converting a byte takes about this many times as long as copying it. */
const CONVERSION_COST = 10
/** Progress is reported in steps of one percent. */
const STEP = 0.01
/** Progress stops short of 100%, because the final changes still have to be applied. */
const MOST = 0.99

export class CopyProgress {
  readonly #report: (fraction: number) => void
  readonly #bytes: number
  readonly #conversion: number
  #copied = 0
  #reported = 0

  /** @param bytes the size of the whole state @param convertedBytes the size of the part that is converted after copying */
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
