/**
 * The contract tests that every `Network` must pass (SPEC N1, N5). They run against libp2p over loopback and against
 * the in-memory network.
 */

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { encode } from '../../../../node/base/encoding/cbor.ts'
import { frame } from '../../../../node/base/encoding/frames.ts'
import type { Network, NetworkHandlers } from '../../../../node/peer/network/network.ts'
import { type GossipTopic, protocolOf, type Verdict, type Wire } from '../../../../node/peer/network/wire.ts'
import type { Message, MessageOf } from '../../../../src/overlay/protocol/messages.ts'

export const FLEET = 'ab'.repeat(32)
export const OTHER_FLEET = 'cd'.repeat(32)

export interface Form {
  name: string
  create(fleet: string): Promise<Network>
  /** Breaks the connection between two peers, as a network failure would. */
  cut(one: Network, other: Network): void
}

export interface Recorded {
  network: Network
  connected: string[]
  disconnected: [peer: string, reason: string][]
  messages: [from: string, message: Message][]
  published: [from: string, topic: GossipTopic, text: string][]
}

/** Resolves once `condition` holds, or fails with `what` after `boundMs`. */
export async function until(what: string, condition: () => boolean, boundMs = 15_000): Promise<void> {
  const end = performance.now() + boundMs
  while (!condition()) {
    if (performance.now() > end) assert.fail(`never happened: ${what}`)
    await new Promise((resolve) => setTimeout(resolve, 5))
  }
}

export function record(network: Network, handlers: Partial<NetworkHandlers> = {}): Recorded {
  const seen: Recorded = { network, connected: [], disconnected: [], messages: [], published: [] }
  network.start({
    connected: (peer) => seen.connected.push(peer),
    disconnected: (peer, reason) => seen.disconnected.push([peer, reason]),
    message: (from, message) => void seen.messages.push([from, message]),
    validate: (_topic, bytes): Verdict => {
      const text = Buffer.from(bytes).toString()
      return text.startsWith('bad') ? 'reject' : text.startsWith('unsure') ? 'ignore' : 'accept'
    },
    published: (from, topic, bytes) => void seen.published.push([from, topic, Buffer.from(bytes).toString()]),
    addresses: () => undefined,
    ...handlers
  })
  return seen
}

const want = (index: number): Message => ({ kind: 'want', bundle: '0'.repeat(64), index })
const piece = (index: number, bytes: Uint8Array): MessageOf<'piece'> => ({
  kind: 'piece',
  bundle: '0'.repeat(64),
  index,
  bytes
})

export function networkContract(form: Form): void {
  describe(`network: contract, ${form.name}`, () => {
    let networks: Network[] = []

    const make = async (fleet = FLEET, handlers: Partial<NetworkHandlers> = {}): Promise<Recorded> => {
      const network = await form.create(fleet)
      networks.push(network)
      return record(network, handlers)
    }
    const join = (one: Recorded, other: Recorded) => one.network.connect(other.network.peer, other.network.addresses())
    const meet = async (one: Recorded, other: Recorded): Promise<void> => {
      await join(one, other)
      await until('both are told', () => {
        return one.connected.includes(other.network.peer) && other.connected.includes(one.network.peer)
      })
    }

    /** Publishes until a message arrives. The mesh only forms on a heartbeat, and gossip does not deliver earlier messages. */
    const gossiping = async (from: Recorded, to: Recorded): Promise<void> => {
      for (let probe = 0; to.published.length === 0; probe++) {
        assert.ok(probe < 100, 'gossip never worked')
        from.network.publish('statement', Buffer.from(`probe ${probe} of ${from.network.peer}`))
        await Promise.race([
          until('a probe', () => to.published.length > 0),
          new Promise((resolve) => setTimeout(resolve, 150))
        ])
      }
    }

    afterEach(async () => {
      await Promise.all(networks.map((network) => network.close()))
      networks = []
    })

    it('N1: each peer reports a connection once, however often and from which side they connect', async () => {
      const a = await make()
      const b = await make()
      assert.ok(a.network.addresses().every((address) => address.endsWith(`/p2p/${a.network.peer}`)))
      await Promise.all([join(a, b), join(b, a), join(a, b)])
      await meet(a, b)
      assert.deepEqual(a.connected, [b.network.peer])
      assert.deepEqual(b.connected, [a.network.peer])
      assert.deepEqual(a.network.peers(), [b.network.peer])
    })

    it('N1: an absent peer, the peer itself and a peer of another fleet are refused by name', async () => {
      const a = await make()
      const b = await make()
      const stranger = await make(OTHER_FLEET)
      await assert.rejects(join(a, stranger), { name: 'WrongFleet' })
      assert.deepEqual(a.connected, [])
      await assert.rejects(a.network.connect(b.network.peer, []), { name: 'Unreachable' })
      await assert.rejects(a.network.connect(a.network.peer, a.network.addresses()), { name: 'Unreachable' })
      const gone = b.network.addresses()
      await b.network.close()
      await assert.rejects(a.network.connect(b.network.peer, gone), { name: 'Unreachable' })
    })

    it('messages arrive whole and in order, both ways, and pieces after those that were sent meanwhile', async () => {
      const a = await make()
      const b = await make()
      await meet(a, b)
      const large = randomBytes(4 * 1024 * 1024)
      const sent: Message[] = [want(0), want(1), piece(2, large), want(3), piece(4, large), want(5)]
      for (const message of sent) {
        a.network.send(b.network.peer, message)
        b.network.send(a.network.peer, message)
      }
      await until('all arrived', () => a.messages.length === 6 && b.messages.length === 6)
      for (const { messages } of [a, b]) {
        assert.deepEqual(
          messages.map(([, message]) => (message as { index: number }).index),
          [0, 1, 3, 5, 2, 4]
        )
        assert.ok(large.equals((messages[4]![1] as { bytes: Uint8Array }).bytes))
      }
      assert.equal(b.messages[0]![0], a.network.peer)
    })

    it('a slow receiver holds up its sender, and nothing is lost', async () => {
      let open = (): void => undefined
      const gate = new Promise<void>((resolve) => {
        open = resolve
      })
      const taken: number[] = []
      const b = await make(FLEET, {
        message: (_from, message) => {
          taken.push((message as { index: number }).index)
          return gate
        }
      })
      const a = await make()
      await meet(a, b)
      let offered = 0
      const pushing = (async () => {
        for (; offered < 10; offered++)
          await a.network.sendPiece(b.network.peer, piece(offered, randomBytes(4 * 1024 * 1024)))
      })()
      await until('the first is taken', () => taken.length === 1 && offered >= 1)
      assert.equal(taken.length, 1, 'the second waits for the first')
      open()
      await pushing
      await until('all are taken', () => taken.length === 10)
      assert.deepEqual(taken, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
    })

    it('both peers report a broken connection once, and can connect again', async () => {
      const a = await make()
      const b = await make()
      await meet(a, b)
      form.cut(a.network, b.network)
      await until('both are told', () => a.disconnected.length === 1 && b.disconnected.length === 1)
      a.network.send(b.network.peer, want(0))
      await join(b, a)
      await until('both met again', () => a.connected.length === 2 && b.connected.length === 2)
      a.network.send(b.network.peer, want(1))
      await until('a message', () => b.messages.length === 1)
      assert.deepEqual(b.messages[0]![1], want(1))
    })

    it('a disconnect gives its reason here and ends the session there', async () => {
      const a = await make()
      const b = await make()
      await meet(a, b)
      a.network.send(b.network.peer, want(6))
      await until('the session works', () => b.messages.length === 1)
      a.network.send(b.network.peer, want(7))
      a.network.disconnect(b.network.peer, 'enough neighbours')
      await until('both are told', () => a.disconnected.length === 1 && b.disconnected.length === 1)
      assert.deepEqual(a.disconnected, [[b.network.peer, 'enough neighbours']])
      assert.deepEqual(b.messages[1], [a.network.peer, want(7)], 'what was sent before arrives')
    })

    it('a disconnect without blame leaves the connection to the calls that use it; with blame it does not', async () => {
      const a = await make()
      const b = await make()
      await b.network.serve('call', (wire) =>
        wire.listen({ data: (chunk) => void wire.send(chunk), closed: () => undefined })
      )
      await meet(a, b)
      const echoed: string[] = []
      const wire = await a.network.wire(b.network.peer, [], 'call')
      wire.listen({
        data: (chunk) => void echoed.push(Buffer.from(chunk).toString()),
        closed: () => void echoed.push('closed')
      })
      wire.send(Buffer.from('one'))
      await until('an echo', () => echoed.length === 1)
      a.network.disconnect(b.network.peer, 'enough neighbours')
      wire.send(Buffer.from('two'))
      await until('another echo', () => echoed.length === 2)
      assert.deepEqual(a.disconnected, [])
      a.network.disconnect(b.network.peer, 'it broke a rule', true)
      await until('the call is cut', () => echoed.at(-1) === 'closed')
    })

    it('malformed and oversize messages end the session of their sender only', async () => {
      const wrong: [string, Uint8Array][] = [
        ['no CBOR', frame(Uint8Array.from([0xff]), 10)],
        ['no message', frame(encode({ kind: 'gift' }), 1000)],
        ['an unknown field that is required', frame(encode({ ...want(1), tide: 1, required: ['tide'] }), 1000)],
        ['an index beyond the bound', frame(encode(want(1_000_000)), 1000)],
        ['oversize', Uint8Array.from([0x7f, 0, 0, 0])]
      ]
      const a = await make()
      const honest = await make()
      await meet(honest, a)
      for (const [what, bytes] of wrong) {
        const evil = await make()
        await meet(evil, a)
        const wire = await evil.network.wire(a.network.peer, a.network.addresses(), 'overlay/1.4.0')
        wire.listen({ data: () => undefined, closed: () => undefined })
        wire.send(bytes)
        await until(what, () => a.disconnected.some(([peer]) => peer === evil.network.peer))
        assert.notEqual(a.disconnected.find(([peer]) => peer === evil.network.peer)![1], '', what)
      }
      assert.deepEqual(a.network.peers(), [honest.network.peer])
      honest.network.send(a.network.peer, want(9))
      await until('the honest one is heard', () => a.messages.some(([from]) => from === honest.network.peer))
    })

    it('N5: a message that is published before there is a subscriber, or over a chain of peers, reaches every peer once', async () => {
      const alone = await make()
      const b = await make()
      const c = await make()
      const d = await make()
      alone.network.publish('entry', Buffer.from('alone'))
      await meet(b, c)
      await meet(c, d)
      await gossiping(b, d)
      await gossiping(d, b)
      await meet(alone, b)
      const has = (peer: Recorded, text: string) => peer.published.filter((one) => one[2] === text).length
      await until('it is everywhere', () => [b, c, d].every((peer) => has(peer, 'alone') === 1))
      assert.ok(b.published.some(([from, topic]) => from === alone.network.peer && topic === 'entry'))
      await gossiping(d, alone)
      d.network.publish('statement', Buffer.from('later'))
      b.network.publish('statement', Buffer.from('later'))
      await until('that too', () => [alone, c].every((peer) => has(peer, 'later') === 1))
      assert.equal(has(c, 'alone') + has(d, 'alone'), 2)
    })

    it('N5: a message that does not verify is not forwarded, and its sender is disconnected', async () => {
      const evil = await make()
      const a = await make()
      const b = await make()
      await meet(evil, a)
      await meet(a, b)
      await gossiping(evil, b)
      evil.network.publish('entry', Buffer.from('unsure: I do not know its parent'))
      evil.network.publish('entry', Buffer.from('bad'))
      await until('the sender is left', () => a.disconnected.length === 1)
      assert.match(a.disconnected[0]![1], /invalid (entry|statement)/)
      b.network.publish('statement', Buffer.from('still there'))
      await until('the others go on', () => a.published.some(([, , text]) => text === 'still there'))
      assert.ok(b.published.every(([, , text]) => !/bad|unsure/.test(text)))
      assert.throws(() => a.network.publish('entry', new Uint8Array(1024 * 1024)), { name: 'Oversize' })
    })

    it('a wire that is paused after each chunk, and resumed later, delivers everything', async () => {
      const a = await make()
      const b = await make()
      let taken = 0
      let rest: NodeJS.Timeout | undefined
      await b.network.serve('call', (wire) => {
        const data = (chunk: Uint8Array): void => {
          taken += chunk.byteLength
          if (rest !== undefined) return
          wire.pause()
          rest = setTimeout(() => {
            rest = undefined
            wire.resume()
          }, 100)
        }
        wire.listen({ data, closed: () => undefined })
      })
      const wire = await a.network.wire(b.network.peer, b.network.addresses(), 'call')
      let drained = (): void => undefined
      wire.listen({ data: () => undefined, drained: () => drained(), closed: () => undefined })
      const chunk = new Uint8Array(1024 * 1024)
      const count = 24
      for (let sent = 0; sent < count; sent++) {
        const next = new Promise<void>((resolve) => {
          drained = resolve
        })
        if (!wire.send(chunk)) await next
      }
      await until('all is taken', () => taken === count * chunk.byteLength, 45_000)
    })

    it('other protocols have wires of their own; a protocol that is not served is refused', async () => {
      const a = await make()
      const b = await make()
      const wires: Wire[] = []
      await b.network.serve('call', (wire) => void wires.push(wire))
      await assert.rejects(a.network.wire(b.network.peer, b.network.addresses(), 'nothing'), { name: 'WrongFleet' })
      const wire = await a.network.wire(b.network.peer, b.network.addresses(), 'call')
      wire.send(Buffer.from('early'))
      await until('accepted', () => wires.length === 1)
      assert.equal(wires[0]!.peer, a.network.peer)
      const seen: string[] = []
      wires[0]!.listen({
        data: (chunk) => void seen.push(Buffer.from(chunk).toString()),
        closed: () => void seen.push('closed')
      })
      await wire.close()
      await until('closed after its data', () => seen.length === 2)
      assert.deepEqual(seen, ['early', 'closed'])
    })

    it('messages of a session wait until it is known whether it is the peer’s, and are dropped if it is not', async () => {
      const verdicts = [true, false]
      const waiting: PromiseWithResolvers<boolean>[] = []
      const entered = (): Promise<boolean> => {
        const verdict = Promise.withResolvers<boolean>()
        waiting.push(verdict)
        return verdict.promise
      }
      for (const isTaken of verdicts) {
        const a = await make()
        const b = await make(FLEET, { entered })
        await join(a, b)
        a.network.send(b.network.peer, want(0))
        a.network.send(b.network.peer, want(1))
        await until('the session is asked about', () => waiting.length === 1)
        assert.deepEqual(b.messages, [])
        waiting.pop()!.resolve(isTaken)
        if (isTaken) await until('both arrive', () => b.messages.length === 2)
        // If the messages were delivered, they would arrive before this reply.
        b.network.send(a.network.peer, want(2))
        await until('an answer arrives', () => a.messages.length === 1)
        assert.equal(b.messages.length, isTaken ? 2 : 0)
      }
    })

    it('I8: a withdrawn network has no sessions; connections of callers are closed, other protocols continue', async () => {
      const entered: string[] = []
      const a = await make()
      const b = await make(FLEET, { entered: (wire) => void entered.push(wire.peer) })
      const c = await make()
      for (const name of ['call', 'control'])
        await a.network.serve(name, (wire) => wire.listen({ data: () => undefined, closed: () => undefined }))
      await meet(a, b)
      await until('its session is told', () => entered.includes(a.network.peer))
      await a.network.withdraw(['call'])
      await until('the session ends', () => b.disconnected.length === 1 && !b.network.reachable(a.network.peer))
      // Each end of a wire sees it close at its own time.
      await until('the withdrawn network has no peers', () => a.network.peers().length === 0)
      await assert.rejects(join(b, a), { name: 'WrongFleet' })
      await assert.rejects(join(a, b), { name: 'Unreachable' })
      await assert.rejects(a.network.wire(b.network.peer, b.network.addresses(), 'call'), { name: 'Unreachable' })
      assert.equal(b.connected.length, 1)
      const called = await b.network.wire(a.network.peer, a.network.addresses(), 'call')
      const controlled = await c.network.wire(a.network.peer, a.network.addresses(), 'control')
      await until('the caller is shown out', () => !called.open)
      assert.ok(controlled.open)
    })

    it('a second wire on the same connection leads to the same process', async () => {
      const a = await make()
      const b = await make()
      const accepted: Wire[] = []
      const returned: Wire[] = []
      await b.network.serve('call', (wire) => void accepted.push(wire))
      await a.network.serve('attest', (wire) => void returned.push(wire))
      const [call, attest] = ['call', 'attest'].map((name) => protocolOf(FLEET, name)) as [string, string]
      const wire = await a.network.wire(b.network.peer, b.network.addresses(), 'call')
      await until('accepted', () => accepted.length === 1)
      const back = await accepted[0]!.beside(attest)
      assert.equal(back?.peer, a.network.peer)
      await until('one comes back', () => returned.length === 1)
      assert.equal((await wire.beside(call))?.peer, b.network.peer)
      assert.equal(await wire.beside(attest), undefined)
      await a.network.close()
      await assert.rejects(accepted[0]!.beside(attest), { name: 'Unreachable' })
    })
  })
}
