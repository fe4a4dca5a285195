/** The networks are real but in memory, and the core is a stub. `scripts/hosts --on old-fleets` uses real old releases. */
import assert from 'node:assert/strict'
import { pino } from 'pino'
import { frameOf } from '../../../../node/base/encoding/frames.ts'
import { OldPeers, type OldPeersInit } from '../../../../node/peer/daemon/joining/old-peers.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { protocolOf } from '../../../../node/peer/network/wire.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { Message } from '../../../../src/overlay/protocol/messages.ts'
import { FLEET, record, until } from '../network/contract.ts'
import { createMemoryNetwork, MemoryHub, MemoryTransport } from '../network/memory-network.ts'

const OTHER = 'memoryOther'
const WANT: Message = { kind: 'want', bundle: '0'.repeat(64), index: 0 }
/** The stub's records consist of their incarnation. */
const ask = (incarnation: number): Message => ({
  kind: 'neighbour',
  what: 'ask',
  urgent: false,
  record: Uint8Array.of(incarnation)
})

describe('peers that are too old (SPEC J3)', () => {
  let hub: MemoryHub
  let network: Network
  let oldPeers: OldPeers
  /** What the core has been told. */
  let heard: string[]
  /** What the view says about the other peer. */
  let known: { incarnation: number; release: string; isNameless?: true }
  const trust = {
    isPrivate: false,
    openTicket: (text: string) => {
      if (text === 'forged') throw new Refusal('Malformed', 'the ticket is forged')
      return { peer: text }
    }
  }
  const reported = () => [...oldPeers.problems()].map(({ facts }) => facts)

  beforeEach(async () => {
    hub = new MemoryHub()
    heard = []
    known = { incarnation: 1, release: '0.10.0+6dd32237' }
    trust.isPrivate = false
    network = await createMemoryNetwork({ hub, fleet: FLEET, peer: 'memoryOwn' })
    const annexOf = () => (known.isNameless ? {} : { name: 'web-2', release: known.release })
    const core = {
      neighbours: { all: () => (heard.at(-1) === 'neighbour' ? [OTHER] : []) },
      view: { get: () => known },
      annexOf,
      lastAnnexOf: annexOf,
      membership: { book: { addresses: () => ['/dns4/web-2/tcp/4001'] } },
      roots: { trust },
      admission: { isGood: () => true }
    }
    const openRecord = ([incarnation]: Uint8Array) => ({ record: { peer: OTHER, incarnation } })
    oldPeers = new OldPeers({ core, network, openRecord, log: pino({ level: 'silent' }) } as unknown as OldPeersInit)
    network.start(
      oldPeers.filter({
        connected: () => void heard.push('connected'),
        disconnected: () => void heard.push('disconnected'),
        message: (_, { kind }) => void heard.push(kind),
        validate: () => 'accept',
        published: () => undefined,
        addresses: () => undefined
      })
    )
  })
  afterEach(() => network.close())

  async function join(incarnation: number): Promise<Network> {
    const other = await createMemoryNetwork({ hub, fleet: FLEET, peer: OTHER })
    record(other)
    await other.connect(network.peer, network.addresses())
    other.send(network.peer, ask(incarnation))
    await until('it has introduced itself', () => heard.at(-1) === 'neighbour')
    oldPeers.poll()
    return other
  }

  it('a neighbour is refused and reported while it runs, and welcome once it has been updated', async () => {
    const old = await join(1)
    assert.deepEqual(reported(), [{ other: OTHER, name: 'web-2', release: '0.10.0+6dd32237' }])
    old.send(network.peer, WANT)
    await assert.rejects(network.connect(OTHER, old.addresses()), {
      name: 'PeerTooOld',
      message: /^web-2 runs upstart-peer 0\.10\.0, .* 0\.12\.0 or newer.*a3e1ee82.*upstart host update --full-stop$/
    })
    await old.close()
    await until('the problem ends', () => reported().length === 0)
    known = { incarnation: 2, release: '0.12.0' }
    await (await join(2)).close()
    assert.deepEqual(heard.slice(0, 5), ['connected', 'neighbour', 'disconnected', 'connected', 'neighbour'])
  })

  it('the annex of an earlier process is no reason to refuse the one that is connected', async () => {
    const updated = await join(2)
    assert.deepEqual([reported(), heard], [[], ['connected', 'neighbour']])
    await updated.close()
  })

  async function openRetired() {
    const old = new MemoryTransport(hub, OTHER)
    hub.join(old)
    await old.dial(network.peer, network.addresses())
    const wire = (await old.open(network.peer, protocolOf(FLEET, 'overlay/1.3.0')))!
    wire.listen({ data: () => undefined, closed: () => undefined })
    return { old, wire }
  }

  it('a peer that speaks only a retired protocol is too old, and not of another fleet', async () => {
    known.isNameless = true
    const { old } = await openRetired()
    await until('it is reported', () => reported().length === 1)
    await assert.rejects(network.connect(OTHER, old.addresses()), {
      name: 'PeerTooOld',
      message: / at web-2 port 4001 runs .* before 0\.12\.0/
    })
    await old.close()
    await until('the problem ends', () => reported().length === 0)
    assert.deepEqual(heard, [])
  })

  it('in a private fleet, only a peer with a ticket of its own is reported', async () => {
    trust.isPrivate = true
    const { old, wire } = await openRetired()
    const seen: number[] = []
    const { openTicket } = trust
    trust.openTicket = (text) => {
      seen.push(reported().length)
      return openTicket(text)
    }
    for (const ticket of ['forged', 'somebodyElse', OTHER]) wire.send(frameOf({ kind: 'ticket', ticket }, 1000))
    await until('it is reported', () => reported().length === 1)
    trust.openTicket = openTicket
    assert.deepEqual(seen, [0, 0, 0])
    await old.close()
  })
})
