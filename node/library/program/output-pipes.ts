/**
 * Creates real pipes for the output of a child process. Node would use a socket pair, and Linux cannot open
 * `/dev/stdout` or `/dev/stderr` if it refers to a socket. Many programs are configured to log to these paths.
 *
 * Node has no binding for pipe(2), so `mkfifo` makes FIFOs. Each FIFO is unlinked at once, and is reached through a descriptor
 * that neither reads nor writes it. A FIFO is reused only after all of its writers have closed it, so frequent probes do not
 * start `mkfifo` again.
 */
import { closeSync, constants, existsSync, mkdtempSync, openSync } from 'node:fs'
import { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeTreeSync } from '../../base/files/removed-trees.ts'
import { findProgram, runProgram } from '../../base/os/processes.ts'

/** Linux's O_PATH, which Node does not export. */
const O_PATH = 0o10000000
/** Anyone may write, because a program may switch to another user. Only the holders of an unlinked FIFO can reach it. */
const MODE = '622'

/** The descriptors of FIFOs that no process has open. */
const idle: number[] = []

export interface OutputPipe {
  /** The descriptor for the child. The caller closes it once the child has been spawned. */
  writer: number
  reader: Socket
}

/** Opens `count` pipes. Returns undefined if the system does not need FIFOs, or cannot make them. */
export async function openOutputPipes(count: number): Promise<OutputPipe[] | undefined> {
  if (process.platform !== 'linux') return undefined
  while (idle.length < count) {
    const mkfifo = findProgram('mkfifo', `/usr/bin:/bin:${process.env['PATH'] ?? ''}`)
    if (mkfifo === null) return undefined
    const directory = mkdtempSync(join(tmpdir(), 'pipes-'))
    try {
      const paths = Array.from({ length: count }, (_, at) => join(directory, String(at)))
      await runProgram(mkfifo, ['-m', MODE, ...paths]).catch((error: { code?: unknown }) => {
        // The exit code does not say why `mkfifo` failed. If the file system has no FIFOs, socket pairs are better than no start.
        if (typeof error.code !== 'number') throw error
      })
      if (!paths.every((path) => existsSync(path))) return undefined
      for (const path of paths) idle.push(openSync(path, O_PATH))
    } finally {
      removeTreeSync(directory)
    }
  }
  const pipes: OutputPipe[] = []
  try {
    while (pipes.length < count) pipes.push(openIdle())
    return pipes
  } catch (error) {
    for (const { writer, reader } of pipes) {
      closeSync(writer)
      reader.resume()
    }
    throw error
  }
}

function openIdle(): OutputPipe {
  const fifo = idle.at(-1)!
  const path = `/proc/self/fd/${fifo}`
  // The reading end is opened first, because opening a FIFO for writing blocks until it has a reader.
  const fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK)
  let writer: number
  try {
    writer = openSync(path, constants.O_WRONLY)
  } catch (error) {
    closeSync(fd)
    throw error
  }
  idle.pop()
  const reader = new Socket({ fd, readable: true, writable: false })
  reader.once('close', () => (reader.readableEnded ? idle.push(fifo) : closeSync(fifo)))
  return { writer, reader }
}
