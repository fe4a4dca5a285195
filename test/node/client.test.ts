import assert from 'node:assert/strict'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type Seats from '../../examples/seats/v1/seats.ts'
import type { Booking } from '../../examples/seats/v1/seats.ts'
import { Encoded } from '../../node/base/encoding/encoded-value.ts'
import { type Client, createClient } from '../../node/client.ts'
import { type UpgradeFile, writeUpgradeFile } from '../../node/peer/bundles/upgrade-file.ts'
import { createCalls } from '../../node/peer/calls/connections.ts'
import { createPeerKey } from '../../node/peer/keys/peer-key.ts'
import type { Network } from '../../node/peer/network/network.ts'
import { type ControlHandlers, serveControl } from '../../node/peer/network/operator-protocol.ts'
import { createNetwork } from '../../node/peer/network/own-network.ts'
import { CallError, Refusal } from '../../src/errors.ts'
import { memberOf } from '../../src/overlay/routing/candidate-order.ts'
import type { StatementBody } from '../../src/statements/statement.ts'
import { signEntry } from '../../src/trust/signed-metadata.ts'
import { pieceTable } from '../../src/upgrade/piece-table.ts'
import type { ObjectContext } from '../../src/versions/author-api.ts'
import { assertUnavailable } from '../harness/fleet.ts'
import { FAR, testFleet, testManifest } from '../src/upgrade/fleet.ts'
import { record } from './peer/network/contract.ts'

const { rootBytes, trust, release } = testFleet()
const BUNDLE = 'b'.repeat(64)

/** A fake peer that serves calls and control requests, and lists the other fake peers in its status. */
interface Served {
  network: Network
  answered: string[]
  refuse: CallError | undefined
  pieces: Map<number, Uint8Array>
  /** The SHA-256 of the bundle whose pieces the peer accepts. */
  bundle: string
}

describe('client', () => {
  let peers: Served[] = []
  let clients: Client[] = []
  /** The statements in the history of every peer. */
  let stated: StatementBody[] = []

  const status = (self: Served) => ({
    release: '0.12.0',
    fleet: trust.fleet,
    peer: self.network.peer,
    objects: { Kv: { className: 'Kv' } },
    peers: peers.map(({ network }, index) => ({
      peer: network.peer,
      group: index < 2 ? 'one' : 'two',
      addresses: network.addresses(),
      objects: { Kv: { version: 1, lowest: 1, highest: 2, serving: true } }
    }))
  })

  const serve = async (requestMs = 30_000): Promise<Served> => {
    const key = await createPeerKey()
    const network = await createNetwork({ fleet: trust.fleet, key, listen: ['/ip4/127.0.0.1/tcp/0'] })
    const served: Served = { network, answered: [], refuse: undefined, pieces: new Map(), bundle: BUNDLE }
    record(network)
    await createCalls({ wires: network }).serve(async ({ class: name, version, method, args, from }) => {
      if (served.refuse !== undefined) throw served.refuse
      served.answered.push(from)
      return Encoded.of([name, version, method, ...(args.value as unknown[])])
    })
    const handlers: ControlHandlers = {
      admit: () => undefined,
      injectAcceptance: () => assert.fail('nothing was accepted'),
      logPage: () => assert.fail('no version is omitted'),
      injectDirective: () => assert.fail('no directive was sent'),
      testNotification: () => assert.fail('no test was requested'),
      forceRestart: () => assert.fail('no restart was ordered'),
      status: () => status(served),
      history: () => ({
        peer: status(served).peer,
        items: [{ kind: 'entry' }, ...stated.map((statement) => ({ kind: 'statement', statement }))]
      }),
      injectEntry: async (bytes) => {
        if (bytes[0] === 0) throw new Refusal('UnderThreshold', 'one signature of two')
        const need = [0, 1, 2, 3, 4, 5].filter((index) => !served.pieces.has(index))
        return need.length > 0 ? { need } : { accepted: 'version 2 is accepted' }
      },
      findings: () => [],
      lock: async () => assert.fail('nobody locks anything here'),
      injectPiece: async (bundle, index, bytes) => {
        assert.equal(bundle, served.bundle)
        served.pieces.set(index, bytes)
      },
      injectStatement: async (bytes) => `statement of ${bytes.byteLength} bytes`,
      injectRoot: async (bytes) => `root of ${bytes.byteLength} bytes`,
      entry: () => new Uint8Array(5),
      piece: async (_, index) => new Uint8Array(index),
      signed: () => [],
      roots: () => [],
      fault: (error) => assert.fail(String(error))
    }
    await serveControl(network, handlers, { requestMs })
    peers.push(served)
    return served
  }

  const client = async (...of: Served[]): Promise<Client> => {
    const made = await createClient({ root: rootBytes, peers: of.flatMap(({ network }) => network.addresses()) })
    clients.push(made)
    return made
  }

  const file = (first: number): Pick<UpgradeFile, 'envelope' | 'piece'> => ({
    envelope: {
      bytes: Uint8Array.from([first, 2, 3]),
      content: { bundle: { sha256: BUNDLE } }
    } as UpgradeFile['envelope'],
    piece: async (index) => new Uint8Array(256 * 1024).fill(index)
  })

  afterEach(async () => {
    await Promise.all(clients.map((one) => one.close()))
    await Promise.all(peers.map(({ network }) => network.close()))
    peers = []
    clients = []
    stated = []
  })

  it('discovers other peers, spreads calls over them, and fails over when a peer is Unavailable', async () => {
    const a = await serve()
    const b = await serve()
    const c = await serve()
    const one = await client(a)
    const call = (to: 'any' | { group: string } | { peer: string } = 'any') =>
      one.call({ class: 'Kv', version: 1, method: 'get', args: ['x'], to })
    assert.deepEqual(await call({ peer: b.network.peer }), ['Kv', 1, 'get', 'x'])
    await call({ group: 'two' })
    assert.deepEqual([a.answered.length, b.answered.length, c.answered.length], [0, 1, 1])
    a.refuse = new CallError('Unavailable', 'it is upgrading', { retryAfterMs: 5_000 })
    for (let count = 0; count < 10; count++) await call()
    await b.network.close()
    for (let count = 0; count < 10; count++) await call()
    assert.equal(a.answered.length, 0)
    assert.ok(c.answered.length >= 11)
    assert.deepEqual(one.counts(), [{ class: 'Kv', version: 1, method: 'get', outcome: 'ok', count: 22 }])
    assert.deepEqual(a.network.peers(), [], 'a client is no peer')
  })

  it('N27: routes a key by an older roster too, and picks up later rosters', async () => {
    const a = await serve()
    const b = await serve()
    const c = await serve()
    const ids = peers.map(({ network }) => network.peer)
    const common = { format: 1, fleet: trust.fleet, sequence: 1, note: '' } as const
    const roster = (number: number, members: string[]): StatementBody => ({
      ...{ ...common, what: 'roster', group: 'one', number, members }
    })
    stated.push(roster(1, ids), roster(2, [ids[1]!]))
    const one = await client(a)
    const call = (key: string, number: number) =>
      one.call({ class: 'Kv', version: 1, method: 'get', args: [], to: { group: 'one', key, roster: number } })
    const keys = Array.from({ length: 20 }, (_, index) => `key ${index}`)
    for (const key of keys) await call(key, 1)
    const expected = ids.map((id) => keys.filter((key) => memberOf(key, ids) === id).length)
    assert.deepEqual([a.answered.length, b.answered.length, c.answered.length], expected)
    await call('any', 2)
    assert.equal(b.answered.length, expected[1]! + 1)
    const waiting = call('any', 3)
    stated.push(roster(3, [ids[2]!]))
    await waiting
    assert.equal(c.answered.length, expected[2]! + 1)
  })

  it('connects to any of the configured peers', async () => {
    const a = await serve()
    const b = await serve()
    const one = await client(a, b)
    await a.network.close()
    assert.equal((await one.status()).peer, b.network.peer)
    assert.deepEqual(await one.call({ class: 'Kv', version: 2, method: 'get', args: [] }), ['Kv', 2, 'get'])
  })

  it('injects a whole upgrade with progress, and injecting it again is harmless', async () => {
    const a = await serve()
    const one = await client(a)
    await assert.rejects(one.injectUpgrade(file(0)), { name: 'UnderThreshold' })
    const seen: string[] = []
    assert.equal(await one.injectUpgrade(file(1), (done, of) => seen.push(`${done}/${of}`)), 'version 2 is accepted')
    assert.deepEqual(seen, ['0/6', '1/6', '2/6', '3/6', '4/6', '5/6', '6/6'])
    assert.deepEqual([...a.pieces.keys()].sort(), [0, 1, 2, 3, 4, 5])
    assert.equal(await one.injectUpgrade(file(1)), 'version 2 is accepted')
    assert.equal(await one.injectStatement(new Uint8Array(10)), 'statement of 10 bytes')
  })

  it('an object has the declared methods of its class, with their types, and nothing else', async () => {
    class Kv {
      static methods = { get: 'observer', put: 'mutator' } as const
      readonly context: ObjectContext<typeof Kv>
      constructor(context: ObjectContext<typeof Kv>) {
        this.context = context
      }
      get(key: string): string | null {
        return key
      }
      async put(_key: string, _value: string): Promise<void> {
        await this.context.object<typeof Kv>('Kv').put('a', 'b')
      }
      expire(): void {}
      async stop(): Promise<void> {
        await this.context.self.put('a', 'b')
        // @ts-expect-error not declared
        await this.context.self.expire()
        // @ts-expect-error no such method
        await this.context.self.exprie()
      }
    }
    const one = await client(await serve())
    const kv = one.object<typeof Kv>('Kv', 2)
    const found: string | null = await kv.get('x')
    assert.deepEqual(found, ['Kv', 2, 'get', 'x'])
    assert.equal(await Promise.resolve(kv), kv, 'it can be awaited')
    const { id } = { id: 'again' }
    assert.deepEqual(await one.object<typeof Kv>('Kv', 1, { id }).put('x', 'y'), ['Kv', 1, 'put', 'x', 'y'])
    const unused = () => [
      // @ts-expect-error no such method
      kv.gett('x'),
      // @ts-expect-error not declared
      kv.expire(),
      // @ts-expect-error no method
      kv.context,
      // @ts-expect-error a number
      kv.put('x', 1),
      // @ts-expect-error a key is missing
      kv.get()
    ]
    assert.equal(typeof unused, 'function')
    // A replicated class also inherits the methods that its members call on each other. Clients cannot call those.
    const seats = one.object<typeof Seats>('Seats', 1)
    const booked: Booking = await seats.book('A1', 'ann')
    assert.ok(booked)
    // @ts-expect-error for members
    assert.ok(() => seats.replicaVote())
    assert.deepEqual(await one.object('Kv', 1).anything(1), ['Kv', 1, 'anything', 1])
  })

  it('an upgrade file is given by its path or by its bytes; a damaged one is refused before anything is sent', async () => {
    const a = await serve()
    const one = await client(a)
    const bundle = new Uint8Array(6 * 256 * 1024).map((_, at) => at >> 18)
    const table = pieceTable(bundle)
    a.bundle = table.sha256
    const entry = signEntry(testManifest(trust.fleet, { bundle: table }), FAR, release)
    const path = join(tmpdir(), `client-${process.pid}.upgrade`)
    const whole = async function* () {
      yield bundle
    }
    try {
      await writeUpgradeFile(path, entry, whole(), bundle.length)
      const bytes = await readFile(path)
      for (const file of [path, bytes]) {
        a.pieces.clear()
        assert.equal(await one.injectUpgrade(file), 'version 2 is accepted')
        const received = [...a.pieces].sort(([x], [y]) => x - y).map(([, piece]) => piece)
        assert.deepEqual(Buffer.concat(received), Buffer.from(bundle))
      }
      a.pieces.clear()
      bytes[bytes.length - 5_000]! ^= 1
      await writeFile(path, bytes)
      for (const file of [path, bytes]) await assert.rejects(one.injectUpgrade(file), { name: 'WrongBundle' })
      for (const file of [bytes.subarray(0, 3_000), new Uint8Array()])
        await assert.rejects(one.injectUpgrade(file), { name: 'Malformed', message: /^upgrade file: / })
      await assert.rejects(one.injectUpgrade(`${path}.none`), { name: 'Usage' })
      assert.equal(a.pieces.size, 0)
    } finally {
      await rm(path, { force: true })
    }
  })

  it('retries a request if the peer closes the idle connection at the same moment', async () => {
    const requestMs = 250
    const a = await serve(requestMs)
    const one = await client(a)
    await one.status()
    // Block the event loop, so that the peer's idle timer fires before the peer reads the request and before the client sees
    // the close.
    for (const end = performance.now() + 2 * requestMs; performance.now() < end;);
    assert.equal((await one.status()).peer, a.network.peer)
  })

  it('reports a missing peer, an invalid address and a foreign fleet by their error names', async () => {
    const a = await serve()
    await assert.rejects(createClient({ root: rootBytes, peers: [] }), { name: 'Usage' })
    await assert.rejects(createClient({ root: rootBytes, peers: ['/ip4/127.0.0.1/tcp/1'] }), { name: 'Usage' })
    await assert.rejects(createClient({ root: rootBytes, peers: ['localhost:1'] }), { name: 'Usage' })
    const stranger = await createClient({ root: testFleet(50).rootBytes, peers: a.network.addresses() })
    clients.push(stranger)
    await assert.rejects(stranger.status(), { name: 'WrongFleet' })
    const lost = await client(a)
    await a.network.close()
    await assert.rejects(lost.status(), { name: 'Unreachable' })
    await assertUnavailable(() => lost.call({ class: 'Kv', version: 1, method: 'get', args: [], timeoutMs: 300 }))
  })
})
