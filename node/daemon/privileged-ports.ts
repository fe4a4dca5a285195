/**
 * Binds the `--proxy` and `--gateway` listeners on privileged ports, and hands them to systemd, which passes them to the peer.
 * The peer's unit runs this program as root before each start, with the path of the configuration file as its argument. The
 * peer itself therefore needs no capability. Root must load no code and obey no file that the peer's user can write.
 */
import { once } from 'node:events'
import { readFileSync, realpathSync } from 'node:fs'
import { createServer } from 'node:net'
import type { Configuration } from '../config/settings.ts'

/** The peer can bind the ports from this number on by itself. */
const firstUnprivilegedPort = (): number =>
  Number(readFileSync('/proc/sys/net/ipv4/ip_unprivileged_port_start', 'utf8'))

/** Most peers have no such listener, and this check spares their start the time that it takes to load the configuration. */
function mayHaveShortPort(file: string): boolean {
  const texts = [readFileSync(file, 'latin1'), process.env['UPSTART_PEER_PROXY'], process.env['UPSTART_PEER_GATEWAY']]
  // A file in UTF-16 has a zero byte next to each ASCII character.
  return /:(\d{1,3}|10[0-2]\d)\b/.test(texts.join('\n').replaceAll('\0', ''))
}

async function bindPorts(file: string): Promise<void> {
  const [{ readConfiguration }, { pinnedOf }, { descriptorOf }, { openSocketStore }, { belongsToRoot }] =
    await Promise.all([
      import('../config/configuration-loader.ts'),
      import('../config/http-address.ts'),
      import('../http/held-sockets.ts'),
      import('../os/socket-store.ts'),
      import('../files/owner-rights.ts')
    ])
  // Symlinks are resolved once, so that the file that is checked is the file that is read.
  const path = realpathSync(file)
  if (!belongsToRoot(path))
    throw new Error(
      `a user other than root can change ${path}; give the file and its directories to root, and let nobody else write to them`
    )
  const { configuration } = (await readConfiguration(['--config', path], process.env)) as {
    configuration: Configuration
  }
  const { proxy, gateway, adopt } = configuration
  const limit = firstUnprivilegedPort()
  const store = openSocketStore()
  for (const { class: name, place } of [...proxy, ...gateway].map((text) => pinnedOf(text)!)) {
    // The port of an adopted class belongs to the original service until the peer has taken over its data.
    if ('path' in place || place.port === 0 || place.port >= limit || adopt.includes(name)) continue
    for (const host of place.host === 'localhost' ? ['127.0.0.1', '::1'] : [place.host]) {
      const server = createServer().listen({ host, port: place.port })
      try {
        await once(server, 'listening')
      } catch (error) {
        // After a restart, the port is in use because systemd still holds it.
        if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') report(error)
        continue
      }
      // The server is closed before the event loop runs again, so it accepts no connection.
      store.add(store.addressOf(descriptorOf(server))!, descriptorOf(server))
      server.close()
    }
  }
  await store.flush()
}

function report(error: unknown): void {
  process.stderr.write(`upstart-peer: a port below 1024 could not be bound: ${(error as Error).message}\n`)
  process.exitCode = 1
}

const [file = ''] = process.argv.slice(2)
try {
  if (mayHaveShortPort(file)) await bindPorts(file)
} catch (error) {
  report(error)
}
