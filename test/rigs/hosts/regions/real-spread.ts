/** Measures how long real peers take to spread a bundle. */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { writeUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { ballast, type MadeUpgrade, makeUpgrade, muchLater } from '../../../harness/sized-upgrades.ts'
import type { RegionalFleet } from './regional-fleet.ts'

/** The fleet is idle for this long before each bundle. */
const REST_MS = 10_000

/** The times from the acceptance of an upgrade until half and all of the peers had unpacked its bundle. */
export interface Spread {
  halfMs: number
  allMs: number
}

/** @param timesMs the time of each peer, in ascending order */
export const spreadOf = (timesMs: ArrayLike<number>): Spread => ({
  halfMs: timesMs[Math.ceil(timesMs.length / 2) - 1]!,
  allMs: timesMs[timesMs.length - 1]!
})

export const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`

/** Spreads several bundles of random bytes in turn. The peers do not start them, which would only measure the CPUs. */
export async function measureSpreads(
  real: RegionalFleet,
  rounds: number,
  say: (line: string) => void
): Promise<Spread[]> {
  const made: MadeUpgrade[] = []
  // An empty bundle makes the peers load their code for downloads.
  await spreadBundle(real, made, 0)
  const spreads: Spread[] = []
  while (spreads.length < rounds) {
    await delay(REST_MS)
    const describeLoad = real.watchLoad()
    const [spread, roundTrips] = await Promise.all([
      spreadBundle(real, made, real.layout.bundleBytes),
      real.describeRoundTrips()
    ])
    say(
      `half of the peers after ${seconds(spread.halfMs)}, all after ${seconds(spread.allMs)}; ${describeLoad()}; ${roundTrips}`
    )
    spreads.push(spread)
  }
  return spreads
}

async function spreadBundle(real: RegionalFleet, made: MadeUpgrade[], bytes: number): Promise<Spread> {
  const { envelope, piece } = await makeUpgrade(real.fleet.keys, made, ballast(bytes), muchLater)
  const { sha256, length, pieces } = envelope.content.bundle
  const file = join(real.fleet.directory, `${made.length}.upgrade`)
  await writeUpgradeFile(file, envelope.bytes, await Promise.all(pieces.map((_, index) => piece(index))), length)
  await real.operator.injectUpgrade(file)
  await real.until('all peers have the bundle', () => real.count('fetched', sha256) === real.peers.size)
  const acceptedMs = real.moments('informed', made.length)[0]!.at
  return spreadOf(real.moments('fetched', sha256).map(({ at }) => at - acceptedMs))
}
