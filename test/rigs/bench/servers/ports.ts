/** Compares the `ports` of a peer with HAProxy in TCP mode. Both get the same traffic in turn: small requests to Redis, and a download. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Site } from '../../../examples/servers/site.ts'
import { REDIS } from '../../../examples/servers/systems.ts'
import { spentUs, spreadOf } from '../calls/alternating.ts'
import { atLeast, type Row } from '../calls/table.ts'
import { type Size, withSite } from './restarts.ts'

const DOWNLOAD_MIB = 1024
/** The ports for Redis traffic. The download uses the next higher port in each case. */
const PEER = 6000
const HAPROXY = 7000
const SERVER = 8000

const SOURCE = `const piece = Buffer.alloc(2 ** 20)
  net.createServer((socket) => {
    const send = (left) => (left === 0 ? socket.end() : socket.write(piece, () => send(left - 1)))
    send(${DOWNLOAD_MIB})
  }).listen(${SERVER + 1})`

const RECIPE = JSON.stringify({
  command: `node -e '${SOURCE}' & exec redis-server --port ${SERVER} --save ''`,
  ready: `redis-cli -p ${SERVER} ping`,
  ports: { [PEER]: SERVER, [PEER + 1]: SERVER + 1 }
})

const configuration = (address: string): string => `defaults
  mode tcp
  timeout connect 5s
  timeout client 1m
  timeout server 1m
${[0, 1].map((at) => `listen port${at}\n  bind ${address}:${HAPROXY + at}\n  server one 127.0.0.1:${SERVER + at}\n`).join('')}`

/** Returns the workloads. Each workload resolves with its rate, in requests or bytes per second. */
function loadsOf(site: Site): Record<string, (port: number) => Promise<number>> {
  const { address } = site.members[0]!
  const run = (line: string) => site.run(site.operator.inside, 'bash', '-ec', line)
  const small = (flags: string) => async (port: number) =>
    Number(/^"GET","([\d.]+)"/m.exec(await run(`redis-benchmark -h ${address} -p ${port} -t get --csv ${flags}`))![1])
  return {
    'small requests, 32 connections': small('-c 32 -n 60000'),
    'small requests, 1 connection': small('-c 1 -n 15000'),
    download: async (port) => {
      const copy = `LC_ALL=C dd bs=1M of=/dev/null < /dev/tcp/${address}/${port + 1} 2>&1`
      const [, bytes, seconds] = /^(\d+) bytes .* ([\d.]+) s,/m.exec(await run(copy))!
      if (Number(bytes) !== DOWNLOAD_MIB * 2 ** 20) throw new Error(`the download has only ${bytes} bytes`)
      return Number(bytes) / Number(seconds)
    }
  }
}

async function measure(site: Site, { rounds }: Size): Promise<Row[]> {
  const member = site.members[0]!
  const haproxy = site.programs['haproxy']
  writeFileSync(join(member.home, 'haproxy.cfg'), configuration(member.address))
  site.startByHand(
    member,
    `env LD_LIBRARY_PATH="$(echo ${haproxy}/usr/lib/*-gnu)" ${haproxy}/usr/sbin/haproxy -db -f haproxy.cfg`
  )
  await site.startPeers([])
  await site.upstart([
    'inject',
    await site.pack('v1', 1, (text) => text.replace(`redis('redis-server')`, () => RECIPE))
  ])
  await site.allRun(1)
  await site.until('the download is served', () => member.host.run('ss', '-Hlt', `sport = ${SERVER + 1}`) !== '')
  const pids: Record<number, number> = {
    [PEER]: member.daemon.process.pid!,
    [HAPROXY]: Number(readFileSync(join(member.home, 'pid'), 'utf8'))
  }
  const rows: Row[] = []
  for (const [what, load] of Object.entries(loadsOf(site))) {
    const timed = async (port: number) => {
      const before = await spentUs([pids[port]!])
      return { rate: Math.round(await load(port)), cpuMs: ((await spentUs([pids[port]!])) - before) / 1000 }
    }
    const pairs = []
    while (pairs.length <= 2 * rounds) pairs.push({ peer: await timed(PEER), haproxy: await timed(HAPROXY) })
    console.log(`${what}, last round: ${JSON.stringify(pairs.at(-1))}`)
    // The first round warms both proxies up.
    const counted = pairs.slice(1)
    const ratio = (key: 'rate' | 'cpuMs') => spreadOf(counted.map(({ peer, haproxy }) => peer[key] / haproxy[key]))
    rows.push({ what: `ports: ${what}, throughput`, baseline: 'HAProxy', ...atLeast(0.8, ratio('rate')) })
    rows.push({ what: `ports: ${what}, CPU time`, baseline: 'HAProxy', target: '', unit: '×', found: ratio('cpuMs') })
  }
  return rows
}

export const measurePorts = (size: Size): Promise<Row[]> =>
  withSite({ ...REDIS, size: 1, programs: ['redis-7', 'haproxy'], files: () => ({}) }, (site) => measure(site, size))
