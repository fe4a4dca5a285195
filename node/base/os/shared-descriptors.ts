/** Streams over descriptors that must stay open after the stream has been destroyed. */
import { createReadStream, ReadStream, read, write } from 'node:fs'
import type { Readable } from 'node:stream'

/** The `fs` option for a file stream that does not own its descriptor. */
export const WITHOUT_CLOSE = { read, write, close: (_: number, done: () => void) => done() }

/**
 * Returns the standard input as a stream that may be destroyed. If the input is a file, destroying `process.stdin` closes descriptor 0.
 * The system then reuses that number, and libuv aborts the process when it closes the new descriptor.
 */
export function openStandardInput(): Readable {
  const stdin: Readable = process.stdin
  return stdin instanceof ReadStream ? createReadStream('', { fd: 0, fs: WITHOUT_CLOSE }) : stdin
}
