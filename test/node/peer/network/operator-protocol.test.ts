import assert from 'node:assert/strict'
import { encode } from '../../../../node/base/encoding/cbor.ts'
import { frame, frameOf } from '../../../../node/base/encoding/frames.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import type { Network, Wires } from '../../../../node/peer/network/network.ts'
import {
  type ControlHandlers,
  type ControlLimits,
  openControl,
  serveControl
} from '../../../../node/peer/network/operator-protocol.ts'
import { createNetwork } from '../../../../node/peer/network/own-network.ts'
import type { Wire, WireHandlers } from '../../../../node/peer/network/wire.ts'
import { Refusal } from '../../../../src/errors.ts'
import { FLEET, record, until } from './contract.ts'
import { createMemoryNetwork, MemoryHub } from './memory-network.ts'

const BUNDLE = 'b'.repeat(64)
const busyWith = (requests: number) => ({
  answer: 'refused',
  name: 'Unreachable',
  text: `the peer is busy with ${requests} requests of other clients; try again later`
})
const hub = new MemoryHub()
let names = 0
const forms: [string, () => Promise<Network>][] = [
  ['memory', () => createMemoryNetwork({ hub, fleet: FLEET, peer: `control${++names}x` })],
  ['libp2p', async () => createNetwork({ fleet: FLEET, key: await createPeerKey(), listen: ['/ip4/127.0.0.1/tcp/0'] })]
]

for (const [name, create] of forms) {
  describe(`network: control over ${name}`, () => {
    let networks: Network[] = []
    let pieces: Map<number, Uint8Array>
    let faults: unknown[]
    let roots: number
    /** If set, `injectRoot` waits for this promise before it responds. */
    let busy: Promise<string> | undefined

    const handlers: ControlHandlers = {
      admit: () => undefined,
      injectAcceptance: () => assert.fail('nothing was accepted'),
      logPage: () => assert.fail('no version is omitted'),
      injectDirective: () => assert.fail('no directive was sent'),
      testNotification: () => assert.fail('no test was requested'),
      forceRestart: () => assert.fail('no restart was ordered'),
      status: () => ({ fleet: FLEET, peers: [{ peer: 'x', since: 1.5 }] }),
      history: () => ({ peer: 'x', items: [] }),
      injectEntry: async (bytes) => {
        if (bytes.byteLength < 3) throw new Refusal('Unsigned', 'no signature')
        const need = [0, 1, 2].filter((index) => !pieces.has(index))
        return need.length > 0 ? { need } : { accepted: 'version 2' }
      },
      findings: () => [],
      lock: async (token, name, change) => `${token.slice(0, 2)} ${name} ${change?.forMs}`,
      injectPiece: async (bundle, index, bytes) => {
        if (bundle !== BUNDLE) throw new Refusal('WrongBundle', 'no entry names that bundle')
        pieces.set(index, bytes)
      },
      injectStatement: async () => {
        throw new TypeError('a fault of the daemon')
      },
      injectRoot: async (bytes) => {
        roots += 1
        return busy ?? `root of ${bytes.byteLength} bytes`
      },
      entry: () => new Uint8Array(5),
      piece: async (_, index) => new Uint8Array(index),
      signed: (from) =>
        Array.from({ length: 3000 - from }, (_, n) => ({
          what: 'pause',
          hash: `${from + n}`.padStart(64, '0'),
          keys: []
        })),
      roots: (after) => (after === 1 ? [new Uint8Array(7)] : []),
      fault: (error) => void faults.push(error)
    }
    const make = async (limits?: ControlLimits, own = handlers): Promise<[server: Network, client: Network]> => {
      const pair = [await create(), await create()] as [Network, Network]
      networks.push(...pair)
      for (const network of pair) record(network)
      await serveControl(pair[0], own, limits)
      return pair
    }

    beforeEach(() => {
      pieces = new Map()
      faults = []
      roots = 0
      busy = undefined
    })
    afterEach(async () => {
      await Promise.all(networks.map((network) => network.close()))
      networks = []
    })

    it('consecutive pieces are stored together, and the responses and the next request wait for all of them', async () => {
      const { injectPiece } = handlers
      const isLastBegun = Promise.withResolvers<void>()
      handlers.injectPiece = async (bundle, index, bytes, client) => {
        if (index === 2) setTimeout(isLastBegun.resolve, 20)
        if (index === 0) await isLastBegun.promise
        await injectPiece(bundle, index, bytes, client)
      }
      try {
        const [server, client] = await make()
        const control = await openControl(client, server.peer, server.addresses())
        const bytes = new Uint8Array(5)
        const results = await Promise.all([
          control.injectPiece(BUNDLE, 0, bytes),
          control.injectPiece('c'.repeat(64), 1, bytes).catch(({ name }) => name),
          control.injectPiece(BUNDLE, 2, bytes),
          control.injectEntry(bytes)
        ])
        assert.deepEqual(results, [undefined, 'WrongBundle', undefined, { need: [1] }])
      } finally {
        handlers.injectPiece = injectPiece
      }
    })

    it('A7: a request that has outlived its ticket is refused', async () => {
      let isRevoked = false
      const [server, client] = await make(undefined, {
        ...handlers,
        admit: () => {
          if (isRevoked) throw new Refusal('NotAdmitted', 'revoked')
        },
        history: async () => {
          isRevoked = true
          return { peer: 'x', items: [] }
        }
      })
      const control = await openControl(client, server.peer, server.addresses())
      await assert.rejects(control.history(), { name: 'NotAdmitted' })
    })

    it('an operator sends requests and pieces, several at once, and receives refusals by name', async () => {
      const [server, client] = await make()
      const control = await openControl(client, server.peer, server.addresses())
      assert.deepEqual(await control.status(), { fleet: FLEET, peers: [{ peer: 'x', since: 1.5 }] })
      assert.deepEqual(await control.history(), { peer: 'x', items: [] })
      await assert.rejects(control.injectEntry(new Uint8Array(2)), { name: 'Unsigned', message: 'no signature' })
      assert.deepEqual(await control.injectEntry(new Uint8Array(5)), { need: [0, 1, 2] })
      const large = new Uint8Array(4 * 1024 * 1024).fill(9)
      await Promise.all([0, 1, 2].map((index) => control.injectPiece(BUNDLE, index, large)))
      assert.ok([...pieces.values()].every((piece) => Buffer.from(large).equals(piece)))
      assert.deepEqual(await control.injectEntry(new Uint8Array(5)), { accepted: 'version 2' })
      await assert.rejects(control.injectPiece('c'.repeat(64), 0, large), { name: 'WrongBundle' })
      assert.equal(await control.injectRoot(new Uint8Array(9)), 'root of 9 bytes')
      const told = [...(await control.roots(1)), ...(await control.roots(2))]
      assert.deepEqual(
        told.map((root) => root.byteLength),
        [7]
      )
      const signed = await control.signed()
      assert.deepEqual([signed.length, signed[2999]!.hash], [3000, '2999'.padStart(64, '0')])
      assert.deepEqual(faults, [])
      await control.close()
    })

    it('C75: a peer that does not know the abridged status is asked for it only once', async () => {
      const asked: boolean[] = []
      const status: ControlHandlers['status'] = (_, { abridged }) => {
        asked.push(abridged)
        if (abridged) throw new Refusal('Malformed', 'request: op: invalid input')
        return 'whole'
      }
      const [server, client] = await make({}, { ...handlers, status })
      const control = await openControl(client, server.peer, server.addresses())
      assert.deepEqual([await control.abridgedStatus(), await control.abridgedStatus()], ['whole', 'whole'])
      assert.deepEqual(asked, [true, false, false])
      await control.close()
    })

    it('oversize and malformed requests are refused before a handler receives them', async () => {
      const [server, client] = await make()
      const control = await openControl(client, server.peer, server.addresses())
      await assert.rejects(control.injectEntry(new Uint8Array(1024 * 1024)), { name: 'Malformed' })
      await assert.rejects(control.injectStatement(new Uint8Array(100_000)), { name: 'Malformed' })
      await assert.rejects(control.injectPiece(BUNDLE, 100_000, new Uint8Array(1)), { name: 'Malformed' })
      await assert.rejects(control.injectPiece(BUNDLE, 0, new Uint8Array(5 * 1024 * 1024)), { name: 'Oversize' })
      assert.equal(pieces.size, 0)
      assert.ok(control.open, 'the operator may go on')
      for (const bytes of [Uint8Array.from([0xff, 0xff, 0xff, 0xff]), frame(encode({ op: 'format-disk' }), 100)]) {
        const wire = await client.wire(server.peer, server.addresses(), 'control')
        const seen: string[] = []
        wire.listen({ data: () => void seen.push('refused'), closed: () => void seen.push('closed') })
        wire.send(bytes)
        await until('an answer or the end', () => seen.length > 0)
      }
      assert.deepEqual((await control.status()) !== undefined, true)
    })

    it('the name and reason of a lock are bounded', async () => {
      const [server, client] = await make()
      const control = await openControl(client, server.peer, server.addresses())
      const token = 'ab'.repeat(32)
      assert.equal(await control.lock(token, 'backup', { reason: 'nightly', forMs: 5 }), 'ab backup 5')
      assert.equal(await control.lock(token, 'backup', null), 'ab backup undefined')
      for (const wrong of [
        { reason: 'x'.repeat(201), forMs: 5 },
        { reason: '', forMs: 0 },
        { reason: '', forMs: 1e12 }
      ])
        await assert.rejects(control.lock(token, 'backup', wrong), { name: 'Malformed' })
      await assert.rejects(control.lock('short', 'backup', null), { name: 'Malformed' })
      await assert.rejects(control.lock(token, 'x'.repeat(65), null), { name: 'Malformed' })
    })

    it('a fault of the daemon is reported to it, and ends this wire only', async () => {
      const [server, client] = await make()
      const control = await openControl(client, server.peer, server.addresses())
      await assert.rejects(control.injectStatement(new Uint8Array(5)), { name: 'Unreachable' })
      assert.equal(faults.length, 1)
      await assert.rejects(control.status(), { name: 'Unreachable' })
      const again = await openControl(client, server.peer, server.addresses())
      await again.status()
    })

    it('a client that sends slowly, or nothing, loses its slot', async () => {
      const [server, client] = await make({ wires: 2, requestMs: 1_000 })
      const ended: number[] = []
      for (const turn of [0, 1]) {
        const wire = await client.wire(server.peer, server.addresses(), 'control')
        wire.listen({ data: () => undefined, closed: () => void ended.push(turn) })
        if (turn === 1) wire.send(frameOf({ op: 'status' }, 100).subarray(0, 6))
      }
      await until('both are ended', () => ended.length === 2)
      const control = await openControl(client, server.peer, server.addresses())
      await control.status()
    })

    it('N20: an idle client is evicted for a new one, a client that is served is not', async () => {
      const [server, client] = await make({ wires: 3 })
      const stranger = await create()
      networks.push(stranger)
      record(stranger)
      const asks = async (from: Network) => {
        const control = await openControl(from, server.peer, server.addresses())
        await control.status()
        return control
      }
      const hoarded = [await asks(stranger), await asks(stranger), await asks(stranger)]
      const operator = await asks(client)
      await until('the one that rested the longest has ended', () => !hoarded[0]!.open)
      // However many wires the stranger opens, it only evicts its own.
      for (let count = 0; count < 5; count++) await asks(stranger)
      await operator.status()

      const { promise: judged, resolve: judge } = Promise.withResolvers<string>()
      busy = judged
      const injected = [operator.injectRoot(new Uint8Array(9))]
      for (let count = 1; count < 3; count++) {
        await until('that is under way', () => roots === count)
        injected.push((await asks(client)).injectRoot(new Uint8Array(9)))
      }
      await until('all are under way', () => roots === 3)
      const late = await openControl(stranger, server.peer, server.addresses())
      const retried = late.status()
      assert.deepEqual(await late.request({ op: 'status' }), busyWith(3))
      judge('judged')
      assert.deepEqual(await Promise.all(injected), ['judged', 'judged', 'judged'])
      await retried
    })

    it('N20: slow requests leave slots for an operator command, and their clients retry or poll', async () => {
      const { promise: changed, resolve: change } = Promise.withResolvers<void>()
      let begun = 0
      const slow = () => {
        begun += 1
        return changed
      }
      const [server, client] = await make({ wires: 4 }, { ...handlers, untilChanged: slow, keptData: slow })
      const operator = await create()
      networks.push(operator)
      record(operator)
      const open = (from = client) => openControl(from, server.peer, server.addresses())
      const waiting = [(await open()).untilChanged(5_000), (await open()).untilChanged(5_000)]
      await until('two clients wait', () => begun === 2)
      const third = await open()
      assert.deepEqual(await third.request({ op: 'until-changed', ms: 5_000 }), busyWith(2))
      await third.untilChanged(0)
      const kept = third.keptData('Cart', 1)
      await until('another slow request has begun', () => begun === 3)

      const control = await open(operator)
      const retried = control.keptData('Cart', 1)
      assert.equal(await control.injectRoot(new Uint8Array(9)), 'root of 9 bytes')
      assert.equal(begun, 3)
      change()
      await Promise.all([...waiting, kept, retried])
      assert.equal(begun, 4)
    })

    it('a peer that does not answer, or is gone, is Unreachable', async () => {
      const [server, client] = await make()
      const silent = await create()
      networks.push(silent)
      record(silent)
      await silent.serve('control', (wire) => wire.listen({ data: () => undefined, closed: () => undefined }))
      const control = await openControl(client, silent.peer, silent.addresses(), 50)
      await assert.rejects(control.status(), { name: 'Unreachable' })
      await assert.rejects(openControl(client, server.peer, []), { name: 'Unreachable' })
    })
  })
}

/** A wire whose remote end sends one request and never reads. */
class DeafWire implements Wire {
  readonly peer = 'deaf'
  open = true
  reason: string | undefined
  #handlers: WireHandlers | undefined
  listen(handlers: WireHandlers) {
    this.#handlers = handlers
    handlers.data(frameOf({ op: 'status' }, 100))
  }
  send() {
    return false
  }
  pause() {}
  resume() {}
  async close() {}
  async beside() {
    return undefined
  }
  abort(reason: string) {
    if (!this.open) return
    this.open = false
    this.reason = reason
    this.#handlers?.closed(reason)
  }
}

describe('network: control', () => {
  it('a client that does not read its answers loses its slot', async () => {
    let accept: (wire: Wire) => void = () => undefined
    const wires = {
      serve: async (_name: string, accepted: (wire: Wire) => void) => {
        accept = accepted
      }
    } as Partial<Wires> as Wires
    const handlers = { admit: () => undefined, status: () => 'well' } as Partial<ControlHandlers> as ControlHandlers
    await serveControl(wires, handlers, { wires: 1, requestMs: 20 })
    const deaf = new DeafWire()
    accept(deaf)
    await until('it is ended', () => !deaf.open)
    assert.match(deaf.reason!, /request.* 20ms/)
    await new Promise((resolve) => setImmediate(resolve))
    const next = new DeafWire()
    accept(next)
    assert.equal(next.open, true, 'the place is free')
    await until('so is this one', () => !next.open)
  })
})
