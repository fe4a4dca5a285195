/** Describes the exit of a command with the output that states its cause. */
import { ASIDE } from '../../host-protocol/log-throttle.ts'
import type { Exit } from '../../os/exit.ts'

/** Keeps the last line of stderr that may state the cause of a failure. */
export class LastLine {
  #text = ''

  add(line: string, stream: 'stdout' | 'stderr'): void {
    if (stream === 'stderr' && !ASIDE.test(line)) this.#text = line.trim()
  }

  describe([name]: readonly string[], { how }: Exit): string {
    return `${name} ${how}${this.#text === '' ? '' : `: ${this.#text}`}`
  }
}
