/**
 * `scripts/bench sqlite [--gb SIZE] [--rounds N] [--writes N] [--within DIRECTORY]` measures the longest wait of a client that
 * writes to a program with a SQLite database in WAL mode, during an upgrade without a migration and during a backup. The
 * baseline is an upgrade of the same program with an empty database. The benchmark fails if a write is lost.
 *
 * The longest wait may be caused by the disk at any time, so the wait at the switch to the new version is shown separately.
 */
import { execFileSync } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { LiveFleet } from '../../harness/fleet.ts'
import { SqlitePeer, type Waits } from '../../node/base/sqlite/sqlite-peer.ts'
import { spreadOf } from './calls/alternating.ts'
import { atMost, printed, type Row } from './calls/table.ts'

const { values } = parseArgs({
  options: {
    gb: { type: 'string', default: '10' },
    rounds: { type: 'string', default: '3' },
    /** The number of writes per second. */
    writes: { type: 'string', default: '20' },
    /** The directory for the peer's data, which needs three times the size of the database. */
    within: { type: 'string', default: '/var/tmp' }
  }
})
const [gb, rounds, writes] = [values.gb, values.rounds, values.writes].map(Number) as [number, number, number]
if (![gb, rounds, writes].every((one) => one > 0)) {
  console.error('usage: scripts/bench sqlite [--gb SIZE] [--rounds N] [--writes N] [--within DIRECTORY]')
  process.exit(2)
}

const BASELINE = 'upgrade, empty database'
const UPGRADE = `upgrade, ${gb} GB`
const BACKUP = `backup, ${gb} GB`
const waits = new Map<string, Waits[]>()

async function measure(peer: SqlitePeer, name: string, step: () => Promise<unknown>): Promise<void> {
  // Flush pending writes, so that the disk is idle when the step begins.
  execFileSync('sync', ['-f', peer.data])
  const begun = performance.now()
  const found = await peer.writeDuring(writes, step)
  waits.set(name, [...(waits.get(name) ?? []), found])
  console.error(
    `${name}: longest wait ${found.longestMs.toFixed(0)} ms in ${((performance.now() - begun) / 1000).toFixed(1)} s`
  )
}

async function measureUpgrade(peer: SqlitePeer, name: string): Promise<void> {
  const file = await peer.packNext()
  await measure(peer, name, () => peer.upgrade(file))
}

const fleet = await LiveFleet.create(0, false, values.within)
try {
  const peer = await SqlitePeer.start(fleet)
  for (let round = 0; round < rounds; round++) await measureUpgrade(peer, BASELINE)
  await peer.fill(Math.ceil((gb * 1e9) / 2 ** 20))
  const backup = join(fleet.directory, 'backup')
  for (let round = 0; round < rounds; round++) {
    await measureUpgrade(peer, UPGRADE)
    await measure(peer, BACKUP, () => peer.backUp(backup))
    await rm(backup, { recursive: true })
  }
} finally {
  await fleet.close()
}

const baselineMs = (field: keyof Waits): number => spreadOf(waits.get(BASELINE)!.map((one) => one[field])).median
const rowOf = (what: string, name: string, field: keyof Waits): Row => ({
  what: `${what}: ${name}`,
  baseline: BASELINE,
  ...atMost(1.5, spreadOf(waits.get(name)!.map((one) => one[field] / baselineMs(field))))
})
const rows = [
  rowOf('longest wait', UPGRADE, 'longestMs'),
  rowOf('wait at the switch', UPGRADE, 'switchMs'),
  rowOf('longest wait', BACKUP, 'longestMs')
]
const figures = [...waits].map(([name, all]) => [name, all.map(({ longestMs }) => longestMs.toFixed(0)).join(', ')])
console.log(`${printed(rows, [])}\n\n${aligned([['case', 'longest wait in each round, ms'], ...figures])}`)
