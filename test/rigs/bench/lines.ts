/**
 * `scripts/bench lines` measures the distribution of a bundle at different bandwidths, and compares it with the optimum. In the
 * optimum, each of N receivers downloads each of M pieces once, and the last receiver finishes after 1 + ⌊log₂ N⌋/M times the
 * upload time of the bundle.
 *
 * It measures simulated fleets, and real daemons with an upload limit.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { immediateSchedule } from '../../../sim/scenario.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { ballast, makeUpgrade } from '../../harness/sized-upgrades.ts'
import { upstart } from '../release-fixtures/programs.ts'
import { mundingerTime } from '../validation/law.ts'

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: 'simulated,real' },
    speeds: { type: 'string', default: '256,1000,10000,100000,1000000' },
    peers: { type: 'string', default: '300' },
    mib: { type: 'string', default: '40' },
    daemons: { type: 'string', default: '5' },
    'real-mib': { type: 'string' },
    json: { type: 'boolean', default: false }
  }
})
const CHECKOUT = join(import.meta.dirname, '../../..')
const PIECE_BYTES = 256 * 1024
/** A run is stopped after this multiple of the minimum time. */
const MOST_UPLOADS = 8
/** By default, real daemons get a bundle that takes one minute to upload. Its size is capped at what their CPUs can process in a minute. */
const REAL_MS = 60_000
const MOST_REAL_MIB = 128

interface Outcome {
  /** The total size of the pieces sent, in copies of the bundle per receiver. */
  copies: number
  /** The copies of the bundle that the source sent. This is not known for simulated fleets. */
  source?: number
  /** The time until the last peer has the bundle, as a multiple of the upload time, or undefined if some peers never got it. */
  uploads: number | undefined
  /** The number of receivers that have the bundle. */
  done: number
  receivers: number
  /** The size of the bundle. */
  mib: number
  pieces: number
}

const uploadMs = (bytes: number, kbits: number): number => (8 * bytes) / kbits

async function simulated(kbits: number, directory: string): Promise<Outcome> {
  const peers = Number(values.peers)
  const mib = Number(values.mib)
  const wholeMs = uploadMs(mib * 2 ** 20, kbits)
  const begunMs = 20_000
  const scenario = [
    `peers: ${peers}`,
    'start: formed',
    'groups: { size: 0 }',
    `bandwidth: { up: ${kbits}kbit/s, down: 1000Gbit/s }`,
    'writes: 0',
    'calls: { perSecond: 0 }',
    `duration: ${Math.ceil(begunMs + 240_000 + MOST_UPLOADS * wholeMs)}ms`,
    'upgrades:',
    `  - { at: ${begunMs}ms, bundle: ${mib}MiB, schedule: immediately }`
  ]
  await writeFile(join(directory, 'lines.yaml'), scenario.join('\n'))
  // A simulation that does not finish exits with an error, but still prints its figures.
  const run = await upstart({ release: CHECKOUT, directory, environment: {} }, 'sim', 'lines.yaml').catch(
    (error: { stdout?: string }) => JSON.parse(error.stdout ?? '')
  )
  const { fetched, messagesByKind } = run
  const pieces = Math.ceil((mib * 2 ** 20) / PIECE_BYTES)
  const isWhole = fetched.peers === peers
  return {
    copies: messagesByKind.piece / (peers - 1) / pieces,
    uploads: isWhole ? fetched.max / wholeMs : undefined,
    done: fetched.peers - 1,
    receivers: peers - 1,
    mib,
    pieces
  }
}

/** Whether an object in this phase has its bundle. */
const hasBundle = (phase = 'fetching'): boolean => phase !== 'waiting' && phase !== 'fetching'

const realMib = (kbits: number): number =>
  Number(values['real-mib'] ?? Math.min(MOST_REAL_MIB, Math.round((REAL_MS * kbits) / 8 / 2 ** 20)))

/** Measures real daemons on loopback, with an upload limit. */
async function real(kbits: number): Promise<Outcome> {
  const count = Number(values.daemons)
  const mib = realMib(kbits)
  const limit = Math.max(1, Math.round(kbits / 8.192))
  const fleet = await LiveFleet.create()
  try {
    const flags = ['--upload-limit', String(limit)]
    const names = Array.from({ length: count }, (_, index) => `p${index}`)
    for (const name of names) await fleet.spawn(name, 'g0', fleet.bootstrap, { flags })
    const clients = await Promise.all(fleet.daemons.map(({ addresses }) => fleet.client(addresses)))
    const statuses = () => Promise.all(clients.map((client) => client.status()))
    await until('all know each other', async () => (await statuses()).every(({ peers }) => peers.length === count))
    const upgrade = await makeUpgrade(fleet.keys, [], ballast(mib * 2 ** 20), immediateSchedule)
    const { length, pieces } = upgrade.envelope.content.bundle
    await clients[0]!.injectUpgrade(upgrade)
    const begunMs = performance.now()
    const wholeMs = length / (limit * 1.024)
    const countWhole = async () =>
      (await statuses()).filter(({ objects }) => hasBundle(objects['Register']?.phase)).length
    const endMs = begunMs + 240_000 + MOST_UPLOADS * wholeMs
    let done = 0
    // Poll rarely, because every status request costs the peers CPU time.
    for (; done < count && performance.now() < endMs; done = await countWhole()) await sleep(wholeMs / 50)
    const tookMs = performance.now() - begunMs
    const sent = (await statuses()).map(({ bundles }) => bundles.sentBytes)
    return {
      copies: sent.reduce((sum, one) => sum + one) / (count - 1) / length,
      source: sent[0]! / length,
      uploads: done === count ? tookMs / wholeMs : undefined,
      done: done - 1,
      receivers: count - 1,
      mib,
      pieces: pieces.length
    }
  } finally {
    await fleet.close()
  }
}

const speedOf = (kbits: number): string => {
  const [value, unit] =
    kbits >= 1e6 ? [kbits / 1e6, 'Gbit/s'] : kbits >= 1000 ? [kbits / 1000, 'Mbit/s'] : [kbits, 'kbit/s']
  return `${value} ${unit}`
}
const timeOf = ({ uploads, done, receivers }: Outcome): string =>
  uploads === undefined ? `never: ${receivers - done} of ${receivers} lack it` : uploads.toFixed(2)

const directory = await mkdtemp(join(tmpdir(), 'upstart-bench-'))
try {
  for (const kind of values.only.split(',')) {
    const isReal = kind === 'real'
    const peers = Number(isReal ? values.daemons : values.peers)
    const rows = [[`${kind}, to ${peers - 1} peers`, 'MiB', 'copies', 'uploads until the last', 'least']]
    for (const kbits of values.speeds.split(',').map(Number)) {
      const present = await (isReal ? real(kbits) : simulated(kbits, directory))
      const least = mundingerTime(present.receivers, present.pieces)
      if (values.json) console.log(JSON.stringify({ kind, kbits, least, present }))
      rows.push([speedOf(kbits), `${present.mib}`, present.copies.toFixed(2), timeOf(present), least.toFixed(2)])
    }
    if (!values.json) console.log(`${aligned(rows)}\n`)
  }
} finally {
  await rm(directory, { recursive: true })
}
