/**
 * The baseline of `scripts/bench bundles`, run by a `Worker`. It sends a file over bare libp2p streams. The receiver writes the
 * file to disk, syncs it, and verifies its SHA-256 hash.
 */
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createReadStream, createWriteStream } from 'node:fs'
import { open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Stream } from '@libp2p/interface'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { tls } from '@libp2p/tls'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p, type Libp2p } from 'libp2p'

const PROTOCOL = '/raw/1.0.0'
const CHUNK_BYTES = 64 * 1024
const HASH_BYTES = 32

export type Encryption = 'noise' | 'tls'

let node: Libp2p

/** @returns the address of this node */
export async function listen(encryption: Encryption, directory: string): Promise<string> {
  const socket = { noDelay: true }
  node = await createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp({ dialOpts: socket, listenOpts: socket })],
    connectionEncrypters: [encryption === 'tls' ? tls() : noise()],
    streamMuxers: [yamux()],
    connectionManager: { inboundConnectionThreshold: 1000 },
    // On a busy machine pings are late, and the monitor would close the connection during a transfer.
    connectionMonitor: { enabled: false }
  })
  await node.handle(PROTOCOL, async (stream) => {
    try {
      await receive(stream, join(directory, `raw-${randomBytes(8).toString('hex')}`))
    } catch (error) {
      stream.abort(error as Error)
    }
  })
  return node.getMultiaddrs()[0]!.toString()
}

export async function close(): Promise<void> {
  await node.stop()
}

/** Returns the total CPU time of this process, in milliseconds. */
export function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

/** Receives the hash and then the file. The acknowledgement means that the file is complete, verified and durable. */
async function receive(stream: Stream, file: string): Promise<void> {
  const hash = createHash('sha256')
  const out = createWriteStream(file)
  const head: Uint8Array[] = []
  let headBytes = 0
  for await (const message of stream) {
    let chunk = message instanceof Uint8Array ? message : message.subarray()
    if (headBytes < HASH_BYTES) {
      const part = chunk.subarray(0, HASH_BYTES - headBytes)
      head.push(part)
      headBytes += part.byteLength
      chunk = chunk.subarray(part.byteLength)
    }
    if (chunk.byteLength === 0) continue
    hash.update(chunk)
    if (!out.write(chunk)) await once(out, 'drain')
  }
  out.end()
  await once(out, 'close')
  const written = await open(file, 'r+')
  await written.sync().finally(() => written.close())
  const isWhole = hash.digest().equals(Buffer.concat(head))
  await rm(file)
  if (!isWhole) throw new Error('what came has not the hash that was announced')
  stream.send(Uint8Array.of(1))
  await stream.close()
}

/** Sends a file to all addresses concurrently, and resolves when every receiver has acknowledged it. */
export async function send(addresses: readonly string[], file: string, sha256: string): Promise<void> {
  await Promise.all(
    addresses.map(async (address) => {
      const stream = await node.dialProtocol(multiaddr(address), PROTOCOL)
      stream.send(Buffer.from(sha256, 'hex'))
      for await (const chunk of createReadStream(file, { highWaterMark: CHUNK_BYTES }))
        if (!stream.send(chunk as Uint8Array)) await stream.onDrain()
      const answer = (async () => {
        for await (const message of stream) if (message.byteLength > 0) return
        throw new Error('a receiver did not say that it has the file')
      })()
      await stream.close()
      await answer
    })
  )
}
