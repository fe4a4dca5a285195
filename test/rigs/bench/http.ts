/**
 * `scripts/bench http` compares a peer's `--proxy` with nginx, and a simulation object with a hand-written proxy that does the
 * same translation. These run in turn with direct requests to the service. Only the ratios matter, because absolute times
 * depend on the machine.
 *
 * `--only passed,translated,bodies,slow` selects topics. The topic `wrk` needs that program, and runs only if it is named.
 * `--against COMMIT` adds a peer from that commit as a second baseline. The topic `routes` needs it, and compares the two peers in
 * front of an application.
 */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { freePort } from '../../harness/daemons.ts'
import { hostedProcesses } from '../../harness/faults.ts'
import { allAt, LiveFleet, until } from '../../harness/fleet.ts'
import { Worker } from '../../harness/worker.ts'
import { compared, isOver, type Rounds, spentUs, spreadOf } from './calls/alternating.ts'
import { atLeast, atMost, type Figure, figuresOf, printed, type Row } from './calls/table.ts'
import { checkOut } from './checkout.ts'
import { startApplication } from './http/application.ts'
import { startNginx } from './http/nginx.ts'
import { measureWithWrk } from './http/wrk.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    minutes: { type: 'string', default: '3' },
    /** The requests per round with 32 connections. On a busy machine, use many short rounds. */
    requests: { type: 'string', default: '20000' },
    against: { type: 'string' },
    /** The size of each download and upload. */
    megabytes: { type: 'string', default: '1000' },
    /** The number of clients that never read their responses. */
    slow: { type: 'string', default: '2000' },
    only: { type: 'string', default: 'passed,translated,bodies,slow' },
    json: { type: 'boolean', default: false }
  }
})
const topics = values.only.split(',')
if (topics.includes('wrk') && spawnSync('wrk').error !== undefined) throw new Error('install wrk, or omit its topic')
if (topics.includes('routes') && values.against === undefined)
  throw new Error('the topic routes needs --against COMMIT')
const pace = { rounds: Number(values.rounds), endsAt: performance.now() + Number(values.minutes) * 60_000 }
const LOADS = [
  { load: '32 connections', connections: 32, requests: Number(values.requests), least: 0.6 },
  { load: '1 connection', connections: 1, requests: Number(values.requests) / 5, least: 0.5 }
]
const SOURCES = join(import.meta.dirname, 'http')
const GET = 'GET / HTTP/1.1\r\nHost: localhost\r\nUser-Agent: bench\r\nAccept: */*\r\n\r\n'
/** A request whose response differs between the two versions. */
const TRANSLATED = GET.replace('GET /', 'GET /notes')
const ROUTED = GET.replace('GET /', 'GET /api/v1/projects/7/issues/1024/comments?page=2')
const CALL =
  'POST /call/Echo/echo HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n["hello"]'

interface Contender {
  topic: 'passed' | 'translated' | 'routes'
  name: string
  port: number
  request: string
  /** The processes whose CPU time is counted. */
  pids: number[]
}

/** Returns the id of nginx's worker process. */
const workerOf = async (pid: number): Promise<number> =>
  Number(await readFile(`/proc/${pid}/task/${pid}/children`, 'latin1').catch(() => pid))

/** Starts a peer that runs version 2 of the service, in a sandbox if bubblewrap works. @returns the peer's process ids and ports */
async function startPeer(fleet: LiveFleet, name: string, program?: string) {
  const direct = await freePort()
  const simulated = await freePort()
  const calls = await freePort()
  const proxies = ['--proxy', `Service@2=127.0.0.1:${direct}`, '--proxy', `Service@1=127.0.0.1:${simulated}`]
  const flags = ['--sandbox', 'auto', ...proxies, '--gateway', `Echo@1=127.0.0.1:${calls}`]
  const daemon = await fleet.spawn(name, 'g0', [], { flags, ...(program === undefined ? {} : { program }) })
  const client = await fleet.client(daemon.addresses)
  for (const version of [1, 2]) {
    upgrades[version] ??= await fleet.pack('', join(SOURCES, `service${version}`))
    await client.injectUpgrade(upgrades[version])
    await until(`version ${version} serves`, async () => allAt(await client.status(), 'Service', version, 1), 120_000)
  }
  const pid = daemon.process.pid!
  const hosted = hostedProcesses(join(fleet.directory, name)).filter(({ version }) => version === 2)
  return { pid, translating: [pid, ...hosted.map((one) => one.pid)], direct, simulated, calls }
}

async function listens(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1')
  const isOpen = await once(socket, 'connect').then(
    () => true,
    () => false
  )
  socket.destroy()
  return isOpen
}

const residentMib = async (pid: number): Promise<number> =>
  Number(/VmRSS:\s+(\d+)/.exec(await readFile(`/proc/${pid}/status`, 'utf8'))![1]) / 1024

/** Compares the peer with each of the other routes. The first round only warms them up. */
async function compareWithWrk(port: number, others: readonly Contender[]): Promise<Row[]> {
  const ports = [port, ...others.map((one) => one.port)]
  const rows: Row[] = []
  for (const { load, connections, least } of LOADS) {
    const rounds: Record<number, number>[] = []
    // This topic has `--minutes` of its own, because the other topics may have used them up.
    const endsAt = performance.now() + (Number(values.minutes) * 60_000) / LOADS.length
    for (let round = -1; !isOver({ ...pace, endsAt }, round); round++) {
      const rates: Record<number, number> = {}
      for (const one of round % 2 === 0 ? ports : ports.toReversed())
        rates[one] = await measureWithWrk(one, connections)
      if (round >= 0) rounds.push(rates)
    }
    for (const other of others) {
      const ratios = spreadOf(rounds.map((rates) => rates[port]! / rates[other.port]!))
      const target = other.name === values.against ? 0.95 : least
      rows.push({ what: `requests/s from wrk, ${load}`, baseline: other.name, ...atLeast(target, ratios) })
    }
  }
  return rows
}

const fleet = await LiveFleet.create()
const applications = new AsyncDisposableStack()
/** The packed upgrades, by version. Both peers receive the same upgrades. */
const upgrades: Awaited<ReturnType<LiveFleet['pack']>>[] = []
const own = await freePort()
const service = spawn(process.execPath, [join(SOURCES, 'service1/server.ts')], {
  env: { ...process.env, PORT: String(own) },
  stdio: 'inherit'
})
const before = await freePort()
const nginx = await startNginx(join(fleet.directory, 'nginx'), before, own)
const byHand = await freePort()
const handProxy = spawn(process.execPath, [join(SOURCES, 'hand-proxy.ts'), String(byHand), String(own)], {
  stdio: 'inherit'
})
const client = new Worker<typeof import('./http/client.ts')>(new URL('./http/client.ts', import.meta.url))
const endOthers = (): void => {
  service.kill()
  handProxy.kill()
  nginx?.kill()
}
// Stop the other processes even if this process is terminated by a signal.
process.once('exit', endOthers)
for (const signal of ['SIGTERM', 'SIGINT'] as const) process.once(signal, () => process.exit(1))
try {
  await until('the service listens', async () => (await listens(own)) && (await listens(byHand)))
  const peer = await startPeer(fleet, 'p0')
  const { pid, translating } = peer
  const found: Contender[] = [
    { topic: 'passed', name: 'service', port: own, request: GET, pids: [service.pid!] },
    { topic: 'passed', name: '--proxy', port: peer.direct, request: GET, pids: [pid] },
    { topic: 'translated', name: 'proxy by hand', port: byHand, request: TRANSLATED, pids: [handProxy.pid!] },
    {
      topic: 'translated',
      name: '--proxy, through an SO',
      port: peer.simulated,
      request: TRANSLATED,
      pids: translating
    },
    { topic: 'passed', name: '--gateway', port: peer.calls, request: CALL, pids: [pid] }
  ]
  if (nginx === undefined) console.error('nginx is not installed, so the service itself is the baseline')
  else {
    const pids = [await workerOf(nginx.pid!)]
    found.splice(1, 0, { topic: 'passed', name: 'nginx', port: before, request: GET, pids })
  }
  const commit = values.against
  if (commit !== undefined) {
    const program = join(checkOut(commit, join(fleet.directory, 'checkout')), 'node/bin/upstart-peer.js')
    const other = await startPeer(fleet, 'p1', program)
    const name = `through an SO, ${commit}`
    found.push({ topic: 'translated', name, port: other.simulated, request: TRANSLATED, pids: other.translating })
    // Both peers get the same mix of work, because it decides how their code is optimized and how much garbage they collect.
    found.push({ topic: 'passed', name: `--gateway, ${commit}`, port: other.calls, request: CALL, pids: [other.pid] })
    const next = found.findIndex((one) => one.name === '--proxy')
    found.splice(next, 0, { topic: 'passed', name: commit, port: other.direct, request: GET, pids: [other.pid] })
    if (topics.includes('routes')) {
      const common = { topic: 'routes', request: ROUTED } as const
      found.push({ ...common, name: 'application', ...(await startApplication(applications)) })
      found.push({ ...common, name: `application, ${commit}`, ...(await startApplication(applications, program)) })
    }
  }
  const contenders = found.filter(({ topic }) => topics.includes(topic))
  const baseline = nginx === undefined ? 'service' : 'nginx'
  const rows: Row[] = []
  const figures: Figure[] = []
  const against = (what: string, row: Omit<Row, 'what' | 'baseline'>) => rows.push({ what, baseline, ...row })

  for (const [index, { load, connections, requests, least }] of LOADS.entries()) {
    const parts = LOADS.length - index + (topics.includes('bodies') ? 1 : 0)
    const endsAt = performance.now() + (pace.endsAt - performance.now()) / parts
    const rounds: Rounds = new Map(contenders.map(({ name }) => [name, []]))
    for (let round = -1; !isOver({ ...pace, endsAt }, round); round++)
      for (const { name, port, request, pids } of round % 2 === 0 ? contenders : contenders.toReversed()) {
        const share = request === CALL ? 8 : request === TRANSLATED ? 2 : 1
        const before = await spentUs(pids)
        const timed = await client.call.run({ port, request, connections, requests: requests / share })
        const cpuUs = ((await spentUs(pids)) - before) / (requests / share)
        if (round >= 0) rounds.get(name)!.push({ ...timed, cpuUs })
      }
    figures.push(...figuresOf(load, rounds))
    if (topics.includes('passed')) {
      const perSecond = compared(rounds, '--proxy', baseline, (ours, other) => ours.perSecond / other.perSecond)
      against(`requests/s, ${load}`, atLeast(least, perSecond))
      const laterMs = compared(rounds, '--proxy', baseline, (ours, other) => (ours.p99Us - other.p99Us) / 1000)
      against(`p99 later by, ${load}`, atMost(2, laterMs, 'ms'))
      if (commit !== undefined) {
        const ratio = (key: 'perSecond' | 'cpuUs') =>
          compared(rounds, '--proxy', commit, (ours, other) => ours[key] / other[key])
        rows.push({ what: `requests/s, ${load}`, baseline: commit, ...atLeast(0.95, ratio('perSecond')) })
        rows.push({ what: `CPU time per request, ${load}`, baseline: commit, ...atMost(1.05, ratio('cpuUs')) })
      }
    }
    if (topics.includes('routes')) {
      const ratio = compared(rounds, 'application', `application, ${commit}`, (a, b) => a.perSecond / b.perSecond)
      rows.push({ what: `requests/s to an application, ${load}`, baseline: commit!, ...atLeast(0.95, ratio) })
    }
    if (topics.includes('translated')) {
      const ratio = (key: 'perSecond' | 'cpuUs') =>
        compared(rounds, '--proxy, through an SO', 'proxy by hand', (ours, other) => ours[key] / other[key])
      const baseline = 'proxy by hand'
      rows.push({ what: `translated requests/s, ${load}`, baseline, ...atLeast(0.8, ratio('perSecond')) })
      rows.push({ what: `CPU time per translated request, ${load}`, baseline, ...atMost(1.25, ratio('cpuUs')) })
    }
  }

  const length = Number(values.megabytes) * 1_000_000
  const ratios = { download: [] as number[], upload: [] as number[] }
  for (let round = 0; topics.includes('bodies') && !isOver(pace, round); round++)
    for (const way of ['download', 'upload'] as const) {
      const other = await client.call[way](nginx === undefined ? own : before, length)
      ratios[way].push((await client.call[way](peer.direct, length)) / other)
    }
  for (const [way, found] of Object.entries(ratios))
    if (found.length > 0) against(`${way} of ${values.megabytes} MB, speed`, atLeast(0.7, spreadOf(found)))

  if (topics.includes('wrk')) {
    const others = found.filter(({ name }) => name === baseline || name === commit)
    rows.push(...(await compareWithWrk(peer.direct, others)))
  }

  if (topics.includes('slow')) {
    const idleMib = await residentMib(pid)
    await client.call.openSlow(peer.direct, Number(values.slow))
    const grown: number[] = []
    for (let second = 0; second < 10; second++) {
      await new Promise((resolve) => setTimeout(resolve, 1000))
      grown.push((await residentMib(pid)) - idleMib)
    }
    await client.call.closeSlow()
    rows.push({
      what: `MiB more with ${values.slow} clients that read nothing`,
      baseline: 'no clients',
      target: '',
      unit: '',
      found: spreadOf(grown)
    })
  }
  console.log(values.json ? JSON.stringify({ rows, figures }) : printed(rows, figures))
} finally {
  endOthers()
  await client.end()
  await applications.disposeAsync()
  await fleet.close()
}
