/**
 * `scripts/bench years` compares a fleet that has the history of two years with a fleet that has three releases. Each has one peer,
 * which runs an application with `migrateOnce`.
 */

import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { appendHistory, injectOrders } from '../../harness/long-history.ts'
import { ReleaseFleet } from '../../harness/release-fleet.ts'
import { compare, type Figures, Subject, toRows } from './releases/comparison.ts'

const { values } = parseArgs({
  options: {
    releases: { type: 'string', default: '3000' },
    aborts: { type: 'string', default: '100' },
    orders: { type: 'string', default: '200' },
    rounds: { type: 'string', default: '5' }
  }
})
const FEW = 3
const RELEASES = Number(values.releases)
const ROUNDS = Number(values.rounds)
const SETTINGS = `name: Shop
command: node server.cjs
hosts: each
migrateOnce: 'true'
database: none
schedule: immediately
`

process.env['UPSTART_SETTLE'] = '10ms'
const early = new Subject(await ReleaseFleet.start())
const late = new Subject(await ReleaseFleet.start())
for (const { fleet } of [early, late]) fleet.settings = SETTINGS
const interleave = (rounds: number, measure: (subject: Subject) => Promise<Figures>) =>
  compare(early, late, rounds, measure)

try {
  await late.deployUpTo(FEW - 1)
  const entries = await appendHistory(late.fleet, { releases: RELEASES - FEW, aborts: Number(values.aborts) })
  await injectOrders(late.fleet, entries, Number(values.orders))
  late.release += entries.length
  await late.deployUpTo(RELEASES)
  await early.deployUpTo(FEW)
  const starts = await interleave(ROUNDS, (one) => one.measureStart())
  // The first requests and the first statuses run code that has not been optimized yet.
  await interleave(1, (one) => one.measureRequests())
  await interleave(1, (one) => one.measureStatusWork(true))
  const rows = [
    starts,
    await interleave(ROUNDS, (one) => one.measureStatus()),
    await interleave(ROUNDS, (one) => one.measureWait()),
    await interleave(ROUNDS, (one) => one.measureStatusWork(true)),
    await interleave(ROUNDS, (one) => one.measureWait('--json')),
    await interleave(1, (one) => one.measureStatusWork(false)),
    await interleave(ROUNDS, (one) => one.measureDeploy()),
    await interleave(ROUNDS, (one) => one.measureJoin())
  ].flatMap(toRows)
  console.log(aligned([['', `${FEW} releases`, `${RELEASES} releases`, 'ratio', 'range of ratios'], ...rows]))
} finally {
  await Promise.all([early.fleet.close(), late.fleet.close()])
}
