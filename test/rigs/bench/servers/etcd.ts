/** Upgrades a new cluster from etcd 3.3 to 3.4 in each round, once by hand and once by peers, while a client is pinned to each member. */
import { setTimeout as delay } from 'node:timers/promises'
import { assertNothingLost, findLeader, untilAnswering, untilWritten } from '../../../examples/servers/operator.ts'
import type { Site } from '../../../examples/servers/site.ts'
import { ETCD } from '../../../examples/servers/systems.ts'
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

interface Times {
  /** The time from the first stop until the last member is ready, in milliseconds. */
  rollOutMs: number
  /** The time from the operator's first command until the last member is ready, in milliseconds. */
  totalMs: number
}

/** The client uses the same timeout as etcdctl. */
const CLIENT = { protocol: 'etcd', intervalMs: 5, timeoutMs: 5000 } as const

async function underLoad(site: Site, upgrade: () => Promise<Times>) {
  await site.writer.call.start({ ...CLIENT, addresses: site.members.map(({ address }) => address) })
  for (const member of site.members) await untilWritten(site, member)
  const from = Date.now()
  await delay(200)
  const times = await upgrade()
  for (const member of site.members) await untilWritten(site, member)
  await assertNothingLost(site)
  await site.writer.call.stop()
  const writes = await site.writer.call.since(from)
  const downtimeMs = median(site.members.map((member) => downtimeOf(writes, member)))
  return { ...times, failed: failedOf(writes), downtimeMs }
}

/** Follows etcd's upgrade guide: stop a member, start the new binary, and wait until it is healthy. The leader is upgraded last. */
async function byHand(site: Site, gb: number) {
  for (const member of site.members) {
    addBallast(site, member.home, gb)
    startInLoop(site, member, ETCD.byHand(site))
  }
  await untilAnswering(site)
  const leader = await findLeader(site)
  return await underLoad(site, async () => {
    const began = Date.now()
    for (const member of [...site.members.filter((one) => one !== leader), leader]) {
      const restarted = restartInLoop(site, member, `${site.programs['etcd-3.4']}/usr/bin/etcd --data-dir data`)
      const isHealthy = `[ ! -e ${member.home}/next ] && curl -s http://${member.address}:2379/health | grep -q true`
      await Promise.all([
        restarted,
        site.run(member.host.inside, 'sh', '-c', `until ${isHealthy}; do sleep 0.02; done`)
      ])
    }
    return { rollOutMs: Date.now() - began, totalMs: Date.now() - began }
  })
}

async function byPeers(site: Site, gb: number) {
  await site.startPeers([])
  await site.upstart(['inject', await site.pack('v1', 1)])
  const file = await site.pack('v2', 2)
  await site.allRun(1)
  for (const member of site.members) addBallast(site, directoryOf(site, member), gb)
  return await underLoad(site, async () => {
    const began = Date.now()
    await site.upstart(['inject', file])
    await site.allRun(2)
    const { stoppedAt, readyAt } = rollOutTimes(site, began)
    return { rollOutMs: readyAt - stoppedAt, totalMs: readyAt - began }
  })
}

export async function measureEtcd({ rounds, gb }: Size): Promise<Row[]> {
  type Measured = Awaited<ReturnType<typeof underLoad>>
  const pairs: [peers: Measured, hand: Measured][] = []
  for (let round = 0; round < rounds; round++) {
    const hand = await withSite(ETCD, (site) => byHand(site, gb))
    const peers = await withSite(ETCD, (site) => byPeers(site, gb))
    console.log(`etcd by hand: ${JSON.stringify(hand)}; by peers: ${JSON.stringify(peers)}`)
    pairs.push([peers, hand])
  }
  const ratio = (key: keyof Measured) => spreadOf(pairs.map(([peers, hand]) => peers[key] / hand[key]))
  const baseline = 'rolling restart by hand'
  return [
    { what: 'etcd: failed requests of pinned clients', baseline, ...atMost(0.2, ratio('failed')) },
    { what: 'etcd: from the first stop until all are ready', baseline, ...atMost(1.5, ratio('rollOutMs')) },
    { what: 'etcd: the same from "upstart inject"', baseline, target: '', unit: '×', found: ratio('totalMs') },
    { what: `etcd: downtime of a member with ${gb} GB`, baseline, ...atMost(1.2, ratio('downtimeMs')) }
  ]
}
