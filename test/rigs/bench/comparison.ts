/**
 * `scripts/bench comparison [--gb SIZE] [--rounds N] [--only CASE,…] [--against COMMIT]` measures what it costs that a host compares
 * its own data (SPEC L55). The baseline is upstart-peer 0.12.0.
 */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { removeDirectory } from '../../harness/removal.ts'
import { spreadOf } from './calls/alternating.ts'
import { atMost, printed, type Row } from './calls/table.ts'
import { checkOut } from './checkout.ts'
import { ENTRIES, Ledger, type Measured, ROWS_PER_GB } from './comparison/ledger.ts'

const CASES = {
  small: {
    migration: (release: number): string => `ALTER TABLE drafts ADD field${release}`,
    targets: { releaseMs: 1.2, longestWaitMs: 1.5 }
  },
  rewritten: {
    migration: (): string =>
      `CREATE TABLE fresh ${ENTRIES}; INSERT INTO fresh SELECT * FROM entries; DROP TABLE entries; ALTER TABLE fresh RENAME TO entries`,
    targets: { releaseMs: 2, longestWaitMs: 2 }
  }
}
const NAMES = { releaseMs: 'duration of the release', longestWaitMs: 'longest wait' } as const

const { values } = parseArgs({
  options: {
    gb: { type: 'string', default: '1' },
    rounds: { type: 'string', default: '5' },
    only: { type: 'string', default: Object.keys(CASES).join() },
    against: { type: 'string', default: 'a3e1ee82' }
  }
})
const rows = Math.ceil(Number(values.gb) * ROWS_PER_GB)
const rounds = Number(values.rounds)
const chosen = values.only.split(',') as (keyof typeof CASES)[]
if (!(rows > 0 && rounds > 0 && chosen.every((name) => name in CASES))) {
  console.error('usage: scripts/bench comparison [--gb SIZE] [--rounds N] [--only small,rewritten] [--against COMMIT]')
  process.exit(2)
}

process.env['UPSTART_SETTLE'] = '100ms'
await using stack = new AsyncDisposableStack()
const checkout = stack.adopt(mkdtempSync(join(tmpdir(), 'upstart-bench-')), removeDirectory)
const fleets = {
  ours: stack.use(await Ledger.start(rows)),
  baseline: stack.use(await Ledger.start(rows, join(checkOut(values.against, checkout), 'node/bin/upstart-peer.js')))
}

const ratios: Row[] = []
const figures = [['', 'ms in each round', `the same with ${values.against}`]]
for (const name of chosen) {
  const { migration, targets } = CASES[name]
  const measured = { ours: [] as Measured[], baseline: [] as Measured[] }
  for (let round = 0; round < rounds; round++) {
    // The order alternates, so that a drift in the machine's speed favours neither commit.
    for (const side of round % 2 === 0 ? (['ours', 'baseline'] as const) : (['baseline', 'ours'] as const)) {
      measured[side].push(await fleets[side].measure(migration))
      console.error(`${name}, ${side}: ${JSON.stringify(measured[side].at(-1))}`)
    }
  }
  for (const field of ['releaseMs', 'longestWaitMs'] as const) {
    const what = `${name}: ${NAMES[field]}`
    const found = spreadOf(measured.ours.map((one, round) => one[field] / measured.baseline[round]![field]))
    ratios.push({ what, baseline: values.against, ...atMost(targets[field], found) })
    figures.push([what, ...Object.values(measured).map((all) => all.map((one) => one[field].toFixed(0)).join(', '))])
  }
}
console.log(`${printed(ratios, [])}\n\n${aligned(figures)}`)
