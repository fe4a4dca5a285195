/** The program: a libp2p node that serves `/chat/N.0.0` to anybody, for each version of the class that its peer serves. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { generateKeyPair, privateKeyFromProtobuf, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import { identify } from '@libp2p/identify'
import type { Stream, StreamHandler } from '@libp2p/interface'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { upstart } from 'upstart-peer/libp2p'
import { functionsOf } from './functions.ts'
import type Chat from './v1/chat.ts'

const MAX_MESSAGE_BYTES = 4096

export const NETWORK = {
  addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
  transports: [tcp()],
  connectionEncrypters: [noise()],
  streamMuxers: [yamux()]
}

/** A peer keeps its identity for as long as it keeps its data. */
async function loadKey(file: string) {
  if (!existsSync(file)) writeFileSync(file, privateKeyToProtobuf(await generateKeyPair('Ed25519')), { mode: 0o600 })
  return privateKeyFromProtobuf(readFileSync(file))
}

/** Reads until the other end closes its side of the stream. */
export async function readMessage(stream: Stream): Promise<Uint8Array> {
  let message = Buffer.alloc(0)
  for await (const part of stream) {
    message = Buffer.concat([message, part.subarray()])
    if (message.length > MAX_MESSAGE_BYTES) throw new Error('the message is too long')
  }
  return message
}

export async function startNode(name: string) {
  const node = await createLibp2p({
    ...NETWORK,
    privateKey: await loadKey(`${name}.key`), // the same Ed25519 key at every start
    services: {
      identify: identify(),
      upstart: upstart({ data: `${name}-data`, root: 'root.json', name, sandbox: 'auto' })
    }
  })
  const fleet = node.services.upstart
  fleet.provide(functionsOf([]))

  function serve(version: number): Promise<void> {
    const chat = fleet.object<typeof Chat>('Chat', version, { to: { peer: node.peerId } })
    const handler: StreamHandler = async (stream, { remotePeer }) => {
      const reply = await chat.receive(await readMessage(stream), remotePeer.toString())
      stream.send(Buffer.from(reply))
      await stream.close()
    }
    return node.handle(`/chat/${version}.0.0`, handler, { force: true })
  }

  async function serveAll(): Promise<void> {
    const { lowest = 0, highest = 0 } = fleet.versionVectors()[node.peerId.toString()]?.['Chat'] ?? {}
    for (const { version, aborted } of fleet.status().log) {
      const isServed = lowest <= version && version <= highest
      // An undone version would still run as an adapter, with its bugs.
      await (isServed && !aborted ? serve(version) : node.unhandle(`/chat/${version}.0.0`))
    }
  }

  fleet.addEventListener('version:served', serveAll)
  await serveAll()
  return node
}
