/**
 * `scripts/bench releases` deploys many releases of a small program from a service file to one peer, whose clients stay at version
 * 1. It compares the costs after the last release with those after the third. Other programs on the machine distort the elapsed
 * times, but hardly the CPU times and the sizes.
 */
import { execFile, execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { readSigners } from '../../../node/cli/options.ts'
import { aligned } from '../../../sim/runs/statistics.ts'
import { unlessCode } from '../../../src/error-codes.ts'
import { parseEntry, signEntry } from '../../../src/trust/signed-metadata.ts'
import { ReleaseFleet } from '../../../test/harness/release-fleet.ts'
import { removeDirectory } from '../../../test/harness/removal.ts'

const { values } = parseArgs({
  options: {
    releases: { type: 'string', default: '300' },
    mb: { type: 'string', default: '3' },
    /** Only this many releases are built and deployed. Copies of a signed entry, which the peer mostly skips, stand in for the others. */
    deployed: { type: 'string', default: 'Infinity' }
  }
})
const [FIRST_MEASURED, last] = [3, Number(values.releases)]
const copies = Math.max(0, last - Number(values.deployed))
/** A release can be deployed only once, so the figures of `deploy` are the median of this many consecutive releases. */
const ROUNDS = 3
const REQUESTS = 1000
const TICK_MS = 10
const UPSTART = join(import.meta.dirname, '../../../node/bin/upstart.js')

type Figures = Record<string, number>

/** Returns the CPU time of a process and that of its children that have exited, in milliseconds. */
function readCpuMs(pid: number): { own: number; children: number } {
  const stat = unlessCode(() => readFileSync(`/proc/${pid}/stat`, 'utf8'), '', 'ENOENT')
  const [user = 0, system = 0, ...children] = stat.split(') ').at(-1)!.split(' ').slice(11, 15).map(Number)
  return { own: (user + system) * TICK_MS, children: children.reduce((sum, one) => sum + one, 0) * TICK_MS }
}

/** Returns the CPU time of a process and all of its descendants, in milliseconds. */
function readTreeCpuMs(pid: number): number {
  const { own, children } = readCpuMs(pid)
  const living = unlessCode(() => readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'), '', 'ENOENT')
  return (living.match(/\d+/g) ?? []).reduce((sum, child) => sum + readTreeCpuMs(Number(child)), own + children)
}

const median = (all: readonly Figures[]): Figures =>
  Object.fromEntries(
    Object.keys(all[0]!).map((name) => [name, all.map((one) => one[name]!).sort((a, b) => a - b)[all.length >> 1]!])
  )

const sizeKb = (...paths: string[]): number =>
  Number.parseInt(
    execFileSync('du', ['-skc', ...paths], { encoding: 'utf8' })
      .trim()
      .split('\n')
      .at(-1)!,
    10
  )

process.env['UPSTART_SETTLE'] = '10ms'
const fleet = await ReleaseFleet.start()
const signing = ['--sign', fleet.path('me')]
const peerCpuMs = (): number => readTreeCpuMs(fleet.first.process.pid!)

async function measureDeploy(): Promise<Figures> {
  const cwd = fleet.path('checkout')
  fleet.app.git('clone', '--quiet', '.', cwd)
  const [began, command, peer] = [performance.now(), readCpuMs(process.pid).children, peerCpuMs()]
  await promisify(execFile)(process.execPath, [UPSTART, 'deploy', ...signing, ...fleet.access], { cwd })
  const figures = {
    'deploy, elapsed ms': performance.now() - began,
    'deploy, CPU ms of the command and the peer': readCpuMs(process.pid).children - command + peerCpuMs() - peer,
    '  of the command': readCpuMs(process.pid).children - command
  }
  removeDirectory(cwd)
  return figures
}

async function measureStart(release: number): Promise<Figures> {
  await fleet.stop(fleet.first)
  const began = performance.now()
  fleet.first = await fleet.startHost('first')
  await fleet.untilServes(fleet.first, release)
  return { 'start, elapsed ms': performance.now() - began, 'start, CPU ms': peerCpuMs() }
}

async function measureRequests(): Promise<Figures> {
  const [began, before] = [performance.now(), peerCpuMs()]
  for (let count = 0; count < REQUESTS; count++) await fleet.ask(fleet.first)
  const inMicroseconds = (ms: number): number => (1000 * ms) / REQUESTS
  return {
    'request, elapsed µs': inMicroseconds(performance.now() - began),
    'request, CPU µs': inMicroseconds(peerCpuMs() - before)
  }
}

/** The peer is stopped meanwhile, so that its databases have no write-ahead logs. */
async function measureDisk(running: string): Promise<Figures> {
  await pause(3000)
  await fleet.stop(fleet.first)
  const [data, bundles] = [fleet.path('first'), fleet.path('first/bundles')]
  const own = readdirSync(bundles).filter((name) => name.startsWith(running))
  const others = sizeKb(bundles) - sizeKb(...own.map((name) => join(bundles, name)))
  const figures = { 'needed disk space, KiB': sizeKb(data) - others, 'copies for late hosts, KiB': others }
  fleet.first = await fleet.startHost('first')
  return figures
}

async function measureNewHost(release: number, logBytes: number): Promise<Figures> {
  const before = (await fleet.status()).bundles.sentBytes
  const host = await fleet.startHost(`new-${release}`)
  await fleet.untilServes(host, release)
  // The host also fetches the copies that it keeps for others.
  await pause(3000)
  const sentBytes = (await fleet.status()).bundles.sentBytes - before
  await fleet.upstart(['leave', host.peer, ...signing])
  await fleet.stop(host)
  return { 'download of a new host, KiB': (sentBytes + logBytes) / 1024, '  of the signed log': logBytes / 1024 }
}

async function measurePeer(release: number): Promise<Figures> {
  const client = await fleet.live.client(fleet.first.addresses)
  const entries = []
  for (const { hash } of (await client.status()).log) entries.push((await client.upgrade(hash)).envelope)
  await client.close()
  const disk = await measureDisk(entries.at(-1)!.content.bundle.sha256)
  const [starts, requests]: [Figures[], Figures[]] = [[], []]
  for (let round = 0; round < ROUNDS; round++) starts.push(await measureStart(release))
  for (let round = 0; round < ROUNDS; round++) requests.push(await measureRequests())
  const logBytes = entries.reduce((sum, { bytes }) => sum + bytes.length, 0)
  return { ...disk, ...median(starts), ...median(requests), ...(await measureNewHost(release, logBytes)) }
}

async function injectCopies(): Promise<void> {
  const client = await fleet.live.client(fleet.first.addresses)
  const signers = await readSigners({ sign: [fleet.path('me')] })
  const { envelope: original, piece } = await client.upgrade((await client.status()).head.hash)
  let envelope = original
  for (let count = 0; count < copies; count++) {
    const manifest = { ...original.content, version: envelope.content.version + 1, parent: envelope.hash }
    envelope = parseEntry(signEntry(manifest, original.expires, signers))
    await client.injectUpgrade({ envelope, piece })
  }
  await client.close()
  await fleet.upstart(['wait', String(envelope.content.version)])
}

try {
  fleet.app.write({ 'assets.bin': randomBytes(Number(values.mb) * 1e6) })
  const [early, late]: [Figures[], Figures[]] = [[], []]
  const peers: Figures[] = []
  for (let release = 1; release <= last; release++) {
    if (release === FIRST_MEASURED + ROUNDS && copies > 0) {
      await injectCopies()
      release += copies
    }
    fleet.commit(release)
    if (release > last - ROUNDS) late.push(await measureDeploy())
    else if (release >= FIRST_MEASURED && early.length < ROUNDS) early.push(await measureDeploy())
    else await fleet.upstart(['deploy', ...signing], fleet.app.directory)
    if (release === FIRST_MEASURED || release === last) peers.push(await measurePeer(release))
    if (release % 10 === 0) console.error(`${release} releases in ${process.uptime().toFixed(0)} s`)
  }
  const [before, after] = [early, late].map((deploys, at): Figures => ({ ...median(deploys), ...peers[at] }))
  const rows = Object.entries(before!).map(([name, figure]) => [
    name,
    figure.toFixed(0),
    after![name]!.toFixed(0),
    (after![name]! / figure).toFixed(2)
  ])
  console.log(aligned([['', `release ${FIRST_MEASURED}`, `release ${last}`, 'ratio'], ...rows]))
} finally {
  await fleet.close()
}
