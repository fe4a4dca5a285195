/** The baselines for our calls: raw libp2p, raw libp2p that relays to a child process, a pipe to a child process, and gRPC. */
import { type ChildProcess, fork } from 'node:child_process'
import { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { type Client, credentials, makeGenericClientConstructor, Server, ServerCredentials } from '@grpc/grpc-js'
import type { Libp2p, Stream } from '@libp2p/interface'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { parseAddress } from '../../../../node/peer/network/dial-address.ts'
import { createNode } from '../../../../node/peer/network/transport.ts'
import { Batched, BatchedCaller } from './batched.ts'

const PROTOCOL = '/bench/1'
export type Echo = (payload: Uint8Array) => Promise<unknown>

function connected(stream: Stream, reader: Batched): void {
  stream.addEventListener('drain', () => reader.drained())
  stream.addEventListener('message', ({ data }) => {
    if (data instanceof Uint8Array) reader.read(data)
    else for (const chunk of data) reader.read(chunk)
  })
}

/**
 * Creates a libp2p node with a typical configuration. If `own` is true, the node is configured like our peers, which write to
 * their sockets once per turn of the event loop.
 */
async function createRaw(listen: string[], own: boolean): Promise<Libp2p> {
  if (own) return await createNode({ key: await createPeerKey(), listen }, () => true)
  return await createLibp2p({
    addresses: { listen },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()]
  })
}

/** Starts an echo server and returns its address. If `relays` is true, a child process echoes, as a hosted object would. */
export async function serveRaw(relays: boolean): Promise<string> {
  const node = await createRaw(['/ip4/127.0.0.1/tcp/0'], relays)
  const hop = relays ? openHop() : undefined
  await node.handle(PROTOCOL, (stream) => {
    const callee: Batched = new Batched(stream, (id, value) => {
      if (hop === undefined) callee.push(id, value)
      else void hop.echo(value as Uint8Array).then((answer) => callee.push(id, answer))
    })
    connected(stream, callee)
  })
  return node.getMultiaddrs()[0]!.toString()
}

export async function callRaw(address: string, own: boolean): Promise<Echo> {
  const node = await createRaw([], own)
  const connection = await node.dial(parseAddress(address.split('/p2p/')[1]!, address))
  const stream = await connection.newStream(PROTOCOL)
  const caller = new BatchedCaller(stream)
  connected(stream, caller.batched)
  return (payload) => caller.call(payload)
}

/** Starts a child process that is connected by a pipe, like the processes in which the daemon hosts objects. */
export function openHop(): { echo: Echo; child: ChildProcess } {
  const child = fork(import.meta.filename, [], {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc', 'pipe']
  })
  const pipe = child.stdio[4] as Duplex
  const caller = new BatchedCaller({ send: (bytes) => pipe.write(bytes) })
  pipe.on('drain', () => caller.batched.drained())
  pipe.on('data', (chunk: Uint8Array) => caller.batched.read(chunk))
  return { echo: (payload) => caller.call(payload), child }
}

function serveHop(pipe: Duplex): void {
  const callee: Batched = new Batched({ send: (bytes) => pipe.write(bytes) }, (id, value) => callee.push(id, value))
  pipe.on('drain', () => callee.drained())
  pipe.on('data', (chunk: Uint8Array) => callee.read(chunk))
}

/** Bytes are sent without encoding, which is at least as cheap as any protobuf message. */
const asItIs = (bytes: Buffer): Buffer => bytes
const ECHO = {
  echo: {
    path: '/Bench/echo',
    requestStream: false,
    responseStream: false,
    requestSerialize: asItIs,
    requestDeserialize: asItIs,
    responseSerialize: asItIs,
    responseDeserialize: asItIs
  }
}

export async function serveGrpc(): Promise<string> {
  const server = new Server()
  server.addService(ECHO, {
    echo: ({ request }: { request: Buffer }, answer: (error: null, value: Buffer) => void) => answer(null, request)
  })
  return await new Promise((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
      if (error === null) resolve(`127.0.0.1:${port}`)
      else reject(error)
    })
  })
}

type EchoClient = Client & {
  echo(request: Buffer, answer: (error: Error | null, value: Buffer) => void): void
}

export async function callGrpc(address: string): Promise<Echo> {
  const Caller = makeGenericClientConstructor(ECHO, 'Bench')
  const client = new Caller(address, credentials.createInsecure()) as unknown as EchoClient
  return (payload) =>
    new Promise((resolve, reject) => {
      client.echo(Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength), (error, value) => {
        if (error === null) resolve(value)
        else reject(error)
      })
    })
}

if (process.argv[1] === import.meta.filename) {
  serveHop(new Socket({ fd: 4, readable: true, writable: true }))
  process.on('disconnect', () => process.exit(0))
}
