/**
 * One Helia node with the service, in a process that a `Worker` runs. Its imports exist only in the rig's project, so the rig copies
 * it there, and checks its types there.
 */
import { randomBytes } from 'node:crypto'
import { withBitswap } from '@helia/bitswap'
import { withLibp2pLight } from '@helia/libp2p'
import { bootstrap } from '@libp2p/bootstrap'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { identify, identifyPush } from '@libp2p/identify'
import { kadDHT } from '@libp2p/kad-dht'
import { noise } from '@libp2p/noise'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { webSockets } from '@libp2p/websockets'
import { yamux } from '@libp2p/yamux'
import { createHeliaLight } from 'helia'
import { CID } from 'multiformats/cid'
import { code } from 'multiformats/codecs/raw'
import { sha256 } from 'multiformats/hashes/sha2'
import { type Upstart, upstart } from 'upstart-peer/libp2p'
import type { HeliaNode, NodeInit } from './node-api.ts'

const privateKey = await generateKeyPair('Ed25519')
const events: string[] = []
let helia: ReturnType<typeof createNode>
let service: Upstart

/** The light variants have none of Helia's defaults, which name public peers, routers and gateways. */
function createNode({ listen, daemon, settings }: NodeInit) {
  return withBitswap(
    withLibp2pLight(createHeliaLight(), {
      privateKey,
      addresses: { listen: [listen] },
      transports: [tcp(), webSockets()],
      connectionEncrypters: [noise()],
      streamMuxers: [yamux()],
      peerDiscovery: [bootstrap({ list: [daemon] })],
      services: {
        dht: kadDHT(),
        identify: identify(),
        identifyPush: identifyPush(),
        ping: ping(),
        upstart: upstart(settings)
      }
    })
  )
}

export const readId: HeliaNode['readId'] = () => peerIdFromPrivateKey(privateKey).toString()

export const start: HeliaNode['start'] = async (init) => {
  helia = createNode(init)
  await helia.start()
  service = helia.libp2p.services.upstart
  for (const type of ['version:halted', 'stopped'] as const)
    service.addEventListener(type, ({ detail }: CustomEvent) => events.push(`${type} ${JSON.stringify(detail)}`))
}

export const listFailures: HeliaNode['listFailures'] = () => events
export const inject: HeliaNode['inject'] = (file) => service.inject(file)
export const call: HeliaNode['call'] = (request) => service.call(request)
export const versionVectors: HeliaNode['versionVectors'] = () => service.versionVectors()

export const listConnections: HeliaNode['listConnections'] = (peer) =>
  helia.libp2p
    .getConnections()
    .filter(({ remotePeer }) => remotePeer.toString() === peer)
    .map(({ id, remoteAddr }) => ({ id, address: remoteAddr.toString() }))

export const addBlock: HeliaNode['addBlock'] = async (bytes) => {
  const block = randomBytes(bytes)
  const cid = CID.createV1(code, await sha256.digest(block))
  return (await helia.blockstore.put(cid, block)).toString()
}

export const fetchBlock: HeliaNode['fetchBlock'] = async (cid) => {
  let bytes = 0
  const options = { signal: AbortSignal.timeout(30_000) }
  for await (const chunk of helia.blockstore.get(CID.parse(cid), options)) bytes += chunk.byteLength
  return bytes
}

export const deleteBlock: HeliaNode['deleteBlock'] = async (cid) => helia.blockstore.delete(CID.parse(cid))

export async function close(): Promise<void> {
  await helia?.stop()
}
