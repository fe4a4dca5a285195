/**
 * `scripts/bench rehearsal` measures what the rehearsals on peers cost: the throughput that the proxy loses to sampling, the
 * latency of live requests during the rehearsal of a large state, and the time that a rehearsal adds to `deploy`.
 *
 * `--only sampling,latency,added` selects topics. Sampling is measured with two copies of this checkout, one of which does not sample.
 */
import { cp, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { freePort } from '../../harness/free-port.ts'
import { Worker } from '../../harness/worker.ts'
import { ask, BOUND_MS, Site, Traffic, useJournal } from '../../node/platform/rehearsal/daemon/site.ts'
import { spreadOf } from './calls/alternating.ts'
import { atLeast, atMost, printed, type Row } from './calls/table.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '15' },
    /** The requests per round of the sampling topic. */
    requests: { type: 'string', default: '20000' },
    /** The size of the large state. */
    mib: { type: 'string', default: '1024' },
    deploys: { type: 'string', default: '3' },
    only: { type: 'string', default: 'sampling,latency,added' }
  }
})
const ROOT = join(import.meta.dirname, '../../..')
const request = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\n\r\n`
const client = new Worker<typeof import('./http/client.ts')>(new URL('./http/client.ts', import.meta.url))

/** Copies the peer's sources. Neither copy can use the prebuilt daemon, so both are loaded alike. @returns the path of the copy's `upstart-peer` */
async function copySources(site: Site, copy: string): Promise<string> {
  for (const name of ['node', 'src', 'package.json'])
    await cp(join(ROOT, name), site.at(copy, name), { recursive: true })
  await symlink(join(ROOT, 'node_modules'), site.at(copy, 'node_modules'))
  return site.at(copy, 'node/bin/upstart-peer.js')
}

async function measureSampling(site: Site): Promise<Row[]> {
  const sampled = await freePort()
  const plain = await freePort()
  await site.start('a', ['--proxy', `Service@1=127.0.0.1:${sampled}`], await copySources(site, 'sampled'))
  const withoutSampling = await copySources(site, 'plain')
  await site.edit('plain/node/peer/daemon/calls/http-routes.ts', 'tapRequest(sample, called, head)', 'undefined')
  await site.start('b', ['--proxy', `Service@1=127.0.0.1:${plain}`], withoutSampling)
  await site.upstart('pack --no-check -o service.upgrade', 0, join(import.meta.dirname, 'http/service1'))
  await site.upstart('inject service.upgrade')
  await site.until('both peers are known', ({ peers }) => peers.length === 2)
  await site.untilRuns('Service', 1)
  const load = { request: request('/'), connections: 32, requests: Number(values.requests) }
  const ratios: number[] = []
  for (let round = -1; round < Number(values.rounds); round++) {
    const rates = new Map<number, number>()
    for (const port of round % 2 === 0 ? [sampled, plain] : [plain, sampled])
      rates.set(port, (await client.call.run({ ...load, port })).perSecond)
    if (round >= 0) ratios.push(rates.get(sampled)! / rates.get(plain)!)
  }
  return [{ what: 'requests/s with sampling', baseline: 'no sampling', ...atLeast(0.97, spreadOf(ratios)) }]
}

async function startJournal(site: Site): Promise<number> {
  const port = await freePort()
  await site.start('a', ['--proxy', `Journal@1=127.0.0.1:${port}`])
  await site.upstart('deploy journal/v1')
  await ask(port, 'PUT', '/entries/first', { euros: 1 })
  return port
}

/** Sends reads at a steady rate for as long as `goesOn` holds. @returns their 99th percentile in milliseconds */
async function measureP99(port: number, goesOn: (count: number) => boolean): Promise<number> {
  const times: number[] = []
  const done = Promise.withResolvers<void>()
  await using _ = new Traffic(async () => {
    const begun = performance.now()
    await ask(port, 'GET', '/entries/first').catch(done.reject)
    const tookMs = performance.now() - begun
    if (goesOn(times.length)) times.push(tookMs)
    else done.resolve()
  }, 2)
  await done.promise
  return times.sort((a, b) => a - b)[Math.floor(0.99 * times.length)]!
}

async function measureLatency(site: Site): Promise<Row[]> {
  await site.copyJournal()
  const port = await startJournal(site)
  for (let left = Number(values.mib); left > 0; left -= 16)
    await ask(port, 'POST', '/scans', { mib: Math.min(16, left) })
  await site.upstart('pack journal/v2 --parent journal/v1.upgrade -o v2.upgrade')
  await using _ = new Traffic((step) => useJournal(port, step), 100)
  await measureP99(port, (count) => count < 1000)
  const beforeMs = await measureP99(port, (count) => count < 5000)
  await site.upstart('inject v2.upgrade')
  const begun = performance.now()
  // Polling the peer's status would delay the requests that are being measured.
  const isRehearsing = () => site.readRehearsals().results.length === 0 && performance.now() < begun + 2 * BOUND_MS
  const duringMs = await measureP99(port, isRehearsing)
  const [result] = site.readRehearsals().results
  if (result === undefined) throw new Error('the peer has not logged the result of its rehearsal')
  const seconds = ((performance.now() - begun) / 1000).toFixed(0)
  console.log(`${values.mib} MiB were rehearsed in ${seconds} s: ${JSON.stringify(result)}`)
  console.log(`p99 before: ${beforeMs.toFixed(2)} ms, during the rehearsal: ${duringMs.toFixed(2)} ms\n`)
  if (result.compared === undefined) throw new Error('the rehearsal compared nothing, so the figure means nothing')
  const what = `p99 during a rehearsal of ${values.mib} MiB`
  return [{ what, baseline: 'before it', ...atMost(2, spreadOf([duringMs / beforeMs])) }]
}

async function measureAdded(site: Site): Promise<Row[]> {
  const timeDeploy = async (peers: 'canaries' | 'none'): Promise<number> => {
    await site.copyJournal()
    await site.edit('journal/v2/upgrade.ts', "past: 'subtype',", `past: 'subtype', rehearse: '${peers}',`)
    const port = await startJournal(site)
    try {
      await using traffic = new Traffic((step) => useJournal(port, step))
      await traffic.more(40)
      const begun = performance.now()
      await site.upstart('deploy journal')
      return performance.now() - begun
    } finally {
      await site.reset()
    }
  }
  const added: number[] = []
  for (let round = 0; round < Number(values.deploys); round++)
    added.push((await timeDeploy('canaries')) - (await timeDeploy('none')))
  return [{ what: 'time added to deploy', baseline: "rehearse: 'none'", ...atMost(15_000, spreadOf(added), 'ms') }]
}

const TOPICS = { sampling: measureSampling, latency: measureLatency, added: measureAdded }
const rows: Row[] = []
try {
  for (const [name, measure] of Object.entries(TOPICS)) {
    if (!values.only.split(',').includes(name)) continue
    const site = await Site.create()
    rows.push(...(await measure(site).finally(() => site.close())))
  }
} finally {
  await client.end()
}
console.log(printed(rows, []))
