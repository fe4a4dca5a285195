/** Listens on an address that the host does not have yet. Node has no binding for Linux's `IP_FREEBIND`, which allows that. */
import { loadCLibrary } from './c-library.ts'

/** The address family, and the offset of the IP address in its `struct sockaddr`. */
const IPV4 = { family: 2, offset: 4 }
const IPV6 = { family: 10, offset: 8 }
const ADDRESS_BYTES = 28
const SOCK_STREAM = 1
/** The level and the number of each socket option. */
const SO_REUSEADDR = [1, 2]
const IP_FREEBIND = [0, 15]
const BACKLOG = 4096

/** Returns the descriptor of a listening socket. @throws an error with the system's error code */
export function listenFreely(ip: string, port: number): number {
  const call = loadCLibrary()
  if (call === undefined) throw new Error('the package koffi is not installed')
  const { family, offset } = ip.includes(':') ? IPV6 : IPV4
  const address = Buffer.alloc(ADDRESS_BYTES)
  address.set(new Uint8Array(Uint16Array.of(family).buffer))
  address.writeUInt16BE(port, 2)
  if (call('int inet_pton(int, const char *, void *)', family, ip, address.subarray(offset)) !== 1)
    throw new Error(`${ip} is not a plain IP address`)
  const socket = call('int socket(int, int, int)', family, SOCK_STREAM, 0) as number
  const on = Int32Array.of(1)
  for (const option of [SO_REUSEADDR, IP_FREEBIND])
    call('int setsockopt(int, int, int, const void *, unsigned int)', socket, ...option, on, on.byteLength)
  call('int bind(int, const void *, unsigned int)', socket, address, ADDRESS_BYTES)
  call('int listen(int, int)', socket, BACKLOG)
  return socket
}
