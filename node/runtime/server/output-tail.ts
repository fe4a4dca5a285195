/** The last lines that a server or a hook has printed. Many servers log to stdout, so both streams count. */
import type { Readable } from 'node:stream'
import { eachLine } from '../../host-protocol/log-throttle.ts'

const MAX_LINES = 3
/** A reason in a peer's record has 300 characters, and part of them say what has exited. */
const MAX_LENGTH = 220

export class OutputTail {
  #lines: string[] = []

  add(line: string): void {
    const text = line.replaceAll(/\s+/g, ' ').trim()
    if (text !== '') this.#lines = [...this.#lines.slice(1 - MAX_LINES), text]
  }

  read(stream: Readable, said?: (line: string) => void): void {
    eachLine(stream, (line) => {
      this.add(line)
      said?.(line)
    })
  }

  /** A sentence followed by the output. The end of the output is kept, because the cause of a failure is usually there. */
  after(sentence: string): string {
    const output = this.#lines.join(' | ')
    if (output === '') return sentence
    return `${sentence}: ${output.length <= MAX_LENGTH ? output : `…${output.slice(1 - MAX_LENGTH)}`}`
  }
}
