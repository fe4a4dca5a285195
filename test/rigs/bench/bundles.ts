/**
 * `scripts/bench bundles` measures the transfer of a bundle from one process to others over loopback. It alternates with a
 * baseline that sends the same number of bytes over bare libp2p streams. Our receivers verify, sync, unpack and forward the
 * bundle. With `--against COMMIT`, the benchmark of that commit and this one take turns, and the result is the ratio of their figures.
 */
import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { createClient } from '../../../node/index.ts'
import { aligned } from '../../../sim/runs/statistics.ts'
import type { Crowd } from '../../harness/crowd.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { ballast, type MadeUpgrade, makeUpgrade, muchLater } from '../../harness/sized-upgrades.ts'
import { Worker } from '../../harness/worker.ts'
import { findInCheckout } from '../checkout-paths.ts'
import type { Encryption } from './bundles/raw-transfer.ts'
import { checkOut } from './checkout.ts'

const { values } = parseArgs({
  options: {
    mib: { type: 'string', default: '256' },
    rounds: { type: 'string', default: '3' },
    to: { type: 'string', default: '1,8' },
    against: { type: 'string' },
    json: { type: 'boolean', default: false }
  }
})
const mib = Number(values.mib)
const rounds = Number(values.rounds)
const bytes = mib * 2 ** 20
const BOUND_MS = 300_000
/** The daemon's garbage collection flags. The baselines use the same flags. */
const FLAGS = ['--external-memory-accounted-in-global-limit', '--external-memory-max-growing-factor=4']
const RAW = new URL('./bundles/raw-transfer.ts', import.meta.url)

interface Round {
  /** The time until the last receiver has verified and synced the bundle. */
  ms: number
  unpackedMs: number
  /** The CPU time of all processes per GB delivered. */
  cpuMsPerGb: number
  /** The amount of data that the source sent, as a multiple of the bundle's size. */
  copies: number
}

const perGb = (cpuMs: number, receivers: number): number => cpuMs / ((receivers * bytes) / 1e9)

async function ours(crowd: Crowd, addresses: string[], fleet: LiveFleet, upgrade: MadeUpgrade): Promise<Round> {
  const { bundle } = upgrade.envelope.content
  // Peers close idle connections, so each upgrade is injected over a new connection, as an operator would do.
  const client = await createClient({ root: fleet.keys.rootBytes, peers: addresses })
  await crowd.observe()
  await client.injectUpgrade(upgrade).finally(() => client.close())
  const before = await crowd.usage()
  const first = await crowd.observe()
  const reports = first.map(({ moments, pieces }) => ({ moments, ...pieces }))
  const unpackedAt = (at: number) => reports[at]!.moments.find(({ of }) => of === bundle.sha256)?.at ?? 0
  const receivers = reports.map((_, at) => at).slice(1)
  await until(
    'all have unpacked the bundle',
    async () => {
      for (const [at, { moments, pieces }] of (await crowd.observe()).entries()) {
        const report = reports[at]!
        report.moments.push(...moments)
        report.sent += pieces.sent
        report.storedAt = Math.max(report.storedAt, pieces.storedAt)
      }
      return receivers.every((at) => unpackedAt(at) > 0)
    },
    BOUND_MS
  )
  const acceptedAt = reports[0]!.moments.find(({ what }) => what === 'accepted')!.at
  return {
    ms: Math.max(...receivers.map((at) => reports[at]!.storedAt)) - acceptedAt,
    unpackedMs: Math.max(...receivers.map(unpackedAt)) - acceptedAt,
    cpuMsPerGb: perGb((await crowd.usage()).cpuMs - before.cpuMs, receivers.length),
    copies: reports[0]!.sent / bundle.pieces.length
  }
}

/** A set of bare libp2p nodes. The first node sends a file to the others. */
class RawTransfer {
  readonly #workers: Worker<typeof import('./bundles/raw-transfer.ts')>[]
  #addresses: string[] = []

  constructor(receivers: number) {
    this.#workers = Array.from({ length: receivers + 1 }, () => new Worker(RAW, { flags: FLAGS }))
  }

  async open(encryption: Encryption, directory: string): Promise<void> {
    this.#addresses = await Promise.all(this.#workers.map(({ call }) => call.listen(encryption, directory)))
  }

  async run(file: string, sha256: string): Promise<Round> {
    const spentMs = async () =>
      (await Promise.all(this.#workers.map(({ call }) => call.cpuMs()))).reduce((sum, one) => sum + one, 0)
    const before = await spentMs()
    const begunMs = performance.now()
    const to = this.#addresses.slice(1)
    await this.#workers[0]!.call.send(to, file, sha256)
    const ms = performance.now() - begunMs
    return { ms, unpackedMs: ms, cpuMsPerGb: perGb((await spentMs()) - before, to.length), copies: to.length }
  }

  async end(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.end()))
  }
}

const FIGURES = {
  ms: 'all have it, ms',
  unpackedMs: 'and unpacked it, ms',
  cpuMsPerGb: 'CPU ms per GB',
  copies: 'copies sent by the source'
} as const
const HEADINGS: Record<string, string> = { noise: 'bare noise', tls: 'bare TLS' }
type Found = Record<'ours' | 'noise' | 'tls', Round[]>

/** Runs the contenders in turn, so that other load on the machine affects them equally. */
async function compare(receivers: number, file: string, sha256: string): Promise<Found> {
  const fleet = await LiveFleet.create()
  const bare = { noise: new RawTransfer(receivers), tls: new RawTransfer(receivers) }
  const found: Found = { ours: [], noise: [], tls: [] }
  const made: MadeUpgrade[] = []
  try {
    const crowd = fleet.crowd(receivers + 1, FLAGS)
    const addresses = await crowd.start(receivers + 1)
    for (const kind of ['noise', 'tls'] as const) await bare[kind].open(kind, fleet.directory)
    const next = async (length: number) =>
      await ours(crowd, addresses, fleet, await makeUpgrade(fleet.keys, made, ballast(length), muchLater))
    // The first upgrade installs the object and warms up the peers.
    await next(2 ** 20)
    for (let round = 0; round < rounds; round++) {
      for (const kind of ['noise', 'tls'] as const) found[kind].push(await bare[kind].run(file, sha256))
      found.ours.push(await next(bytes))
    }
    return found
  } finally {
    await Promise.all([bare.noise.end(), bare.tls.end()])
    await fleet.close()
  }
}

/** Runs single rounds of another commit's benchmark and of this one. The order alternates, so that a drift favours neither. */
function compareWith(commit: string, receivers: number, directory: string): Record<string, Round[]> {
  const other = findInCheckout(checkOut(commit, join(directory, `${receivers}`)), 'test/rigs/bench/bundles.ts')
  const found: Record<string, Round[]> = { ours: [], [commit]: [] }
  const turns = Object.entries({ ours: import.meta.filename, [commit]: other })
  const options = ['--mib', `${mib}`, '--to', `${receivers}`, '--rounds', '1', '--json']
  for (let round = 0; round < rounds; round++)
    for (const [name, script] of turns.reverse())
      found[name]!.push(...JSON.parse(execFileSync(process.execPath, [script, ...options], { encoding: 'utf8' })).ours)
  return found
}

/** The last column is the ratio of our median to that of the first baseline. */
function tableOf(receivers: number, { ours, ...baselines }: Record<string, Round[]>): string {
  const digits = (value: number) => (value >= 100 ? value.toFixed(0) : value.toPrecision(3))
  const columns = [ours!, ...Object.values(baselines)]
  const lines = Object.entries(FIGURES).map(([figure, name]) => {
    const sorted = columns.map((all) => all.map((one) => one[figure as keyof Round]).sort((a, b) => a - b))
    const [own, baseline] = sorted.map((all) => all[all.length >> 1]!)
    const cells = sorted.map((all) => `${digits(all[all.length >> 1]!)} (${digits(all[0]!)} to ${digits(all.at(-1)!)})`)
    return [name, ...cells, (own! / baseline!).toFixed(2)]
  })
  const names = Object.keys(baselines).map((name) => HEADINGS[name] ?? name)
  return aligned([[`${mib} MiB, 1 to ${receivers}`, 'ours', ...names, `ours / ${names[0]}`], ...lines])
}

const directory = await mkdtemp(join(tmpdir(), 'upstart-bench-'))
try {
  const file = join(directory, 'raw')
  const contents = randomBytes(bytes)
  await writeFile(file, contents)
  const sha256 = createHash('sha256').update(contents).digest('hex')
  for (const receivers of values.to.split(',').map(Number)) {
    const found =
      values.against === undefined
        ? await compare(receivers, file, sha256)
        : compareWith(values.against, receivers, directory)
    console.log(values.json ? JSON.stringify({ mib, receivers, ...found }) : `${tableOf(receivers, found)}\n`)
  }
} finally {
  await rm(directory, { recursive: true })
}
