/**
 * Restarts PostgreSQL 15 by hand, upgrades it without a migration, and then upgrades it to 18. Meanwhile a client opens a new
 * connection for each request.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { adopt, assertNothingLost, untilAnswering, untilWritten } from '../../../examples/servers/operator.ts'
import type { Site } from '../../../examples/servers/site.ts'
import { POSTGRES } from '../../../examples/servers/systems.ts'
import type { Write } from '../../../examples/servers/writer.ts'
import { median } from '../../demo/report.ts'
import { spreadOf } from '../calls/alternating.ts'
import { atMost, type Row } from '../calls/table.ts'
import {
  addBallast,
  directoryOf,
  downtimeOf,
  failedOf,
  restartInLoop,
  rollOutTimes,
  type Size,
  startInLoop,
  withSite
} from './restarts.ts'

const CLIENT = { protocol: 'postgres', intervalMs: 20, timeoutMs: 60_000 } as const
/** A restart is short and its duration varies, so each round has several restarts. */
const RESTARTS = 2

async function underLoad(site: Site, restart: () => Promise<void>): Promise<Write[]> {
  const from = Date.now()
  await site.writer.call.start({ ...CLIENT, addresses: [site.members[0]!.address] })
  await delay(1000)
  await restart()
  await untilWritten(site)
  await assertNothingLost(site)
  await site.writer.call.stop()
  return await site.writer.call.since(from)
}

async function upgrade(site: Site, part: 'v1' | 'v2', version: number): Promise<Write[]> {
  // An unchanged recipe would not restart the server.
  const changed = `{ server: { ...server, variables: { ROUND: '${version}' } } }`
  const file = await site.pack(part, version, (text) => text.replace('{ server }', changed))
  const began = Date.now()
  return await underLoad(site, async () => {
    await site.upstart(['inject', file])
    await site.allRun(version)
    if (!Number.isFinite(rollOutTimes(site, began).stoppedAt)) throw new Error(`version ${version} stopped no server`)
  })
}

async function measure(site: Site, { rounds, gb }: Size): Promise<Row[]> {
  const member = site.members[0]!
  const line = POSTGRES.byHand(site)
  await POSTGRES.prepare!(member, site)
  addBallast(site, member.home, gb)
  startInLoop(site, member, line)
  await untilAnswering(site)
  const plain = [] as number[]
  const inPlace = [] as number[]
  while (plain.length < RESTARTS * rounds)
    plain.push(downtimeOf(await underLoad(site, () => restartInLoop(site, member, line)), member))
  await adopt(site)
  addBallast(site, directoryOf(site, member), gb)
  while (inPlace.length < plain.length) inPlace.push(downtimeOf(await upgrade(site, 'v1', inPlace.length + 2), member))
  rmSync(join(directoryOf(site, member), 'ballast'), { recursive: true })

  const began = Date.now()
  const writes = await upgrade(site, 'v2', inPlace.length + 2)
  const { stoppedAt, readyAt } = rollOutTimes(site, began)
  const during = writes.filter(({ at, overAt }) => overAt >= stoppedAt && at <= readyAt)
  console.log(`PostgreSQL, downtime in ms by hand: ${plain.join(' ')}; by its peer: ${inPlace.join(' ')}`)
  console.log(
    `PostgreSQL 15 to 18: ${failedOf(during)} of ${during.length} requests failed in ${readyAt - stoppedAt} ms`
  )
  const failed = [failedOf(during) / during.length]
  const longer = inPlace.map((ms) => ms / median(plain))
  return [
    {
      what: 'PostgreSQL 15 to 18: failed requests',
      baseline: 'all from the stop until ready',
      ...atMost(0.02, spreadOf(failed))
    },
    {
      what: `PostgreSQL: downtime with ${gb} GB, no migration`,
      baseline: 'plain restart',
      ...atMost(1.2, spreadOf(longer))
    }
  ]
}

export const measurePostgres = (size: Size): Promise<Row[]> => withSite(POSTGRES, (site) => measure(site, size))
