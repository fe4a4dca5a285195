/**
 * `scripts/bench waiters [--clients N] [--rounds N]` compares the pause of an upgrade while clients wait for news with the pause
 * without them. One peer alternates between the two kinds of upgrade, while another client writes. The benchmark fails if a
 * call fails or a waiting client misses its news.
 */
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Worker } from 'node:worker_threads'
import { packWithRollback } from '../../../node/authoring/pack/rollback/pack-rollback.ts'
import { openUpgradeFile, type UpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import { aligned } from '../../../sim/runs/statistics.ts'
import type { Value } from '../../../src/index.ts'
import { allAt, LiveFleet, until } from '../../harness/fleet.ts'
import { freePort } from '../../harness/free-port.ts'
import { FAR } from '../../src/upgrade/fleet.ts'
import { median } from '../demo/report.ts'
import { spreadOf } from './calls/alternating.ts'
import { atMost, printed, type Row } from './calls/table.ts'
import { Clients } from './pause/clients.ts'

const { values } = parseArgs({
  options: { clients: { type: 'string', default: '1000' }, rounds: { type: 'string', default: '7' } }
})
const clients = Number(values.clients)
const rounds = Number(values.rounds)
if (![clients, rounds].every((one) => Number.isInteger(one) && one > 0)) {
  console.error('usage: scripts/bench waiters [--clients N] [--rounds N]')
  process.exit(2)
}

const WRITES_PER_SECOND = 100
const LONGEST_MS = 120_000
/** The time for which the peer is left alone before an upgrade, so that it has finished the work of the previous step. */
const SETTLE_MS = 1_000

interface Measured {
  /** The downtime that the peer reports. */
  pauseMs: number
  /** The longest call of the writing client, from the release until all waiting clients are back. */
  longestMs: number
}

const fleet = await LiveFleet.create(0, false, '/var/tmp')
const files: UpgradeFile[] = []
const pathOf = (version: number): string => join(fleet.directory, `v${version}.upgrade`)

/** Each version has code of its own, because an object keeps its process for a version with the same code. */
async function packNext(): Promise<void> {
  const version = files.length + 1
  const source = join(fleet.directory, `v${version}`)
  const past = version === 1 ? '' : "past: 'subtype',"
  mkdirSync(source)
  writeFileSync(
    join(source, 'box.ts'),
    `import Base from ${JSON.stringify(join(import.meta.dirname, 'waiters/box.ts'))}
    export default class Box extends Base { release = ${version} }`
  )
  writeFileSync(
    join(source, 'upgrade.ts'),
    `import { defineUpgrade, immediately } from 'upstart-peer'
    const Box = { object: './box.ts', ${past} schedule: { when: immediately(), constraints: [] } }
    export default defineUpgrade({ version: ${version}, description: 'a box', classes: { Box } })`
  )
  await packWithRollback({
    source,
    fleet: fleet.keys.trust.fleet,
    expiresMs: FAR,
    out: pathOf(version),
    parents: files.map(({ envelope }) => envelope),
    files: files.map((_, at) => pathOf(at + 1)),
    signers: fleet.keys.release.slice(0, 2)
  })
  files.push(await openUpgradeFile(pathOf(version)))
}

async function measureAll(): Promise<{ without: Measured[]; waiting: Measured[] }> {
  while (files.length <= 2 * rounds) await packNext()
  const port = await freePort()
  const daemon = await fleet.spawn('p0', 'g0', [], { flags: ['--gateway', `Box@1=127.0.0.1:${port}`] })
  const client = await fleet.client(daemon.addresses)
  const call = (method: string, ...args: Value[]) =>
    client.call({ class: 'Box', version: 1, method, args, timeoutMs: LONGEST_MS })
  const awaitWaiters = (count: number) =>
    until(`${count} clients wait`, async () => (await call('waiting')) === count, LONGEST_MS)
  const release = async (version: number): Promise<void> => {
    await client.injectUpgrade(files[version - 1]!)
    await until(`version ${version} serves`, async () => allAt(await client.status(), 'Box', version, 1), LONGEST_MS)
  }
  const measure = async (version: number, count: number): Promise<Measured> => {
    const prefixes = Array.from({ length: count }, (_, at) => `mail/${version}/${at}/`)
    const worker = new Worker(join(import.meta.dirname, 'waiters/waiting-clients.ts'), {
      workerData: { port, prefixes }
    })
    const writer = new Clients(() => call('put', 'other'), 1)
    const run = async (): Promise<void> => {
      await awaitWaiters(count)
      await delay(SETTLE_MS)
      await writer.during(WRITES_PER_SECOND, () => release(version).then(() => awaitWaiters(count)))
      await Promise.all(prefixes.map((prefix) => call('put', `${prefix}1`)))
    }
    await Promise.all([once(worker, 'exit'), run()]).finally(() => worker.terminate())
    const pauseMs = (await client.status()).objects['Box']!.unavailableMs.at(-1)!
    return { pauseMs, longestMs: Math.max(...writer.calls.map(({ tookMs }) => tookMs)) }
  }
  await release(1)
  const without: Measured[] = []
  const waiting: Measured[] = []
  for (let round = 1; round <= rounds; round++) {
    without.push(await measure(2 * round, 0))
    waiting.push(await measure(2 * round + 1, clients))
  }
  return { without, waiting }
}

const { without, waiting } = await measureAll().finally(async () => {
  for (const file of files) await file.close()
  await fleet.close()
})

function compare(what: string, figure: keyof Measured): Row {
  const baseline = median(without.map((one) => one[figure]))
  const ratio = spreadOf(waiting.map((one) => one[figure] / baseline))
  return { what: `${what}: ${clients} waiting clients`, baseline: 'none waiting', ...atMost(2, ratio) }
}

const listFigures = (runs: Measured[]): string[] =>
  (['pauseMs', 'longestMs'] as const).map((figure) => runs.map((one) => one[figure].toFixed(0)).join(' '))

const figures = [
  ['waiting clients', 'pause, ms', 'longest call, ms'],
  ['0', ...listFigures(without)],
  [`${clients}`, ...listFigures(waiting)]
]
console.log(
  `${printed([compare('pause', 'pauseMs'), compare('longest call', 'longestMs')], [])}\n\n${aligned(figures)}`
)
