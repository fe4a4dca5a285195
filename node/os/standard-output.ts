/**
 * Standard output of a command (SPEC C1). Its exit code is that of its outcome, whatever happens to the output: a reader may have seen
 * enough and close the pipe, as `head` does. Only an output that a file should have kept, and that is not whole, is a failure.
 */
import { errorCode } from '../../src/error-codes.ts'
import { obstacle } from './system-errors.ts'

export class StandardOutput {
  readonly #closed = new AbortController()
  #failure: Error | undefined

  constructor() {
    process.stdout.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EPIPE') this.#failure ??= error
      this.#closed.abort()
    })
    // Messages without a reader change no outcome.
    process.stderr.on('error', () => undefined)
  }

  /** Aborts when further output has nowhere to go. */
  get closed(): AbortSignal {
    return this.#closed.signal
  }

  /**
   * Waits until everything is written.
   * @param program named in the message
   * @returns the exit code
   */
  async finish(program: string, code: number): Promise<number> {
    await new Promise<void>((resolve) => process.stdout.write('', () => resolve()))
    // The stream reports an error after the callback of the write that failed.
    await new Promise((resolve) => setImmediate(resolve))
    if (this.#failure === undefined) return code
    const name = errorCode(this.#failure) ?? this.#failure.name
    const text = `${program}: ${name}: the output could not be written: ${obstacle(this.#failure)}; make room there, or write it elsewhere`
    process.stderr.write(`${text}\n`)
    return code === 0 ? 1 : code
  }
}
