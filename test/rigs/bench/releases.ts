/**
 * `scripts/bench releases` deploys many releases of a small program from a service file to one peer, whose clients stay at version
 * 1. It compares the costs after the last release with those of a second fleet that is at its third release.
 */
import { randomBytes } from 'node:crypto'
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { ReleaseFleet } from '../../harness/release-fleet.ts'
import { compare, type Figures, Subject, toRows } from './releases/comparison.ts'

const { values } = parseArgs({
  options: {
    releases: { type: 'string', default: '300' },
    rounds: { type: 'string', default: '9' },
    mb: { type: 'string', default: '3' },
    /** Only this many releases are built and deployed. Copies of a signed entry, which the peer mostly skips, stand in for the others. */
    deployed: { type: 'string', default: 'Infinity' }
  }
})
const FIRST_MEASURED = 3
const last = Number(values.releases)
const copies = Math.max(0, last - Number(values.deployed))
const ASSETS = randomBytes(Number(values.mb) * 1e6)
const ROUNDS = Number(values.rounds)

process.env['UPSTART_SETTLE'] = '10ms'
const early = new Subject(await ReleaseFleet.start())
const late = new Subject(await ReleaseFleet.start())

for (const { fleet } of [early, late]) fleet.app.write({ 'assets.bin': ASSETS })
const interleave = (rounds: number, measure: (subject: Subject) => Promise<Figures>) =>
  compare(early, late, rounds, measure)

try {
  if (copies > 0) {
    await late.deployUpTo(FIRST_MEASURED)
    await late.injectCopies(copies)
  }
  await late.deployUpTo(last - 1)
  await early.deployUpTo(FIRST_MEASURED - 1)
  const deploys = await interleave(1, (one) => one.measureDeploy())
  const starts = await interleave(ROUNDS, (one) => one.measureStart())
  // The first requests run code that has not been optimized yet.
  const requests = (await interleave(2 + ROUNDS, (one) => one.measureRequests())).slice(2)
  const disk = await interleave(1, (one) => one.measureDisk())
  const download = await interleave(1, (one) => one.measureNewHost())
  // A release can be deployed only once, so the next releases stand in for its repetitions.
  deploys.push(...(await interleave(ROUNDS - 1, (one) => one.measureDeploy())))
  const rows = [deploys, disk, starts, requests, download].flatMap(toRows)
  console.log(aligned([['', `release ${FIRST_MEASURED}`, `release ${last}`, 'ratio', 'range of ratios'], ...rows]))
} finally {
  await Promise.all([early.fleet.close(), late.fleet.close()])
}
