/** Runs the mail service on two libp2p nodes, and reads one mail at two incompatible versions. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { noise } from '@chainsafe/libp2p-noise'
import { yamux } from '@chainsafe/libp2p-yamux'
import { generateKeyPair, privateKeyFromProtobuf, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import { identify } from '@libp2p/identify'
import { tcp } from '@libp2p/tcp'
import { createLibp2p } from 'libp2p'
import { upstart } from 'upstart-peer/libp2p'
import type Mailbox from '../mail/v1/mailbox.ts'
import type Relay from '../mail/v1/relay.ts'
import type NewMailbox from '../mail/v2/mailbox.ts'

/** A peer keeps its identity for as long as it keeps its data. */
async function loadKey(file: string) {
  if (!existsSync(file)) writeFileSync(file, privateKeyToProtobuf(await generateKeyPair('Ed25519')), { mode: 0o600 })
  return privateKeyFromProtobuf(readFileSync(file))
}

async function startNode(role: string) {
  const node = await createLibp2p({
    privateKey: await loadKey(`${role}.key`),
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: {
      identify: identify(),
      upstart: upstart({ data: `${role}-data`, root: 'root.json', name: role, labels: { role }, sandbox: 'auto' })
    }
  })
  node.services.upstart.addEventListener('stopped', ({ detail }) => console.error(`the ${role} has stopped`, detail))
  return node
}

const relay = await startNode('relay')
const store = await startNode('store')
try {
  // The peers join each other over any connection. Bootstrap lists, mDNS and DHTs work too.
  await relay.dial(store.getMultiaddrs())
  const fleet = relay.services.upstart
  await fleet.inject('v1.upgrade')

  const mail = { id: '1', to: 'ann@store', text: 'Hello' }
  await fleet.object<typeof Relay>('Relay', 1, { timeoutMs: 60_000 }).send(mail)
  const target = { to: { peer: store.peerId.toString() }, timeoutMs: 60_000 }
  console.log('version 1:', await fleet.object<typeof Mailbox>('Mailbox', 1, target).receive(mail.to, 0))

  // An adapter serves version 2 at once, long before the schedule has upgraded both nodes.
  await fleet.inject('v2.upgrade')
  console.log('version 2:', await fleet.object<typeof NewMailbox>('Mailbox', 2, target).receive(mail.to, 0))
} finally {
  await Promise.all([relay.stop(), store.stop()])
}
