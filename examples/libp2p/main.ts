/** Starts two chat nodes and a stranger that has no peer, and upgrades the nodes while they run. */

import { setTimeout as delay } from 'node:timers/promises'
import { createLibp2p } from 'libp2p'
import { NETWORK, readMessage, startNode } from './chat-node.ts'
import type Chat from './v2/chat.ts'

const ann = await startNode('ann')
const bob = await startNode('bob')
const stranger = await createLibp2p(NETWORK)

async function inject(version: number): Promise<void> {
  await ann.services.upstart.inject(`v${version}.upgrade`)
  const protocol = `/chat/${version}.0.0`
  const deadline = Date.now() + 300_000
  while (![ann, bob].every((node) => node.getProtocols().includes(protocol))) {
    if (Date.now() > deadline) throw new Error(`the nodes do not serve ${protocol}`)
    await delay(100)
  }
}

async function send(protocol: string, message: string): Promise<void> {
  const stream = await stranger.dialProtocol(bob.getMultiaddrs(), protocol)
  stream.send(Buffer.from(message))
  const [reply] = await Promise.all([readMessage(stream), stream.close()])
  console.log(`${protocol} "${message}": ${Buffer.from(reply)}`)
}

try {
  // The peers join each other over any connection. Bootstrap lists, mDNS and DHTs work too.
  await ann.dial(bob.getMultiaddrs())
  await inject(1)
  await send('/chat/1.0.0', 'Hello')
  await inject(2)
  await send('/chat/1.0.0', 'Still here')
  await send('/chat/2.0.0', '#cats Meow')
  await send('/chat/2.0.0', 'No room')
  for (const { from, room, text } of await bob.services.upstart.object<typeof Chat>('Chat', 2).list())
    console.log(`${stranger.peerId.equals(from) ? 'the stranger' : from} in ${room}: ${text}`)
} finally {
  await Promise.all([ann.stop(), bob.stop(), stranger.stop()])
}
