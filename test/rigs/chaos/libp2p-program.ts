/**
 * A program with a stock libp2p node and the service. It takes the command line of `upstart-peer`, and prints the same first line
 * and log. It treats the service as ordinary programs do, and exits with EXIT_BAD_GUEST if the service does not behave.
 */
import { existsSync, readFileSync } from 'node:fs'
import { flushCompileCache } from 'node:module'
import { generateKeyPairFromSeed } from '@libp2p/crypto/keys'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { pino } from 'pino'
import { type LogLine, upstart } from '../../../node/libp2p.ts'
import { readConfiguration } from '../../../node/peer/config/configuration-loader.ts'
import { loadPeerKey } from '../../../node/peer/keys/peer-key.ts'
import { storeFile } from '../../../node/peer/store/data-directory.ts'
import { readStoredPeer } from '../../../node/peer/store/stored-peer.ts'
import { EXIT_BAD_GUEST, nodeKeyFile } from './embedded.ts'

/** What is left of a stopped service may delay the exit by seconds, but the waiting call would delay it by an hour. */
const EXIT_MS = 30_000
const HOUR_MS = 3_600_000

const request = await readConfiguration(process.argv.slice(2), process.env)
if (request.action !== 'run') throw new Error(`this program only runs a peer, and cannot ${request.action}`)
const { listen, ...settings } = request.configuration
const { data, root } = settings
const given = Object.fromEntries(Object.entries(settings).filter(([name]) => request.sources.has(name as never)))
const installedBefore = existsSync(storeFile(data)) ? (await readStoredPeer(data)).installed : []

function onLog({ level, message, ...fields }: LogLine): void {
  console.error(JSON.stringify({ level: pino.levels.values[level], time: Date.now(), ...fields, msg: message }))
}

function complain(text: string): never {
  console.error(text)
  process.exit(EXIT_BAD_GUEST)
}

const node = await createLibp2p({
  start: false,
  privateKey: await generateKeyPairFromSeed('Ed25519', (await loadPeerKey(nodeKeyFile(data))).seed),
  addresses: { listen: listen ?? ['/ip4/127.0.0.1/tcp/0'] },
  transports: [tcp()],
  connectionEncrypters: [noise()],
  streamMuxers: [yamux()],
  // All peers and commands of a tester have the same host.
  connectionManager: { inboundConnectionThreshold: 1000, maxIncomingPendingConnections: 100 },
  services: { identify: identify(), upstart: upstart({ ...given, data, root, onLog }) }
})
const service = node.services.upstart

async function stop(code: number): Promise<void> {
  process.exitCode = code
  await node.stop()
  const linger = () => complain(`the process outlives its node, because of ${process.getActiveResourcesInfo()}`)
  setTimeout(linger, EXIT_MS).unref()
}

service.addEventListener('version:installed', ({ detail: { service: name, version } }) => {
  const isOld = installedBefore.some(({ object, current }) => object === name && current.version === version)
  if (isOld) complain(`version ${version} of ${name} is announced again after a restart`)
})
const started = Promise.resolve(node.start())
service.addEventListener('stopped', ({ detail }) => {
  if (detail.reason === 'failed') console.error(detail.error.message)
  void started.then(() => stop(detail.reason === 'left' ? 0 : 1))
})
process.once('SIGTERM', () => void started.then(() => stop(0)))
await started
// Node saves compiled code only at a regular exit, and this program is usually killed.
flushCompileCache()

// A backup reads the store, a line of a log holds a proxy, and a call waits for a version that never comes.
readFileSync(storeFile(data))
const future = service.object('Future', 999_999, { to: { peer: node.peerId }, timeoutMs: HOUR_MS })
onLog({ level: 'info', message: 'the program has started', future })
future.call().catch((error: Error) => onLog({ level: 'info', message: `its call has ended: ${error.message}` }))
console.log(JSON.stringify({ peer: node.peerId, addresses: node.getMultiaddrs(), http: null }))
