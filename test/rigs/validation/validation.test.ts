import assert from 'node:assert/strict'
import { REGISTERS } from '../../../src/overlay/protocol/hyperloglog.ts'
import { fetched } from './bundle.ts'
import { fleetError, rmsError } from './counting.ts'
import { exchanged } from './exchange.ts'
import { quantile } from './fleet.ts'
import {
  deviationOf,
  filesOf,
  holds,
  type Law,
  linearCountingError,
  mundingerTime,
  pushRounds,
  type Row,
  serfRounds,
  serfShare,
  sketchError,
  tableOf
} from './law.ts'
import { broadcast, FANOUT, meshOfFour, ofFour } from './push.ts'

describe('validation: theory', () => {
  it('Serf’s formula and its inverse: 99.99 % of 10⁴ after 12.3 rounds of fan-out 3, of 10⁶ after 15.4', () => {
    assert.equal(serfRounds(0.9999, 1e4, 3).toFixed(1), '12.3')
    assert.equal(serfRounds(0.9999, 1e6, 3).toFixed(1), '15.4')
    for (const share of [0.01, 0.5, 0.999])
      assert.ok(Math.abs(serfShare(serfRounds(share, 300, 3), 300, 3) - share) < 1e-9)
  })

  it('bounds of other laws', () => {
    assert.equal(pushRounds(1024).toFixed(2), '16.93')
    // One part to seven peers doubles its holders in each step, one more than three steps would be too late.
    assert.deepEqual(
      [mundingerTime(1, 1), mundingerTime(7, 1), mundingerTime(8, 1), mundingerTime(8, 4)],
      [1, 3, 4, 1.75]
    )
    assert.equal(sketchError(REGISTERS).toFixed(4), '0.0411')
    assert.ok(linearCountingError(100, 640) < sketchError(640))
  })
})

describe('validation: the simulated protocol', function () {
  this.timeout(60_000)
  const PEERS = 200

  it('a broadcast to 200 peers with fan-out 3 follows the formula within the expected deviation @long', () => {
    const { rounds, degree } = broadcast(1, PEERS, meshOfFour, ofFour)
    assert.equal(degree, FANOUT + 1)
    assert.ok(
      rounds.every((one) => Number.isInteger(one)),
      'copies come at whole rounds'
    )
    // No message travels faster than a tree of this fan-out allows.
    assert.deepEqual(
      [rounds.filter((one) => one === 1).length, rounds.filter((one) => one <= 2).length <= 17],
      [4, true]
    )
    const ratio = (share: number) => quantile(rounds, share) / serfRounds(share, PEERS, FANOUT)
    assert.ok(ratio(0.5) >= 1 && ratio(0.5) <= 1.45, String(ratio(0.5)))
    assert.ok(ratio(0.99) >= 0.7 && ratio(0.99) <= 1.3, String(ratio(0.99)))
  })

  it('anti-entropy alone needs several rounds, but fewer than log₂ N + ln N @long', () => {
    const rounds = exchanged(1, PEERS).at(-1)! / 1000
    assert.ok(rounds < pushRounds(PEERS) && rounds > pushRounds(PEERS) / 4, `${rounds} rounds`)
  })

  it('no bundle spreads faster than the Mundinger bound', () => {
    const bound = mundingerTime(50, 8)
    const last = fetched(1, 50, 8).at(-1)!
    assert.ok(last >= bound && last <= 5 * bound, `${last} uploads, ${bound} at least`)
  })

  it("the error of a sketch matches its size, and a fleet's census matches a single sketch of the fleet @long", () => {
    const ratio = rmsError(10_000, 60) / sketchError(REGISTERS)
    assert.ok(ratio > 0.75 && ratio < 1.3, String(ratio))
    const { measured, ideal } = fleetError(1, 60)
    assert.ok(Math.abs(measured - ideal) < 1e-4, `${measured} instead of ${ideal}`)
  })
})

describe('validation: the report', () => {
  const row: Row = { what: 'all', peers: 100, theory: 10, measured: 12, expected: [0, 0.1] }
  const law: Law = {
    ...{ name: 'some', title: 'A law', unit: 'rounds', said: 'Same: <all>.', rows: [row] },
    plot: {
      ...{ name: 'some', title: 'Some', caption: 'Of a law.', x: { label: 'peers' }, y: { label: 'rounds' } },
      lines: [
        {
          name: 'one',
          points: [
            [1, 1],
            [2, 3]
          ]
        }
      ]
    }
  }

  it('a deviation outside the expected range is marked, and a row without an expectation is not', () => {
    assert.ok(Math.abs(deviationOf(row) - 0.2) < 1e-9)
    assert.ok(!holds(row) && holds({ ...row, measured: 10.5 }))
    const { expected: _, ...told } = row
    assert.ok(holds(told))
    assert.match(tableOf([law]), /\| all \| 100 \| 10\.0 \| 12\.0 \| \+20 % \| \+0 % to \+10 %: NOT SO \|/)
  })

  it('the page is self-contained, and each plot is a standalone file', () => {
    const files = filesOf([law], 'scripts/validate')
    assert.deepEqual(Object.keys(files).sort(), ['some.svg', 'validation.html'])
    assert.match(files['validation.html']!, /default-src 'none'/)
    assert.match(files['validation.html']!, /Same: &#60;all&#62;\./)
    assert.doesNotMatch(files['validation.html']!, /<script|src="http/)
  })
})
