/**
 * One process of the call benchmarks, run by a `Worker`. It acts as the caller or callee of a baseline, as a client of a fleet,
 * or as an embedded peer that calls other peers.
 */
import { Agent, request } from 'node:http'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { type CallRequest, createClient, createPeer } from '../../../../node/index.ts'
import { upstart } from '../../../../node/libp2p.ts'
import { callGrpc, callRaw, openHop, serveGrpc, serveRaw } from './baselines.ts'

/** A workload. The number of calls is fixed, so that every contender does the same work in every run. */
export interface Shape {
  inFlight: number
  bytes: number
  calls: number
}

export interface Timed {
  perSecond: number
  p50Us: number
  p99Us: number
}

export type Baseline = 'raw' | 'raw+hop' | 'grpc'
type Call = (payload: Uint8Array, called: CallRequest | undefined) => Promise<unknown>
let call: Call

/** Makes this process the callee of a baseline. @returns the callee's address */
export async function serve(baseline: Baseline): Promise<string> {
  return await (baseline === 'grpc' ? serveGrpc() : serveRaw(baseline === 'raw+hop'))
}

export async function connect(baseline: Baseline, address: string): Promise<void> {
  call = await (baseline === 'grpc' ? callGrpc(address) : callRaw(address, baseline === 'raw+hop'))
}

/** Sends subsequent calls to a child process over a pipe. */
export function connectHop(): void {
  call = openHop().echo
}

export async function connectClient(root: string, peers: string[]): Promise<void> {
  const client = await createClient({ root, peers })
  call = (payload, called) => client.call(filled(called!, payload))
}

export async function startPeer(root: string, data: string, group: string, bootstrap: string[]): Promise<void> {
  const peer = await createPeer({ root, data, group, bootstrap, sandbox: 'none' })
  call = (payload, called) => peer.call(filled(called!, payload))
}

/** Starts the same peer as `startPeer`, but as a service of a libp2p node with default settings. */
export async function startService(root: string, data: string, group: string, bootstrap: string[]): Promise<void> {
  const { services } = await createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: { identify: identify(), upstart: upstart({ root, data, group, bootstrap, sandbox: 'none' }) }
  })
  call = (payload, called) => services.upstart.call(filled(called!, payload))
}

/** Sends subsequent calls through a gateway, with one connection per request in flight. Each request has a deadline. */
export function connectGateway(port: number): void {
  const agent = new Agent({ keepAlive: true })
  call = (_, { class: className, method, args, timeoutMs = 10_000 } = {} as CallRequest) =>
    new Promise<void>((resolve, reject) => {
      const headers = { 'content-type': 'application/json', 'upstart-deadline': String(timeoutMs) }
      const options = { agent, port, host: '127.0.0.1', path: `/call/${className}/${method}`, method: 'POST', headers }
      const sent = request(options, (response) => {
        const name = response.statusCode === 503 ? 'Unavailable' : `status ${response.statusCode}`
        const isRight = response.statusCode === 200
        response
          .resume()
          .on('error', reject)
          .on('end', () => (isRight ? resolve() : reject(Object.assign(new Error(name), { name }))))
      })
      sent.on('error', reject).end(JSON.stringify(args))
    })
}

/**
 * Sends subsequent calls as HTTP requests over keep-alive connections.
 * @param body the body of a POST request, or null for a GET request
 */
export function connectHttp(socketPath: string, path: string, body: string | null): void {
  const agent = new Agent({ keepAlive: true })
  const method = body === null ? 'GET' : 'POST'
  call = () =>
    new Promise<void>((resolve, reject) => {
      const sent = request({ agent, socketPath, path, method }, (response) => {
        const isRight = response.statusCode === 200
        response.resume().on('end', () => (isRight ? resolve() : reject(new Error(`${path}: ${response.statusCode}`))))
      })
      sent.on('error', reject).end(body)
    })
}

/** Appends the payload to the arguments, unless the payload is empty. */
const filled = (called: CallRequest, payload: Uint8Array): CallRequest =>
  payload.byteLength === 0 ? called : { ...called, args: [...called.args, payload] }

/** Makes calls in a closed loop: `inFlight` calls run concurrently, and each completed call starts the next. */
export async function timed(once: () => Promise<unknown>, { inFlight, calls }: Omit<Shape, 'bytes'>): Promise<Timed> {
  const times = new Float64Array(calls)
  let begun = 0
  const beganMs = performance.now()
  await Promise.all(
    Array.from({ length: inFlight }, async () => {
      while (begun < calls) {
        const index = begun++
        const atMs = performance.now()
        await once()
        times[index] = performance.now() - atMs
      }
    })
  )
  const seconds = (performance.now() - beganMs) / 1000
  times.sort()
  const at = (share: number): number => times[Math.floor(times.length * share)]! * 1000
  return { perSecond: calls / seconds, p50Us: at(0.5), p99Us: at(0.99) }
}

export async function answer(called: CallRequest): Promise<unknown> {
  return await call(new Uint8Array(0), called)
}

/** @param called the call to make, if this process is a client or a peer */
export async function run(shape: Shape, called?: CallRequest): Promise<Timed> {
  const payload = new Uint8Array(shape.bytes).fill(7)
  return await timed(() => call(payload, called), shape)
}

/** The outcomes of calls that were started at a fixed rate, without waiting for earlier responses. */
export interface Offered {
  /** The number of calls that succeeded before their deadline, indexed by the second in which they started. */
  inTime: number[]
  /** The number of other outcomes, by error name. */
  failures: Record<string, number>
  p99Us: number
}

const TURN_MS = 5

export async function offer(called: CallRequest, perSecond: number, seconds: number): Promise<Offered> {
  const inTime = Array.from({ length: seconds }, () => 0)
  const failures: Record<string, number> = {}
  const times: number[] = []
  const calls: Promise<void>[] = []
  const payload = new Uint8Array(0)
  const one = async (second: number): Promise<void> => {
    const beganMs = performance.now()
    try {
      await call(payload, called)
      const tookMs = performance.now() - beganMs
      if (tookMs > called.timeoutMs!) throw Object.assign(new Error(), { name: 'late' })
      times.push(tookMs)
      inTime[second]! += 1
    } catch (error) {
      const { name, code = name } = error as Error & { code?: string }
      failures[code] = (failures[code] ?? 0) + 1
    }
  }
  const beganMs = performance.now()
  for (let begun = 0; begun < perSecond * seconds;) {
    const passedMs = performance.now() - beganMs
    for (; begun < Math.min(perSecond * seconds, (passedMs * perSecond) / 1000); begun++)
      calls.push(one(Math.floor(begun / perSecond)))
    await new Promise((resolve) => setTimeout(resolve, TURN_MS))
  }
  await Promise.all(calls)
  times.sort((a, b) => a - b)
  return { inTime, failures, p99Us: (times[Math.floor(times.length * 0.99)] ?? 0) * 1000 }
}
