/** Pieces on simulated links. All times are virtual. */
import assert from 'node:assert/strict'
import { calmNetwork } from '../../../sim/environment.ts'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { EventKind, Kernel } from '../../../sim/kernel/event-queue.ts'
import { Links } from '../../../sim/network/message-delay.ts'
import { Network } from '../../../sim/network/network.ts'
import { scenario } from '../../../sim/scenario.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { documentSchema } from '../../../sim/scenario-file/schema.ts'
import type { Message, MessageOf } from '../../../src/overlay/protocol/messages.ts'
import { Generator } from '../../../src/prng.ts'

const PIECE_BYTES = 256 * 1024
const BUNDLE = '0'.repeat(64)
const HOUR_MS = 3_600_000

/** Node 0 sends to the nodes 1 and 2. All links have the same bandwidth. */
class Sender {
  readonly kernel = new Kernel()
  readonly network: Network
  readonly roundTripMs: number
  readonly sentAt: number[] = []
  readonly arrivals: { node: number; index: number; at: number }[] = []

  constructor(delayMs: number, bytesPerMs = Number.POSITIVE_INFINITY, packetLoss = 0) {
    this.roundTripMs = 2 * delayMs
    const network = { ...calmNetwork, delayMs, jitterMs: 0, packetLoss }
    const bandwidth = [{ where: {}, upBytesPerMs: bytesPerMs, downBytesPerMs: bytesPerMs }]
    const links = new Links(this.kernel, scenario({ seed: 1, peers: 3, network, bandwidth }), {
      pieceBytes: () => PIECE_BYTES
    })
    this.network = new Network(this.kernel, links, network, new Generator(1), { processOf: () => 1, isUp: () => true })
    for (const node of [1, 2]) this.network.join(0, node)
  }

  send(to: number, pieces: number): this {
    for (let index = 0; index < pieces; index++) {
      const piece: Message = { kind: 'piece', bundle: BUNDLE, index, bytes: new Uint8Array(1) }
      this.network.send(0, to, piece, 0, () => this.sentAt.push(this.kernel.now))
    }
    return this
  }

  /** Returns the time until the last arrival. */
  run(isDone: () => boolean = () => false): number {
    const { kernel } = this
    const begun = kernel.now
    while (!isDone() && kernel.next(begun + HOUR_MS)) {
      const { kind, node, about, payload } = kernel
      const message = payload as MessageOf<'piece'>
      if (kind === EventKind.flow) (payload as () => void)()
      if (kind === EventKind.pieceLeft) this.network.onPieceLeft(node, about, message)
      if (kind === EventKind.arrive) this.arrivals.push({ node, index: message.index, at: kernel.now })
    }
    return (this.arrivals.at(-1)?.at ?? begun) - begun
  }
}

function assertNear(found: number, expected: number, tolerance: number): void {
  assert.ok(Math.abs(found / expected - 1) <= tolerance, `${found} is not near ${expected}`)
}

describe('sim/network/flow', () => {
  it('M5: slow start sends a piece in five bursts, and begins again after a pause', () => {
    const sender = new Sender(100)
    const sendOne = (): number => {
      const { length } = sender.arrivals
      const tookMs = sender.send(1, 1).run(() => sender.arrivals.length > length)
      return (tookMs - sender.network.latencyMs(0, 1)) / sender.roundTripMs
    }
    assertNear(sendOne(), 4, 0.01)
    assert.ok(sendOne() < 2)
    sender.kernel.after(10_000, EventKind.check, 0)
    sender.run(() => sender.kernel.kind === EventKind.check)
    assertNear(sendOne(), 4, 0.01)
  })

  it('M5: a tiny packet loss is as good as none', () => {
    assertNear(new Sender(100, 12_500, 1e-6).send(1, 48).run(), new Sender(100, 12_500).send(1, 48).run(), 0.01)
  })

  it('M5: a piece crosses the uplink and the downlink at the same time', () => {
    assertNear(new Sender(1, 100).send(1, 1).run(), PIECE_BYTES / 100, 0.01)
  })

  it('M5: a long download fills a distant link', () => {
    assertNear(new Sender(100, 5000).send(1, 1000).run(), (1000 * PIECE_BYTES) / 5000, 0.05)
  })

  it('M5: packet loss limits the rate as the square-root law of TCP predicts', () => {
    for (const loss of [0.002, 0.02]) {
      const sender = new Sender(20, Number.POSITIVE_INFINITY, loss)
      const bytesPerMs = (400 * PIECE_BYTES) / sender.send(1, 400).run()
      assertNear(bytesPerMs, (1448 / sender.roundTripMs) * Math.sqrt(1.5 / loss), 0.2)
    }
  })

  it('a run waits for a download that takes hours because of packet loss @long', () => {
    const idle = { peers: 2, groups: { size: 0 }, calls: { perSecond: 0 }, writes: 0, strict: false }
    const network = { delay: '1s', packetLoss: '10%' }
    const document = documentSchema.parse({ ...idle, network, upgrades: [{ bundle: '60MB', schedule: 'immediately' }] })
    const simulator = new Simulator(compile(document, { upgrades: {}, rehearsals: {} }, 1), {})
    assert.deepEqual(simulator.run().stuck, [])
    assert.ok(simulator.kernel.now > 2 * HOUR_MS)
  })

  it("on limited links, the pieces of a scenario's bundle differ in length, and add up to its size", () => {
    const document = documentSchema.parse({
      peers: 3,
      bandwidth: { up: '1Gbit/s' },
      upgrades: [{ at: '5s', bundle: '8MiB' }]
    })
    const simulator = new Simulator(compile(document, { upgrades: {}, rehearsals: {} }, 1), {})
    simulator.advance(6_000)
    const { sha256, pieces } = [...simulator.world.bundles.values()].at(-1)!
    const lengths = pieces.map((_, index) => simulator.world.pieceBytes(sha256, index))
    assert.equal(
      lengths.reduce((sum, length) => sum + length),
      8 * 2 ** 20
    )
    assert.ok(Math.max(...lengths) > 2 * Math.min(...lengths))
  })

  it('M5: two receivers share an uplink instead of taking turns', () => {
    const sender = new Sender(1, 100).send(1, 1).send(2, 1)
    sender.run()
    assert.equal(sender.arrivals.length, 2)
    for (const { at } of sender.arrivals) assertNear(at, (2 * PIECE_BYTES) / 100, 0.1)
  })

  it('M5: a message overtakes queued pieces, but not a piece that counts as sent', () => {
    const sender = new Sender(100, 200, 0.02).send(1, 3)
    sender.run(() => sender.sentAt.length === 1)
    assert.equal(sender.arrivals.length, 0)
    sender.network.send(0, 1, { kind: 'lack', bundle: BUNDLE, index: 9 })
    sender.run()
    assert.deepEqual(
      sender.arrivals.map(({ index }) => index),
      [0, 9, 1, 2]
    )
  })

  it('M5: a broken connection gives up its pieces, and reports each of them once', () => {
    const sender = new Sender(10, 100).send(1, 4)
    sender.run(() => sender.arrivals.length === 1)
    sender.network.crash(1)
    sender.run()
    assert.equal(sender.sentAt.length, 4)
    assert.equal(sender.arrivals.length, 1)
  })
})
