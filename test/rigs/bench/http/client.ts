/**
 * The client of the HTTP benchmark, which runs in its own process. It writes and counts raw bytes, because an HTTP parser would
 * cost more than the proxy that is being measured.
 */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { Timed } from '../calls/caller.ts'

export interface Load {
  port: number
  /** The request, which is sent repeatedly. */
  request: string
  connections: number
  requests: number
}

const open = async (port: number): Promise<Socket> => {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true })
  await once(socket, 'connect')
  return socket
}

/** The terminator of a chunked response. No response body contains these bytes. */
const LAST_CHUNK = Buffer.from('0\r\n\r\n')

/** Returns the length of a response including its headers, or Infinity if it is chunked. @throws Error unless the status is 200 */
function lengthOf(begin: Buffer): number {
  const text = begin.toString('latin1')
  if (!text.startsWith('HTTP/1.1 200 ')) throw new Error(`a request failed: ${text.slice(0, 500)}`)
  const [, length] = /\r\ncontent-length: (\d+)\r\n/i.exec(text) ?? []
  if (length === undefined) return Number.POSITIVE_INFINITY
  return text.indexOf('\r\n\r\n') + 4 + Number(length)
}

/** Sends requests in a closed loop, with one request in flight per connection. */
export async function run({ port, request, connections, requests }: Load): Promise<Timed> {
  const times = new Float64Array(requests)
  const bytes = Buffer.from(request, 'latin1')
  let begun = 0
  const sockets = await Promise.all(Array.from({ length: connections }, () => open(port)))
  const beganMs = performance.now()
  await Promise.all(
    sockets.map(
      (socket) =>
        new Promise<void>((resolve, reject) => {
          let index = 0
          let atMs = 0
          let left = 0
          const next = (): void => {
            if (begun === requests) return resolve()
            index = begun++
            atMs = performance.now()
            socket.write(bytes)
          }
          socket.on('data', (piece: Buffer) => {
            try {
              left = (left === 0 ? lengthOf(piece) : left) - piece.length
            } catch (error) {
              return reject(error)
            }
            if (left > 0 && !(left === Number.POSITIVE_INFINITY && piece.subarray(-5).equals(LAST_CHUNK))) return
            left = 0
            times[index] = performance.now() - atMs
            next()
          })
          socket.once('close', () => reject(new Error(`port ${port}: a connection was closed after ${begun} requests`)))
          next()
        })
    )
  )
  const seconds = (performance.now() - beganMs) / 1000
  for (const socket of sockets) socket.destroy()
  times.sort()
  const at = (share: number): number => times[Math.floor(times.length * share)]! * 1000
  return { perSecond: requests / seconds, p50Us: at(0.5), p99Us: at(0.99) }
}

/** @returns the speed in MB/s */
export async function download(port: number, length: number): Promise<number> {
  const socket = await open(port)
  const beganMs = performance.now()
  socket.write(`GET /${length} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n`)
  let received = 0
  for await (const piece of socket) received += piece.length
  if (received < length) throw new Error(`${received} of ${length} bytes arrived`)
  return length / 1000 / (performance.now() - beganMs)
}

/** @returns the speed in MB/s */
export async function upload(port: number, length: number): Promise<number> {
  const socket = await open(port)
  const beganMs = performance.now()
  socket.write(`POST / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: ${length}\r\n\r\n`)
  const piece = Buffer.alloc(64 * 1024)
  for (let sent = 0; sent < length; sent += piece.length)
    if (!socket.write(piece.subarray(0, length - sent))) await once(socket, 'drain')
  let answer = ''
  for await (const bytes of socket) answer += String(bytes)
  if (!answer.includes(String(length))) throw new Error(`the service did not receive everything: ${answer}`)
  return length / 1000 / (performance.now() - beganMs)
}

const slow: Socket[] = []

/** Starts downloads and never reads them. */
export async function openSlow(port: number, connections: number): Promise<void> {
  while (slow.length < connections) {
    const socket = await open(port)
    socket.pause()
    socket.write('GET /100000000 HTTP/1.1\r\nHost: localhost\r\n\r\n')
    slow.push(socket)
  }
}

export function closeSlow(): void {
  for (const socket of slow.splice(0)) socket.destroy()
}
