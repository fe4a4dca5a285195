/** Splits the output of a process into lines of a bounded length. */
import type { Readable } from 'node:stream'

export const MAX_LINE_LENGTH = 4096
/** After a chunk of this size, the reader of a stream lets other work run. */
const LARGE_CHUNK = 16 * 1024

/** Calls `line` for every line of a stream. Long lines are split. */
export function eachLine(stream: Readable, line: (text: string) => void): void {
  let rest = ''
  stream.setEncoding('utf8')
  stream.on('data', (chunk: string) => {
    const lines = (rest + chunk).split('\n')
    rest = lines.pop()!
    for (const text of lines) line(text)
    for (; rest.length > MAX_LINE_LENGTH; rest = rest.slice(MAX_LINE_LENGTH)) line(rest.slice(0, MAX_LINE_LENGTH))
    if (chunk.length < LARGE_CHUNK) return
    // Node reads up to 32 chunks of a stream before it turns to anything else, such as a health check.
    stream.pause()
    setImmediate(() => stream.resume())
  })
  stream.on('end', () => {
    if (rest !== '') line(rest)
  })
}
