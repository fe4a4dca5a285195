/**
 * Measures the costs of individual operations between dedicated processes. None of these costs is taken from the
 * runs that are later compared.
 */
import type { ProcessorOptions } from '../../../sim/environment.ts'
import { immediateSchedule } from '../../../sim/scenario.ts'
import { type MadeUpgrade, makeUpgrade } from '../../harness/sized-upgrades.ts'
import { Worker } from '../../harness/worker.ts'
import { testFleet } from '../../src/upgrade/fleet.ts'
import { median } from './comparison.ts'

const newProbe = (): Worker<typeof import('./probe.ts')> => new Worker(new URL('./probe.ts', import.meta.url))
const PIECE_BYTES = 256 * 1024
const ENTRY_BYTES = 2_500
/**
 * The number of pieces in flight. A busy process gets more data per socket read, so it spends less CPU time per piece than a
 * process that waits for each piece.
 */
const ABREAST = 4
/** Broadcasts are measured in several batches, because their cost varies by a third from one second to the next. */
const BATCHES = 7

/** All costs are milliseconds of CPU time, except `delayMs`, which is the network delay. */
export type Costs = { delayMs: number } & Pick<
  ProcessorOptions,
  'sendMs' | 'receiveMs' | 'sendKibMs' | 'receiveKibMs' | 'copyMs' | 'openMs' | 'storeKibMs' | 'unpackKibMs'
>

type Probe = ReturnType<typeof newProbe>['call']

/** @param scale a factor for the number of repetitions: 1 for real measurements, and less for tests */
export async function measureCosts(scale = 1): Promise<Costs> {
  const probes = [newProbe(), newProbe(), newProbe()]
  const [here, there, third] = probes.map(({ call }) => call) as [Probe, Probe, Probe]
  const times = (count: number) => Math.max(4, Math.round(count * scale))
  try {
    const fleet = testFleet()
    await here.open(fleet.trust.fleet)
    const { peer, addresses } = await there.open(fleet.trust.fleet)
    await here.connect(peer, addresses)
    /** Returns the CPU time at each end, and the elapsed time, per operation. */
    const each = async (count: number, work: () => Promise<unknown>) => {
      const before = await Promise.all([here.cpuMs(), there.cpuMs()])
      const begunMs = performance.now()
      await work()
      const wallMs = (performance.now() - begunMs) / count
      const after = await Promise.all([here.cpuMs(), there.cpuMs()])
      return { here: (after[0] - before[0]) / count, there: (after[1] - before[1]) / count, wallMs }
    }
    const exchange = (count: number, bytes: number, abreast = 1) =>
      each(count, () => here.exchange(peer, count, bytes, abreast))
    // Warm up the JIT first, to match a fleet that has been running for a while.
    await exchange(times(2000), 0)
    const short = await exchange(times(3000), 0)
    await exchange(times(40), PIECE_BYTES, ABREAST)
    const long = await exchange(times(400), PIECE_BYTES, ABREAST)
    const publish = (count: number) => each(count, () => here.publish(count, ENTRY_BYTES, 3))
    const copyThere = async (): Promise<number> => {
      await publish(times(300))
      const batches: number[] = []
      for (let batch = 0; batch < BATCHES; batch++) batches.push((await publish(times(200))).there)
      return median(batches)
    }
    const made: MadeUpgrade[] = []
    while (made.length < times(200)) await makeUpgrade(fleet, made, new Map(), immediateSchedule)
    const entries = made.map(({ envelope }) => envelope.bytes)
    for (const { call } of probes) await call.verify(fleet.rootBytes, entries)
    const copyMs = await copyThere()
    // A third process forwards each broadcast, so that the receiver gets it twice.
    const other = await third.open(fleet.trust.fleet)
    for (const probe of [here, there]) await probe.connect(other.peer, other.addresses)
    const copiesMs = await copyThere()
    const parts = await here.disk(times(25))
    const endMs = (short.here + short.there) / 4
    const againMs = Math.min(copyMs, Math.max(0, copiesMs - copyMs - endMs))
    const kib = PIECE_BYTES / 1024
    return {
      delayMs: Math.max(0.02, short.wallMs / 2 - 2 * endMs),
      sendMs: endMs,
      receiveMs: endMs,
      // A piece is read and verified before it is sent.
      sendKibMs: Math.max(0, long.here - short.here) / kib + parts.read!,
      receiveKibMs: Math.max(0, long.there - short.there) / kib,
      copyMs: againMs,
      openMs: copyMs - againMs,
      storeKibMs: parts.store!,
      unpackKibMs: parts.unpack!
    }
  } finally {
    await Promise.all(probes.map((probe) => probe.end()))
  }
}
