/**
 * `scripts/bench recovery [--gb SIZE] [--rounds N]` measures how long a client waits while 1,000 rows return to a large SQLite
 * database (SPEC L57). The baseline is a release of code on the same host.
 */
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { spreadOf } from './calls/alternating.ts'
import { atMost, printed } from './calls/table.ts'
import { Ledger, type Measured, ROWS_PER_GB } from './comparison/ledger.ts'

const LOST_ROWS = 1_000

const { values } = parseArgs({
  options: { gb: { type: 'string', default: '1' }, rounds: { type: 'string', default: '3' } }
})
const rows = Math.ceil(Number(values.gb) * ROWS_PER_GB)
const rounds = Number(values.rounds)
if (!(rows > 2 * LOST_ROWS && rounds > 0)) {
  console.error('usage: scripts/bench recovery [--gb SIZE] [--rounds N]')
  process.exit(2)
}

process.env['UPSTART_SETTLE'] = '100ms'
await using ledger = await Ledger.start(rows)
const measured = { release: [] as Measured[], recovery: [] as Measured[] }
for (let round = 0; round < rounds; round++) {
  measured.release.push(await ledger.measure(() => 'SELECT 1'))
  measured.recovery.push(await ledger.measureRecovery(LOST_ROWS))
  console.error(JSON.stringify({ release: measured.release.at(-1), recovery: measured.recovery.at(-1) }))
}

const ratios = measured.recovery.map((one, round) => one.longestWaitMs / measured.release[round]!.longestWaitMs)
const figures = Object.entries(measured).map(([name, all]) => [
  name,
  ...(['releaseMs', 'longestWaitMs'] as const).map((field) => all.map((one) => one[field].toFixed(0)).join(', '))
])
const row = { what: 'longest wait', baseline: 'a release of code', ...atMost(2, spreadOf(ratios)) }
console.log(`${printed([row], [])}\n\n${aligned([['', 'duration in ms', 'longest wait in ms'], ...figures])}`)
