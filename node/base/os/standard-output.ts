/**
 * Handles write errors on a command's stdout. A closed pipe does not affect the exit code, because a reader such as
 * `head` may simply have seen enough. Any other write error, such as a full disk, makes the command fail.
 */
import { errorCode } from '../../../src/error-codes.ts'
import { obstacle } from './system-errors.ts'

export class StandardOutput {
  readonly #closed = new AbortController()
  #failure: Error | undefined

  constructor() {
    process.stdout.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EPIPE') this.#failure ??= error
      this.#closed.abort()
    })
    // A failure to write to stderr never affects the exit code.
    process.stderr.on('error', () => undefined)
  }

  /** Aborted when stdout can no longer be written. */
  get closed(): AbortSignal {
    return this.#closed.signal
  }

  /** Waits until all output has been written, and returns the final exit code. @param program the name to use in an error message */
  async finish(program: string, code: number): Promise<number> {
    await new Promise<void>((resolve) => process.stdout.write('', () => resolve()))
    // Wait one more turn, because the stream emits its error only after calling the callback of the failed write.
    await new Promise((resolve) => setImmediate(resolve))
    if (this.#failure === undefined) return code
    const name = errorCode(this.#failure) ?? this.#failure.name
    const text = `${program}: ${name}: the output could not be written: ${obstacle(this.#failure)}; free up some space, or redirect the output elsewhere`
    process.stderr.write(`${text}\n`)
    return code === 0 ? 1 : code
  }
}
