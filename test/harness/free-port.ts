/** Gives tests TCP ports that stay theirs while nothing listens there, for example while a peer restarts. */
import { randomInt } from 'node:crypto'
import { createServer, type ListenOptions, type Server } from 'node:net'

/** The range lies below the ephemeral ports, which the kernel hands to outgoing connections and to listeners on port 0. */
const FIRST = 20_000
const END = 30_000

function tryListening(options: ListenOptions): Promise<Server | undefined> {
  return new Promise((resolve, reject) => {
    const server = createServer()
    server.once('error', (error: NodeJS.ErrnoException) =>
      error.code === 'EADDRINUSE' ? resolve(undefined) : reject(error)
    )
    server.listen(options, () => resolve(server))
  })
}

/** Keeps all other test processes from choosing the port. The kernel releases an abstract socket when its process exits. */
async function reserve(port: number): Promise<boolean> {
  if (process.platform !== 'linux') return true
  return (await tryListening({ path: `\0upstart-test-port-${port}` }))?.unref() !== undefined
}

export async function freePort(): Promise<number> {
  const start = randomInt(END - FIRST)
  for (let step = 0; step < END - FIRST; step++) {
    const port = FIRST + ((start + step) % (END - FIRST))
    const probe = (await reserve(port)) ? await tryListening({ port, host: '127.0.0.1' }) : undefined
    if (probe === undefined) continue
    await new Promise((closed) => probe.close(closed))
    return port
  }
  throw new Error(`no port between ${FIRST} and ${END} is free`)
}
