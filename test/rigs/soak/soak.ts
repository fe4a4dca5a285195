/** Repeatedly upgrades real peers under load, and measures how fast the daemons' resource usage grows. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Generator } from '../../../src/prng.ts'
import { LiveFleet } from '../../harness/fleet.ts'
import { groupsOfThree, UpgradeLoop } from '../chaos/upgrade-loop.ts'

/** The resource usage of a process at one moment. The time is in milliseconds since the process started, and sizes are in KiB. */
export interface Sample {
  atMs: number
  heapKb: number
  rssKb: number
  handles: number
  descriptors: number
}
export const MEASURES = ['heapKb', 'rssKb', 'handles', 'descriptors'] as const
export type Measure = (typeof MEASURES)[number]

export interface SoakReport {
  upgrades: number
  minutes: number
  acknowledged: number
  lost: string[]
  failures: [text: string, count: number][]
  /** The samples of each daemon, starting when all daemons ran version 1. */
  samples: Sample[][]
}

const SAMPLER = import.meta.resolve('./sampler.ts')

/** Returns the growth per minute, from a least-squares fit. @throws Error if there are fewer than two samples */
export function slope(samples: readonly Sample[], measure: Measure): number {
  if (samples.length < 2) throw new Error(`${samples.length} samples have no slope`)
  const mean = (of: (sample: Sample) => number) => samples.reduce((sum, one) => sum + of(one), 0) / samples.length
  const atMs = mean((one) => one.atMs)
  const value = mean((one) => one[measure])
  const spread = mean((one) => (one.atMs - atMs) ** 2)
  return (mean((one) => (one.atMs - atMs) * (one[measure] - value)) / spread) * 60_000
}

/** Runs upgrades until `minutes` have passed, and finishes the upgrade that is then in progress. */
export async function soak(
  { minutes, peers, sampleMs }: { minutes: number; peers: number; sampleMs: number },
  say: (line: string) => void
): Promise<SoakReport> {
  const fleet = await LiveFleet.create()
  const fileOf = (name: string) => join(fleet.directory, `${name}.samples`)
  const inits = groupsOfThree(peers).map((one) => {
    const settings = { UPSTART_SOAK_SAMPLES: fileOf(one.name), UPSTART_SOAK_EVERY_MS: String(sampleMs) }
    return { ...one, environment: { NODE_OPTIONS: `--import=${SAMPLER}`, ...settings } }
  })
  const samples = () => Promise.all(inits.map(({ name }) => read(fileOf(name))))
  const run = async (): Promise<SoakReport> => {
    const loop = await UpgradeLoop.start(fleet, inits, new Generator(1), { workersForEachPeer: 1, pauseMs: 400 })
    await loop.release(1)
    const before = await samples()
    const begunMs = performance.now()
    const took = () => (performance.now() - begunMs) / 60_000
    let version = 1
    while (took() < minutes) {
      version += 1
      await loop.release(version)
      await loop.reach(version)
      say(`${took().toFixed(1).padStart(6)} min  ${await loop.audit(version)}`)
    }
    const { ledger, failures } = loop.load
    return {
      ...{ upgrades: version - 1, minutes: took(), acknowledged: ledger.acknowledged },
      ...{ lost: [...ledger.wrong.values()], failures: [...failures] },
      samples: (await samples()).map((all, at) => all.slice(before[at]!.length))
    }
  }
  try {
    return await fleet.processes.guard(run())
  } finally {
    await fleet.close()
  }
}

async function read(path: string): Promise<Sample[]> {
  const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    // The daemon has not written a sample yet.
    if (error.code === 'ENOENT') return ''
    throw error
  })
  const lines = text.split('\n').filter((line) => line.endsWith('}'))
  return lines.map((line) => JSON.parse(line) as Sample)
}
