/** Keeps the end of what a running application has printed, so that an alarm can quote its error (SPEC S63). */
import { quoteError } from '../../base/os/cause-lines.ts'

/** An error may be followed by a long stack, and by the log of other requests. */
const KEPT_LINES = 300
/** Longer lines are left out, because a line that was cut before it is masked could end in the first half of a secret. */
const MAX_LINE_LENGTH = 16_384

/** The lines are masked and searched only on demand, so that reading the output stays cheap. */
export class RecentOutput {
  readonly #mask: (text: string) => string
  #lines: { text: string; at: number }[] = []

  constructor(mask: (text: string) => string) {
    this.#mask = mask
  }

  add(text: string): void {
    if (text.length > MAX_LINE_LENGTH) return
    this.#lines.push({ text, at: performance.now() })
    if (this.#lines.length === 2 * KEPT_LINES) this.#lines = this.#lines.slice(KEPT_LINES)
  }

  /** @param since a time of `performance.now`. An earlier error has nothing to do with the failure in question. */
  quoteError(since: number): string | undefined {
    return quoteError(this.#lines.filter(({ at }) => at >= since).map(({ text }) => this.#mask(text)))
  }
}
