/** Builds the network of a peer on the libp2p node of another program (SPEC N40 to N43). */

import type { Multiaddr } from '@multiformats/multiaddr'
import { Refusal } from '../../../../src/errors.ts'
import { peerIdOf, privateKeyFromSeed } from '../../../../src/trust/keys.ts'
import type { Trust } from '../../../../src/trust/trust.ts'
import type { PeerKey } from '../../keys/peer-key.ts'
import { Network } from '../network.ts'
import { BorrowedTransport, type Obstacle } from './borrowed-transport.ts'
import type { UpstartComponents } from './components.ts'
import { KeptNeighbours } from './kept-neighbours.ts'
import { isLocal } from './node-addresses.ts'
import { NodeContacts } from './node-contacts.ts'

const SEED_BYTES = 32

export class BorrowedNetwork {
  readonly key: PeerKey
  readonly transport: BorrowedTransport
  readonly neighbours: KeptNeighbours
  readonly #node: UpstartComponents
  readonly #fleet: string
  readonly #isConfined: boolean
  readonly #needed = Promise.withResolvers<void>()
  readonly #nodeRuns = Promise.withResolvers<void>()
  #contacts: NodeContacts | undefined

  /** @throws Refusal Usage if the node's key is unfit, or if strangers could call an open fleet */
  constructor(node: UpstartComponents, { fleet, isPrivate }: Trust, allowAnyCaller: boolean) {
    this.key = readKey(node)
    this.#node = node
    this.#fleet = fleet
    // Even a node that listens only on loopback may dial strangers, who can then open streams to it.
    this.#isConfined = !isPrivate && !allowAnyCaller
    if (this.#isConfined) checkLocal(node)
    const untilNodeRuns = (): Promise<void> => {
      this.#needed.resolve()
      return this.#nodeRuns.promise
    }
    this.transport = new BorrowedTransport(node, {
      peer: this.key.peer,
      fleet,
      isConfined: this.#isConfined,
      untilNodeRuns
    })
    this.neighbours = new KeptNeighbours(node, this.transport, fleet)
  }

  /** Resolves when a dial is waiting for the node. */
  get needed(): Promise<void> {
    return this.#needed.promise
  }

  /** Lets the waiting dials go on. They fail if the node has not started after all. */
  releaseDials(): void {
    this.#nodeRuns.resolve()
  }

  /** Returns the members with which the node has had only connections that the peer may not use. */
  listBlocked(): (Obstacle & { peer: string })[] {
    return this.#contacts?.listBlocked() ?? []
  }

  async openNetwork(): Promise<Network> {
    const contacts = new NodeContacts(this.#node, this.transport, this.#isConfined)
    this.#contacts = contacts
    const network = new Network({ fleet: this.#fleet }, this.transport, this.neighbours, () => undefined, contacts)
    await network.open()
    return network
  }
}

function readKey({ privateKey }: UpstartComponents): PeerKey {
  if (privateKey.type !== 'Ed25519')
    throw new Refusal('Usage', `the libp2p node has a key of type ${privateKey.type}, but a peer signs with Ed25519`, {
      fix: 'pass an Ed25519 key to createLibp2p as privateKey'
    })
  const seed = privateKey.raw.slice(0, SEED_BYTES)
  return { seed, peer: peerIdOf(privateKeyFromSeed(seed)) }
}

function checkLocal({ addressManager }: UpstartComponents): void {
  // The declared interface lacks this method of libp2p's address manager.
  const appended = (addressManager as { getAppendAnnounceAddrs?(): Multiaddr[] }).getAppendAnnounceAddrs?.() ?? []
  const outward = [...addressManager.getListenAddrs(), ...addressManager.getAnnounceAddrs(), ...appended].find(
    (one) => !isLocal(one)
  )
  if (outward === undefined) return
  const problem = `this fleet is open, so anybody who reaches the libp2p node at ${outward} could call its services`
  throw new Refusal('Usage', problem, { fix: 'use a private fleet, listen only on loopback, or set allowAnyCaller' })
}
