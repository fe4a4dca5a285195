/** Measures a fleet with few releases and a fleet with many in turn, so that other programs on the machine slow both down alike. */
import { execFile, execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { unlessCode } from '../../../../src/error-codes.ts'
import type { ReleaseFleet } from '../../../harness/release-fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'

/** A download has finished once nothing has been sent for this long. */
const QUIET_MS = 3000
const REQUESTS = 1000
const STATUSES = 20
const TICK_MS = 10
const UPSTART = join(import.meta.dirname, '../../../../node/bin/upstart.js')

export type Figures = Record<string, number>
type Round = Record<'early' | 'late', Figures>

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

const median = (all: readonly number[]): number => all.toSorted((a, b) => a - b)[all.length >> 1]!

/** The ratio is the median of the rounds' ratios, because the two figures of one round were measured under the same load. */
export function toRows(rounds: readonly Round[]): string[][] {
  return Object.keys(rounds[0]!.early).map((name) => {
    const ratios = rounds.map(({ early, late }) => late[name]! / early[name]!)
    return [
      name,
      median(rounds.map(({ early }) => early[name]!)).toFixed(0),
      median(rounds.map(({ late }) => late[name]!)).toFixed(0),
      median(ratios).toFixed(2),
      rounds.length === 1 ? '' : `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`
    ]
  })
}

const sizeKb = (...paths: string[]): number =>
  Number.parseInt(
    execFileSync('du', ['-skc', ...paths], { encoding: 'utf8' })
      .trim()
      .split('\n')
      .at(-1)!,
    10
  )

/** A fleet of one peer, and the number of the release that it runs. */
export class Subject {
  readonly fleet: ReleaseFleet
  readonly #signing: string[]
  release = 0

  constructor(fleet: ReleaseFleet) {
    this.fleet = fleet
    this.#signing = ['--sign', fleet.path('me')]
  }

  get #peerCpuMs(): number {
    return readTreeCpuMs(this.fleet.first.process.pid!)
  }

  async deployUpTo(last: number): Promise<void> {
    while (this.release < last) {
      this.fleet.commit(++this.release)
      await this.fleet.upstart(['deploy', ...this.#signing], this.fleet.app.directory)
      if (this.release % 10 === 0) console.error(`${this.release} releases in ${process.uptime().toFixed(0)} s`)
    }
  }

  async injectCopies(count: number): Promise<void> {
    await this.fleet.injectCopies(count)
    this.release += count
    await this.fleet.upstart(['wait', String(this.release)])
  }

  async measureDeploy(): Promise<Figures> {
    const { fleet } = this
    const cwd = fleet.path('checkout')
    fleet.commit(++this.release)
    fleet.app.git('clone', '--quiet', '.', cwd)
    const began = performance.now()
    const command = readCpuMs(process.pid).children
    const peer = this.#peerCpuMs
    await promisify(execFile)(process.execPath, [UPSTART, 'deploy', ...this.#signing, ...fleet.access], { cwd })
    const commandMs = readCpuMs(process.pid).children - command
    const figures = {
      'deploy, elapsed ms': performance.now() - began,
      'deploy, CPU ms of the command and the peer': commandMs + this.#peerCpuMs - peer,
      '  of the command': commandMs
    }
    removeDirectory(cwd)
    return figures
  }

  async measureStatus(): Promise<Figures> {
    const began = performance.now()
    const before = readCpuMs(process.pid).children + this.#peerCpuMs
    await this.#runStatus()
    return {
      'status, elapsed ms': performance.now() - began,
      'status, CPU ms of the command and the peer': readCpuMs(process.pid).children + this.#peerCpuMs - before
    }
  }

  async #runStatus(...flags: string[]): Promise<void> {
    const args = [UPSTART, 'status', ...flags, ...this.fleet.access]
    await promisify(execFile)(process.execPath, args, { maxBuffer: Number.POSITIVE_INFINITY })
  }

  /** Sends one request after another for as long as the command runs. */
  async measureWait(...flags: string[]): Promise<Figures> {
    let isRunning = true
    let longestMs = 0
    const askAgain = async (): Promise<void> => {
      while (isRunning) {
        const began = performance.now()
        await this.fleet.ask(this.fleet.first)
        longestMs = Math.max(longestMs, performance.now() - began)
        await pause(1)
      }
    }
    const command = this.#runStatus(...flags).finally(() => {
      isRunning = false
    })
    await Promise.all([command, askAgain()])
    return { [`longest request during ${['status', ...flags].join(' ')}, ms`]: longestMs }
  }

  /** This is how long a status keeps the peer from serving requests. Unlike the longest request, it does not depend on the load. */
  async measureStatusWork(abridged: boolean): Promise<Figures> {
    const client = await this.fleet.live.client(this.fleet.first.addresses)
    await client.status({ abridged })
    const before = this.#peerCpuMs
    for (let count = 0; count < STATUSES; count++) await client.status({ abridged })
    const tookMs = this.#peerCpuMs - before
    await client.close()
    return { [`${abridged ? 'abridged' : 'whole'} status, CPU µs of the peer`]: (1000 * tookMs) / STATUSES }
  }

  /** Measures the time from the first start of a peer until it serves the newest release. */
  async measureJoin(): Promise<Figures> {
    const { fleet } = this
    const began = performance.now()
    const before = this.#peerCpuMs
    const host = await fleet.startHost(`joined-${fleet.live.processes.all.length}`)
    await fleet.untilServes(host, this.release)
    const figures = {
      'new host, elapsed ms': performance.now() - began,
      'new host, CPU ms of both peers': readTreeCpuMs(host.process.pid!) + this.#peerCpuMs - before
    }
    await fleet.upstart(['leave', host.peer, ...this.#signing])
    await fleet.stop(host)
    return figures
  }

  async measureStart(): Promise<Figures> {
    const { fleet } = this
    await fleet.stop(fleet.first)
    const began = performance.now()
    fleet.first = await fleet.startHost('first')
    await fleet.untilServes(fleet.first, this.release)
    return { 'start, elapsed ms': performance.now() - began, 'start, CPU ms': this.#peerCpuMs }
  }

  async measureRequests(): Promise<Figures> {
    const began = performance.now()
    const before = this.#peerCpuMs
    for (let count = 0; count < REQUESTS; count++) await this.fleet.ask(this.fleet.first)
    const inMicroseconds = (ms: number): number => (1000 * ms) / REQUESTS
    return {
      'request, elapsed µs': inMicroseconds(performance.now() - began),
      'request, CPU µs': inMicroseconds(this.#peerCpuMs - before)
    }
  }

  /** The peer is stopped meanwhile, so that its databases have no write-ahead logs. */
  async measureDisk(): Promise<Figures> {
    const { fleet } = this
    const running = (await fleet.listEntries()).at(-1)!.content.bundle.sha256
    await fleet.stop(fleet.first)
    const data = fleet.path('first')
    const bundles = fleet.path('first/bundles')
    const own = readdirSync(bundles).filter((name) => name.startsWith(running))
    const others = sizeKb(bundles) - sizeKb(...own.map((name) => join(bundles, name)))
    const figures = { 'needed disk space, KiB': sizeKb(data) - others, 'copies for late hosts, KiB': others }
    fleet.first = await fleet.startHost('first')
    return figures
  }

  async measureNewHost(): Promise<Figures> {
    const { fleet } = this
    const logBytes = (await fleet.listEntries()).reduce((sum, { bytes }) => sum + bytes.length, 0)
    const readSent = async (): Promise<number> => (await fleet.status()).bundles.sentBytes
    const before = await readSent()
    const host = await fleet.startHost('new')
    await fleet.untilServes(host, this.release)
    // The host also fetches the copies that it keeps for others.
    let after = before
    for (let earlier = -1; after !== earlier; after = await readSent()) {
      earlier = after
      await pause(QUIET_MS)
    }
    await fleet.upstart(['leave', host.peer, ...this.#signing])
    await fleet.stop(host)
    return { 'download of a new host, KiB': (after - before + logBytes) / 1024, '  of the signed log': logBytes / 1024 }
  }
}

/** Measures both fleets in turn, and swaps their order in each round. */
export async function compare(
  early: Subject,
  late: Subject,
  rounds: number,
  measure: (subject: Subject) => Promise<Figures>
): Promise<Round[]> {
  const all: Round[] = []
  for (let round = 0; round < rounds; round++) {
    if (round % 2 === 0) all.push({ early: await measure(early), late: await measure(late) })
    else all.push({ late: await measure(late), early: await measure(early) })
  }
  for (const row of toRows(all)) console.error(row.join('  '))
  return all
}
