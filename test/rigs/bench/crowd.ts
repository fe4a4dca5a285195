/**
 * `scripts/bench crowd` runs a hundred real peers on one host. The peers discover each other, install an upgrade that is
 * injected at one peer, install a second upgrade of 1 MiB while a client calls them, and then stay idle. The benchmark fails if
 * a call fails or if the peers do not form a single overlay.
 */
import { randomBytes } from 'node:crypto'
import { appendFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { type Crowd, partsOf } from '../../harness/crowd.ts'
import type { Look } from '../../harness/embedded-peers.ts'
import { FIXTURES, LiveFleet } from '../../harness/fleet.ts'
import { callSteadily } from '../../harness/load.ts'

const MINUTE_MS = 60_000
const LOOK_MS = 500
const { values } = parseArgs({
  options: {
    peers: { type: 'string', default: '100' },
    processes: { type: 'string', default: '4' },
    // The seconds to wait for gossip rounds and shuffles to back off, and the seconds for which idle peers are measured.
    settle: { type: 'string', default: '300' },
    idle: { type: 'string', default: '120' },
    json: { type: 'boolean', default: false }
  }
})
const peers = Number(values.peers)
const processes = Number(values.processes)

/** Creates a version 2 that contains 1 MiB of incompressible data. */
async function heavy(fleet: LiveFleet): Promise<string> {
  const source = await fleet.variant('heavy', 'trivial', [])
  const ballast = randomBytes(2 ** 20).toString('base64')
  await appendFile(join(source, 'object.ts'), `\nObject.assign(globalThis, { ballast: '${ballast}' })\n`)
  return source
}

/** Waits until a condition holds on all peers. It polls rarely, because one poll costs a peer as much as many messages. */
async function all(crowd: Crowd, what: string, holds: (look: Look) => boolean): Promise<void> {
  for (const end = performance.now() + 5 * MINUTE_MS; ; await delay(LOOK_MS)) {
    const looks = await crowd.look()
    if (looks.length === peers && looks.every(holds)) return
    if (performance.now() > end) throw new Error(`${what}: not within five minutes`)
  }
}

/** Measures the memory, messages and CPU time of idle peers. */
async function idle(crowd: Crowd) {
  const measure = async () => {
    const sent = (await crowd.look()).flatMap((look) => Object.values(look.sent)).reduce((sum, one) => sum + one, 0)
    return { sent, atMs: performance.now(), ...(await crowd.usage()) }
  }
  await delay(Number(values.settle) * 1000)
  const before = await measure()
  await delay(Number(values.idle) * 1000)
  const after = await measure()
  const minutes = (after.atMs - before.atMs) / MINUTE_MS
  return {
    residentMibPerPeer: Math.round(after.residentBytes / 2 ** 20 / peers),
    idleMessagesPerPeerMinute: Number(((after.sent - before.sent) / peers / minutes).toFixed(2)),
    idleCpuMsPerPeerSecond: Number(((after.cpuMs - before.cpuMs) / peers / (minutes * 60)).toFixed(2))
  }
}

async function measure(fleet: LiveFleet) {
  const crowd = fleet.crowd(processes)
  let begunMs = performance.now()
  const took = () => Math.round(performance.now() - begunMs)
  const addresses = await crowd.start(peers)
  const startedMs = took()
  await all(crowd, 'all know all', ({ known, neighbours }) => known === peers && neighbours.length > 0)
  const metMs = took()
  const client = await fleet.client(addresses)
  const file = await fleet.pack('', join(FIXTURES, 'v1'))
  begunMs = performance.now()
  await client.injectUpgrade(file)
  await all(crowd, 'all have the entry', ({ head }) => head === 1)
  const informedMs = took()
  await all(crowd, 'all serve version 1', ({ serving }) => serving === 1)
  const servingMs = took()
  const caller = await fleet.client(addresses)
  const next = await fleet.pack('', await heavy(fleet))
  const request = { class: 'IntSet', version: 1, method: 'contains', args: [1] }
  const endCalls = callSteadily(() => caller.call(request), 20)
  begunMs = performance.now()
  await client.injectUpgrade(next)
  await all(crowd, 'all serve version 2', ({ serving }) => serving === 2)
  const upgradedMs = took()
  const calls = await endCalls()
  const failed = calls.filter(({ error }) => error !== null)
  const rest = await idle(crowd)
  const looks = await crowd.look()
  const degrees = looks.map(({ neighbours }) => neighbours.length).sort((a, b) => a - b)
  return {
    ...{ peers, processes, startedMs, metMs, informedMs, servingMs, upgradedMs },
    ...{ calls: calls.length, failedCalls: failed.length, firstFailure: failed[0]?.error },
    ...partsOf(looks),
    neighbours: { least: degrees[0], median: degrees[degrees.length >> 1], most: degrees.at(-1) },
    ...rest
  }
}

const fleet = await LiveFleet.create()
try {
  const report = await measure(fleet)
  console.log(values.json ? JSON.stringify(report) : report)
  // Checks SPEC M17 and M21 on real peers.
  if (report.failedCalls > 0 || report.parts !== 1 || report.oneSided > 0 || report.idleMessagesPerPeerMinute > 4)
    process.exitCode = 1
} finally {
  await fleet.close()
}
