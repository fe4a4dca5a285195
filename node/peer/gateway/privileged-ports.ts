/**
 * Binds the `--proxy` and `--gateway` listeners on privileged ports, and hands them to systemd, which passes them to the peer.
 * The peer's unit runs this program as root before each start, with the path of the configuration file as its argument. The
 * peer itself therefore needs no capability. Root must load no code and obey no file that the peer's user can write.
 */
import { once } from 'node:events'
import { readFileSync, realpathSync } from 'node:fs'
import { createServer } from 'node:net'
import type { SocketStore } from '../../base/os/socket-store.ts'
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
  const [{ readConfiguration }, { pinnedOf }, { openSocketStore }, { belongsToRoot }] = await Promise.all([
    import('../config/configuration-loader.ts'),
    import('../config/http-address.ts'),
    import('../../base/os/socket-store.ts'),
    import('../../base/files/owner-rights.ts')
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
      await bindPort(store, host, place.port).catch((error: NodeJS.ErrnoException) => {
        // After a restart, the port is in use because systemd still holds it.
        if (error.code !== 'EADDRINUSE') report(error)
      })
    }
  }
  await store.flush()
}

async function bindPort(store: SocketStore, host: string, port: number): Promise<void> {
  const { descriptorOf } = await import('../listeners/held-sockets.ts')
  const hand = (descriptor: number): void => store.add(store.addressOf(descriptor)!, descriptor)
  const server = createServer().listen({ host, port })
  try {
    await once(server, 'listening')
  } catch (error) {
    const { code, address } = error as { code: string; address: string }
    if (code !== 'EADDRNOTAVAIL' || host === '::1') throw error
    // The host's router or VPN may be down, and the peer cannot bind the port when the address returns.
    return hand((await import('../../base/os/free-bind.ts')).listenFreely(address, port))
  }
  // The server is closed before the event loop runs again, so it accepts no connection.
  hand(descriptorOf(server))
  server.close()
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
