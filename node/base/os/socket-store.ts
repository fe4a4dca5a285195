/**
 * Gives access to the sockets that systemd holds for this process. Node can neither send a file descriptor to systemd
 * nor inspect a descriptor without taking it over, so this module calls libsystemd and the C library through the optional package
 * koffi.
 */
import { SocketAddress } from 'node:net'
import { endianness } from 'node:os'
import { getSystemErrorName, promisify } from 'node:util'
import { requireKoffi } from './c-library.ts'
import { formatAddress } from './listening-ports.ts'

/** All addresses have the form `IP:PORT` or `unix:PATH`. The methods throw if the system reports an error. */
export interface SocketStore {
  /** Returns the address that a socket is bound to, or undefined if the descriptor is not such a socket. */
  addressOf(descriptor: number): string | undefined
  /** Returns another descriptor for the same socket, which child processes do not inherit. */
  duplicate(descriptor: number): number
  /** Asks systemd to keep a socket, and to pass it to the next process of this unit. */
  add(address: string, descriptor: number): void
  remove(address: string): void
  /** Resolves when systemd has processed the earlier requests. */
  flush(): Promise<void>
}

/** The constants of Linux. */
const AF_UNIX = 1
const AF_INET = 2
const AF_INET6 = 10
const F_DUPFD_CLOEXEC = 1030
const ADDRESS_BYTES = 128
const FLUSH_MICROSECONDS = 5_000_000

/** Formats an IP address in its canonical form, so that equal addresses have equal strings. */
export const socketAddressOf = (ip: string, port: number): string =>
  formatAddress({
    address: new SocketAddress({ address: ip, family: ip.includes(':') ? 'ipv6' : 'ipv4' }).address,
    port
  })

/** Decodes a `struct sockaddr`. */
function decodeAddress(bytes: Buffer): string | undefined {
  const family = endianness() === 'LE' ? bytes.readUInt16LE() : bytes.readUInt16BE()
  const port = bytes.readUInt16BE(2)
  if (family === AF_INET) return socketAddressOf(bytes.subarray(4, 8).join('.'), port)
  if (family === AF_INET6) return socketAddressOf(bytes.toString('hex', 8, 24).match(/.{4}/g)!.join(':'), port)
  return family === AF_UNIX ? `unix:${bytes.toString('utf8', 2, bytes.indexOf(0, 2))}` : undefined
}

/** The addresses of the sockets that this process has handed to systemd. */
const added = new Set<string>()

/** Makes systemd close every socket that it holds for this unit, so that clients are refused once this process has exited. */
export async function releaseStoredSockets({ LISTEN_PID, LISTEN_FDNAMES }: NodeJS.ProcessEnv): Promise<void> {
  const inherited = LISTEN_PID === String(process.pid) ? (LISTEN_FDNAMES?.split(':') ?? []) : []
  const addresses = new Set([...inherited.map((name) => decodeURIComponent(name)), ...added])
  if (addresses.size === 0) return
  const store = openSocketStore()
  for (const address of addresses) store.remove(address)
  await store.flush()
}

/** @throws Error if koffi or libsystemd cannot be loaded */
export function openSocketStore(): SocketStore {
  const koffi = requireKoffi()
  const system = koffi.load(null)
  const systemd = koffi.load('libsystemd.so.0')
  const getsockname = system.func('int getsockname(int, void *, void *)')
  const fcntl = system.func('int fcntl(int, int, ...)')
  const notify = systemd.func('int sd_pid_notify_with_fds(int, int, const char *, const void *, unsigned int)')
  const barrier = promisify(systemd.func('int sd_notify_barrier(int, uint64_t)').async) as (
    unsetsEnvironment: number,
    microseconds: number
  ) => Promise<number>
  const check = (call: string, result: number): number => {
    if (result < 0) throw new Error(`${call} failed with ${getSystemErrorName(result)}`)
    return result
  }
  const send = (request: string, address: string, descriptors: number[]): void => {
    // The name of a descriptor must not contain a colon.
    const text = `${request}=1\nFDNAME=${encodeURIComponent(address)}`
    check('sd_notify', notify(0, 0, text, Int32Array.of(...descriptors, 0), descriptors.length))
  }
  return {
    addressOf(descriptor) {
      const bytes = Buffer.alloc(ADDRESS_BYTES)
      return getsockname(descriptor, bytes, Uint32Array.of(ADDRESS_BYTES)) === 0 ? decodeAddress(bytes) : undefined
    },
    duplicate(descriptor) {
      const copy = fcntl(descriptor, F_DUPFD_CLOEXEC, 'int', 0)
      return check('fcntl', copy < 0 ? -koffi.errno() : copy)
    },
    add(address, descriptor) {
      send('FDSTORE', address, [descriptor])
      added.add(address)
    },
    remove: (address) => send('FDSTOREREMOVE', address, []),
    flush: async () => void check('sd_notify_barrier', await barrier(0, FLUSH_MICROSECONDS))
  }
}
