/**
 * A client of etcd, Redis or PostgreSQL, run by a `Worker` on a host of its own. It starts a write of the next number at a fixed rate, whatever
 * has become of the earlier ones, and never retries. It speaks the protocols itself, because client libraries retry without saying so.
 */
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2'
import { connect } from 'node:net'

export interface Write {
  number: number
  address: string
  /** When the write began and when it was over, by `Date.now`. */
  at: number
  overAt: number
  /** Why the write failed; null if it was acknowledged. */
  failure: string | null
}

export interface WriterInit {
  protocol: keyof typeof PROTOCOLS
  /** The writes go to these members in turn. */
  addresses: string[]
  intervalMs: number
  timeoutMs: number
}

/** Sends a request on a new connection, and resolves with the response once `isComplete` accepts it. */
function exchange(
  host: string,
  port: number,
  request: Buffer,
  isComplete: (text: string) => boolean,
  signal: AbortSignal
) {
  return new Promise<string>((resolve, reject) => {
    let text = ''
    const socket = connect({ host, port, signal, noDelay: true }).setEncoding('latin1').on('error', reject)
    socket.on('close', () => reject(new Error(`closed after ${JSON.stringify(text.slice(0, 120))}`)))
    socket.on('data', (part) => {
      text += part
      if (!isComplete(text)) return
      resolve(text)
      socket.end()
    })
    socket.write(request)
  })
}

async function redis(address: string, number: number, signal: AbortSignal): Promise<void> {
  const request = Buffer.from(`SADD written ${number}\r\n`)
  const response = await exchange(address, 6379, request, (text) => text.endsWith('\r\n'), signal)
  if (response !== ':1\r\n') throw new Error(response.trim())
}

async function postgres(address: string, number: number, signal: AbortSignal): Promise<void> {
  const message = (type: string, body: string): Buffer => {
    const bytes = Buffer.from(`${type}size${body}`)
    bytes.writeInt32BE(body.length + 4, type.length)
    return bytes
  }
  const startup = message('', '\0\x03\0\0user\0postgres\0\0')
  const request = Buffer.concat([startup, message('Q', `INSERT INTO written VALUES (${number})\0`), message('X', '')])
  // The row is committed when the server is ready for the next query.
  await exchange(address, 5432, request, (text) => text.includes('INSERT 0 1\0Z'), signal)
}

/** Like etcd's own clients, this one keeps a gRPC connection to each member, and connects again once that is closed. */
const sessions = new Map<string, ClientHttp2Session>()

function etcd(address: string, number: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    let session = sessions.get(address)
    if (session === undefined || session.closed || session.destroyed) {
      // The requests on a connection that fails report its error.
      session = connectHttp2(`http://${address}:2379`).on('error', reject)
      sessions.set(address, session)
    }
    const headers = { ':method': 'POST', ':path': '/etcdserverpb.KV/Put', 'content-type': 'application/grpc' }
    const stream = session.request(headers, { signal }).on('error', reject).resume()
    stream.on('trailers', (trailers) => (trailers['grpc-status'] === '0' ? resolve() : undefined))
    stream.on('close', () => reject(new Error('the call has failed')))
    const key = Buffer.from(`written/${number}`)
    // The frame of gRPC, and a PutRequest whose first field is the key.
    stream.end(Buffer.from([0, 0, 0, 0, key.length + 2, 0x0a, key.length, ...key]))
  })
}

const PROTOCOLS = { etcd, redis, postgres }
const writes: Write[] = []
const running = new Set<Promise<void>>()
let next = 0
let timer: NodeJS.Timeout | undefined

export function start({ protocol, addresses, intervalMs, timeoutMs }: WriterInit): void {
  timer = setInterval(() => {
    const number = next++
    const at = Date.now()
    const address = addresses[number % addresses.length]!
    const write: Promise<void> = PROTOCOLS[protocol](address, number, AbortSignal.timeout(timeoutMs))
      .then(
        () => null,
        (error: Error) => error.message
      )
      .then((failure) => {
        writes.push({ number, address, at, overAt: Date.now(), failure })
        running.delete(write)
      })
    running.add(write)
  }, intervalMs)
}

/** The writes that began at this time or later, and are over. */
export const since = (at: number): Write[] => writes.filter((write) => write.at >= at)

/** Resolves when all writes are over. */
export async function stop(): Promise<void> {
  clearInterval(timer)
  await Promise.all(running)
}
