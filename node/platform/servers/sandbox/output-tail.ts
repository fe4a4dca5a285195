/**
 * Keeps an excerpt of what a server or a hook has printed last. Both stdout and stderr are included, because many servers log to
 * stdout. The cause of a failure is usually in the last lines. A usage text or a stack trace comes after its cause, though, so the
 * excerpt also has the first lines of the last burst of output.
 */

const FIRST_LINES = 2
const LAST_LINES = 3
/** A failure reason in a peer's record is limited to 300 characters, and some of those are needed to name the process that exited. */
const MAX_LENGTH = 220
const MAX_FIRST_LENGTH = 100
/** A pause of this many milliseconds ends a burst. */
const PAUSE_MS = 2_000
/** A burst with more lines than this is an ordinary log, whose first lines say nothing about its end. */
const MAX_BURST_LINES = 500

export class OutputTail {
  #first: string[] = []
  #last: string[] = []
  #burstLines = 0
  #lastAt = Number.NEGATIVE_INFINITY

  /** @param now a monotonic time in milliseconds */
  add(line: string, now = performance.now()): void {
    const text = line.replaceAll(/\s+/g, ' ').trim()
    if (text === '') return
    if (now - this.#lastAt >= PAUSE_MS) [this.#first, this.#burstLines] = [[], 0]
    this.#lastAt = now
    this.#burstLines += 1
    if (this.#first.length < FIRST_LINES) this.#first.push(text)
    this.#last = [...this.#last.slice(1 - LAST_LINES), text]
  }

  /** Appends the excerpt to `sentence`. */
  after(sentence: string): string {
    if (this.#last.length === 0) return sentence
    const earlierLines = this.#burstLines > MAX_BURST_LINES ? 0 : Math.max(0, this.#burstLines - LAST_LINES)
    const first = this.#first.slice(0, earlierLines).join(' | ')
    const cut = first.length <= MAX_FIRST_LENGTH ? first : `${first.slice(0, MAX_FIRST_LENGTH - 1)}…`
    const head = first === '' ? '' : `${cut}${earlierLines > FIRST_LINES ? ' | … | ' : ' | '}`
    const last = this.#last.join(' | ')
    const room = MAX_LENGTH - head.length
    return `${sentence}: ${head}${last.length <= room ? last : `…${last.slice(1 - room)}`}`
  }
}
