/**
 * Measures the cost of idle peers. Usage: `scripts/bench idle [--peers N] [--settle SECONDS] [--seconds SECONDS] [--json]`
 *
 * It starts N `upstart-peer` processes that each host an object, and N bare libp2p nodes. Each set is fully connected, and both
 * sets are idle at the same time. It prints the CPU time, wake-ups and bytes sent per process and minute, including child
 * processes, and the resident memory at the end.
 */
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { familyOf } from '../../../node/base/os/processes.ts'
import { allAt, FIXTURES, LiveFleet, until } from '../../harness/fleet.ts'
import { Worker } from '../../harness/worker.ts'

const { values } = parseArgs({
  options: {
    peers: { type: 'string', default: '6' },
    // Gossip rounds and shuffles back off during the first few minutes.
    settle: { type: 'string', default: '240' },
    seconds: { type: 'string', default: '120' },
    json: { type: 'boolean', default: false }
  }
})
const peers = Number(values.peers)
const seconds = Number(values.seconds)
const BARE = new URL('./idle/bare.ts', import.meta.url)

interface Use {
  cpuMs: number
  wakeups: number
  /** The bytes sent over TCP, including IP and TCP headers. */
  bytes: number
}

/** The size of an IPv4 header plus a TCP header with timestamps. */
const HEADER_BYTES = 52

/** Returns the bytes that a process has sent over its open connections. An idle fleet keeps its connections open. */
function bytesSentBy(pid: number): number {
  const sockets = execFileSync('ss', ['--tcp', '--info', '--processes', '--numeric', '--oneline', '--no-header'], {
    encoding: 'utf8'
  }).split('\n')
  const counter = (line: string, name: string): number => Number(new RegExp(` ${name}:(\\d+)`).exec(line)?.[1] ?? 0)
  return sockets
    .filter((line) => line.includes(`pid=${pid},`))
    .reduce((sum, line) => sum + counter(line, 'bytes_sent') + HEADER_BYTES * counter(line, 'segs_out'), 0)
}

/** Returns the total usage of all threads of a process and of its descendants. */
function useOf(pid: number): Use {
  const use = { cpuMs: 0, wakeups: 0, bytes: bytesSentBy(pid) }
  for (const one of familyOf(pid))
    for (const task of readdirSync(`/proc/${one}/task`)) {
      const read = (name: string): string => readFileSync(join('/proc', String(one), 'task', task, name), 'utf8')
      use.cpuMs += Number(read('schedstat').split(' ')[0]) / 1e6
      use.wakeups += Number(/^voluntary_ctxt_switches:\s+(\d+)$/m.exec(read('status'))![1])
    }
  return use
}

/** Returns the resident memory of these processes per peer. Pages that processes share, such as those of Node.js, count for each. */
function measureMemoryMib(pids: readonly number[]): number {
  const kib = pids.map((pid) => Number(/^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]))
  return Math.round(kib.reduce((sum, one) => sum + one, 0) / 1024 / peers)
}

/** Returns the mean usage per process and minute. */
function perMinute(before: readonly Use[], after: readonly Use[]): Use {
  const grown = (name: keyof Use): number =>
    after.reduce((sum, use, index) => sum + use[name] - before[index]![name], 0) / after.length / (seconds / 60)
  return { cpuMs: Math.round(grown('cpuMs')), wakeups: Math.round(grown('wakeups')), bytes: Math.round(grown('bytes')) }
}

async function startPeers(fleet: LiveFleet): Promise<number[]> {
  const names = Array.from({ length: peers }, (_, index) => `p${index}`)
  await fleet.processes.spawnAll(names.map((name) => ({ name, group: 'g0' })))
  const client = await fleet.client()
  await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
  await until('all serve', async () => allAt(await client.status(), 'IntSet', 1, peers), 120_000)
  await client.close()
  return fleet.daemons.map(({ process }) => process.pid!)
}

async function startBare(workers: readonly Worker<typeof import('./idle/bare.ts')>[]): Promise<number[]> {
  const addresses: string[] = []
  for (const worker of workers) addresses.push(await worker.call.start(addresses))
  return workers.map(({ process }) => process.pid!)
}

const fleet = await LiveFleet.create()
const workers = Array.from({ length: peers }, () => new Worker<typeof import('./idle/bare.ts')>(BARE))
try {
  const daemons = await startPeers(fleet)
  const nodes = await startBare(workers)
  const all = [daemons, nodes]
  await delay(Number(values.settle) * 1000)
  const before = all.map((pids) => pids.map(useOf))
  await delay(seconds * 1000)
  const after = all.map((pids) => pids.map(useOf))
  const [ours, bare] = after.map((uses, index) => perMinute(before[index]!, uses)) as [Use, Use]
  const memoryMib = {
    daemon: measureMemoryMib(daemons),
    object: measureMemoryMib(daemons.flatMap((pid) => familyOf(pid).filter((one) => one !== pid))),
    bare: measureMemoryMib(nodes)
  }
  const ratio = {
    memory: Number((memoryMib.daemon / memoryMib.bare).toFixed(2)),
    cpu: Number((ours.cpuMs / bare.cpuMs).toFixed(2)),
    wakeups: Number((ours.wakeups / bare.wakeups).toFixed(2)),
    bytes: Number((ours.bytes / bare.bytes).toFixed(2))
  }
  if (values.json) console.log(JSON.stringify({ peers, ours, bare, memoryMib, ratio }))
  else {
    console.log('| per peer | ours | bare libp2p | ratio |\n|---|---|---|---|')
    console.log(`| CPU time per minute | ${ours.cpuMs} ms | ${bare.cpuMs} ms | ${ratio.cpu} |`)
    console.log(`| wake-ups per minute | ${ours.wakeups} | ${bare.wakeups} | ${ratio.wakeups} |`)
    console.log(`| sent per minute | ${ours.bytes} B | ${bare.bytes} B | ${ratio.bytes} |`)
    console.log(`| memory of the daemon | ${memoryMib.daemon} MiB | ${memoryMib.bare} MiB | ${ratio.memory} |`)
    console.log(`| memory of its child processes | ${memoryMib.object} MiB | | |`)
  }
} finally {
  await Promise.all(workers.map((worker) => worker.end()))
  await fleet.close()
}
