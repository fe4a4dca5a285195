/** Keeps the last lines that a server or a hook has printed. Both stdout and stderr are included, because many servers log to stdout. */

const MAX_LINES = 3
/** A failure reason in a peer's record is limited to 300 characters, and some of those are needed to name the process that exited. */
const MAX_LENGTH = 220

export class OutputTail {
  #lines: string[] = []

  add(line: string): void {
    const text = line.replaceAll(/\s+/g, ' ').trim()
    if (text !== '') this.#lines = [...this.#lines.slice(1 - MAX_LINES), text]
  }

  /** Appends the output to `sentence`. Long output is truncated at the start, because the cause of a failure is usually at the end. */
  after(sentence: string): string {
    const output = this.#lines.join(' | ')
    if (output === '') return sentence
    return `${sentence}: ${output.length <= MAX_LENGTH ? output : `…${output.slice(1 - MAX_LENGTH)}`}`
  }
}
