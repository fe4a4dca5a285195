/**
 * `scripts/bench deploy` releases one-line changes of a large application from a service file, to a practice fleet. It reports
 * what each peer downloads, and compares the time of `deploy`, without a rehearsal or a soak, with `tar c . | sha256sum`.
 */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, readFile } from 'node:fs/promises'
import { type AddressInfo, connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { parse } from 'yaml'
import type { Status } from '../../../node/operator/status.ts'
import { aligned } from '../../../sim/runs/statistics.ts'
import { removeDirectory } from '../../../test/harness/removal.ts'
import { Repository } from '../../../test/harness/repository.ts'

const { values } = parseArgs({
  options: {
    mb: { type: 'string', default: '150' },
    files: { type: 'string', default: '8000' },
    peers: { type: 'string', default: '2' },
    rounds: { type: 'string', default: '3' }
  }
})
const [bytes, fileCount] = [Number(values.mb) * 1e6, Number(values.files)]
const UPSTART = join(import.meta.dirname, '../../../node/bin/upstart.js')
const SERVICE = `name: Large
command: node src/server.js
include: [node_modules]
hosts: each
rehearse: none
schedule: { when: immediately, constraints: [] }
`
const server = (release: number): Record<string, string> => ({
  'src/server.js': `require('node:http').createServer((_, response) => response.end('${release}')).listen(process.env.PORT)\n`
})

/** As in real packages, most files are small, and a few large ones have most of the bytes. */
function writePackages(app: Repository): void {
  const weights = Array.from({ length: fileCount }, (_, at) => 1 / (((at * 7919) % fileCount) + 1))
  const total = weights.reduce((sum, weight) => sum + weight)
  for (const [at, weight] of weights.entries()) {
    const text = randomBytes(Math.ceil((bytes * weight) / total / 2)).toString('hex')
    app.write({ [`node_modules/package-${Math.floor(at / 20)}/lib/file-${at}.js`]: text })
  }
}

/** Passes the connections of the command to a peer, and counts the bytes in each direction. */
async function countTraffic(address: string) {
  const port = Number(address.split('/')[4])
  const counts = { up: 0, down: 0 }
  const relay = createServer((client) => {
    const peer = connect(port, '127.0.0.1')
    for (const [from, to, direction] of [[client, peer, 'up'] as const, [peer, client, 'down'] as const]) {
      from.setNoDelay().pipe(to)
      from.on('data', (chunk) => {
        counts[direction] += chunk.length
      })
      from.on('error', () => to.destroy())
    }
  })
  await once(relay.listen(0, '127.0.0.1').unref(), 'listening')
  return { counts, address: address.replace(`/tcp/${port}/`, `/tcp/${(relay.address() as AddressInfo).port}/`) }
}

const directory = await mkdtemp(join(tmpdir(), 'upstart-bench-'))
const app = new Repository(join(directory, 'app'))
const run = (cwd: string, program: string, ...args: string[]) => promisify(execFile)(program, args, { cwd })
const upstart = async (cwd: string, ...args: string[]) =>
  JSON.parse((await run(cwd, process.execPath, UPSTART, ...args, '--json')).stdout)

async function timed(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now()
  await work()
  return (performance.now() - began) / 1000
}

const share = (count: number): string => `${((100 * count) / bytes).toFixed(1)}%`

await upstart(directory, 'fleet', 'new', 'bench', '--local', values.peers)
try {
  const { hosts } = parse(await readFile(join(directory, 'upstart-fleet.yaml'), 'utf8')) as {
    hosts: { address: string }[]
  }
  const { counts, address } = await countTraffic(hosts[0]!.address)
  const readSent = async (): Promise<number> => {
    let sum = 0
    for (const host of hosts)
      sum += ((await upstart(directory, 'status', '--peer', host.address)) as Status).bundles.sentBytes
    return sum
  }
  writePackages(app)
  app.write({ 'upstart-service.yaml': SERVICE, '.gitignore': 'node_modules\n' })
  const rows = [
    ['release', 'to the first peer', 'to each other peer', 'to the command', 'deploy', 'tar | sha256sum', 'ratio']
  ]
  for (let [release, sent] = [1, 0]; release <= Number(values.rounds) + 1; release++) {
    app.commit(`Release ${release}`, server(release))
    Object.assign(counts, { up: 0, down: 0 })
    const baseline = await timed(() => run(app.directory, 'sh', '-c', 'tar c . | sha256sum'))
    const seconds = await timed(() => upstart(app.directory, 'deploy', '--peer', address))
    const before = sent
    sent = await readSent()
    const others = hosts.length > 1 ? share((sent - before) / (hosts.length - 1)) : ''
    const times = [`${seconds.toFixed(1)} s`, `${baseline.toFixed(2)} s`, (seconds / baseline).toFixed(1)]
    rows.push([release === 1 ? 'first' : 'one line', share(counts.up), others, share(counts.down), ...times])
  }
  console.log(`${values.mb} MB in ${fileCount} files, ${hosts.length} peers on this machine\n${aligned(rows)}`)
} finally {
  await upstart(directory, 'fleet', 'stop')
  removeDirectory(directory)
}
