import assert from 'node:assert/strict'
import type { Simulator } from '../../sim/fleet/simulator.ts'
import type { Message } from '../../src/overlay/protocol/messages.ts'
import { fleetOf, INJECTED_MS, quantile, timesUntilAll } from '../rigs/validation/fleet.ts'
import { mundingerTime } from '../rigs/validation/law.ts'

const PEERS = 8
const PIECES = 64
const PIECE_BYTES = 262_144
const HOUR_MS = 3_600_000

function fleetAt(bytesPerMs: number): Simulator {
  const bandwidth = [{ where: {}, upBytesPerMs: bytesPerMs, downBytesPerMs: Number.POSITIVE_INFINITY }]
  const bundle = { pieces: PIECES, pieceBytes: PIECE_BYTES }
  return fleetOf({ seed: 1, peers: PEERS + 1, bandwidth, ...bundle, network: { delayMs: 1 } })
}

/** Passes each message to a callback once the bundle is spreading. The message is lost if the callback returns false. */
function watch({ network, kernel }: Simulator, onMessage: (from: number, message: Message) => boolean): void {
  const { send } = network
  network.send = (from, to, message, ...others) =>
    kernel.now <= INJECTED_MS || onMessage(from, message) ? send.call(network, from, to, message, ...others) : 0
}

describe('how a bundle spreads (SPEC O7)', () => {
  for (const [line, bytesPerMs] of [
    ['256 kbit/s', 32],
    ['100 Mbit/s', 12_500]
  ] as const)
    it(`${line}: the source sends little more than one copy, each piece is sent once, and uplinks are rarely idle`, () => {
      const simulator = fleetAt(bytesPerMs)
      const sent = new Map<number, number>()
      watch(simulator, (from, { kind }) => {
        if (kind === 'piece') sent.set(from, (sent.get(from) ?? 0) + 1)
        return true
      })
      const times = timesUntilAll(simulator, 'fetched', HOUR_MS)
      const counts = [...sent.values()]
      assert.ok(Math.max(...counts) <= 1.25 * PIECES, `somebody sent ${Math.max(...counts)} pieces of ${PIECES}`)
      assert.equal(
        counts.reduce((sum, one) => sum + one, 0),
        PEERS * PIECES
      )
      const least = (mundingerTime(PEERS, PIECES) * PIECES * PIECE_BYTES) / bytesPerMs
      assert.ok(quantile(times, 1) <= 1.15 * least, `${quantile(times, 1) / least} of the least time`)
    })

  it('peers that offer pieces but never send them cause little delay', () => {
    const honest = quantile(timesUntilAll(fleetAt(1250), 'fetched', HOUR_MS), 1)
    const simulator = fleetAt(1250)
    const { machines } = simulator
    const liars = [3, 6]
    watch(simulator, (from, message) => !liars.includes(from) || message.kind !== 'piece')
    for (const liar of liars) {
      const { step } = machines[liar]!
      // This peer claims to have all pieces from the start.
      machines[liar]!.step = function (event) {
        if (event.type === 'message' && event.message.kind === 'want') {
          const { bundle, index } = event.message
          const to = simulator.indexOf(event.from)!
          simulator.network.send(liar, to, { kind: 'queued', bundle, index, waitMs: 3000 })
        } else step.call(this, event)
      }
    }
    const times = timesUntilAll(simulator, 'fetched', HOUR_MS)
    assert.ok(quantile(times, 1) <= 3 * honest, `${quantile(times, 1) / honest} times as long`)
  })
})
