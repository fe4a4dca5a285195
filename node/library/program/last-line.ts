/** Describes the exit of a command with the line of its output that states the cause. */
import { type PrintedLine, quoteCause } from '../../base/os/cause-lines.ts'
import type { Exit } from '../../base/os/exit.ts'

/** An error may be followed by a long stack, and by the stacks of other workers. */
const KEPT_LINES = 300
const MAX_QUOTE_LENGTH = 1_000

/** Keeps the end of a command's output. It is searched only after the exit, so that reading the output stays cheap. */
export class LastLine {
  #lines: PrintedLine[] = []

  add(text: string, stream: PrintedLine['stream']): void {
    if (this.#lines.push({ text, stream }) === 2 * KEPT_LINES) this.#lines = this.#lines.slice(KEPT_LINES)
  }

  describe([name]: readonly string[], { how, cause, code }: Exit): string {
    // The description is published to the fleet. Unless the command has failed by itself, its stdout is just a log of its requests.
    const hasFailed = cause === 'own' && code !== 0
    const lines = this.#lines.slice(-KEPT_LINES).filter(({ stream }) => hasFailed || stream === 'stderr')
    const quote = quoteCause(lines).slice(0, MAX_QUOTE_LENGTH)
    return quote === '' ? `${name} ${how}` : `${name} ${how}: ${quote}`
  }
}
