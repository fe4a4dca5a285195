/** Counts the peers of a simulated fleet that try a version which fails on some or all of them. */
import { Simulator } from '../../sim/fleet/simulator.ts'
import type { Machine } from '../../sim/machine/machine.ts'
import { hash53 } from '../../sim/names.ts'
import { type Action, type Fault, type Scenario, scenario } from '../../sim/scenario.ts'
import type { Schedule } from '../../src/schedule/schedule.ts'

const MINUTE_MS = 60_000
/** Every peer knows of the first failure within a minute, so the peers' decisions are final after this time. */
const SETTLED_MS = 5 * MINUTE_MS

export interface BadVersion {
  peers: number
  schedule: Schedule
  /** Determines on which peers the version fails, and which peer goes first. @default 5 */
  seed?: number
  /** The fraction of peers on which the version fails. @default 1 */
  share?: number
  /** Whether the peer with the lowest place, and all peers with a place below 0.1%, stay offline during the upgrade. */
  areFirstOff?: boolean
  /** Whether the bundle has 20 MB and takes more than ten minutes to spread. */
  isSlow?: boolean
}

/**
 * @returns the number of peers that stopped their object for the upgrade, or were about to, within an hour. If the version
 * fails everywhere, the count ends a few minutes after the first failure.
 */
export function countTries({ seed = 5, peers, schedule, ...version }: BadVersion): number {
  const { share = 1, areFirstOff = false, isSlow = false } = version
  const calm = scenario({ seed, peers, groupSize: 0, strict: false, history: 0, start: 'formed', startMs: 0 })
  const [install] = calm.actions
  const size = isSlow ? { pieces: 20, pieceBytes: 1024 ** 2 } : {}
  const upgrade = { ...install!, atMs: MINUTE_MS, schedule, broken: share, ...size } as Action
  const line = { where: {}, upBytesPerMs: 30, downBytesPerMs: 30 }
  const bad: Scenario = {
    ...calm,
    writesPerSecond: 0,
    bandwidth: isSlow ? [line] : [],
    actions: [install!, upgrade],
    durationMs: 61 * MINUTE_MS
  }
  return triesIn({ ...bad, faults: areFirstOff ? firstOff(bad) : [] }, share === 1)
}

function triesIn(bad: Scenario, endsEarly: boolean): number {
  const tried = new Set<number>()
  let firstMs = Number.POSITIVE_INFINITY
  const simulator = new Simulator(bad, {})
  for (const machine of simulator.machines) {
    const { onRuns } = machine
    machine.onRuns = (version) => {
      if (version === 2) {
        firstMs = Math.min(firstMs, simulator.kernel.now)
        tried.add(machine.index)
      }
      onRuns.call(machine, version)
    }
  }
  let endMs = bad.durationMs
  for (let atMs = MINUTE_MS; atMs <= endMs; atMs += MINUTE_MS) {
    simulator.advance(atMs)
    if (endsEarly && tried.size > 0) endMs = Math.min(endMs, firstMs + SETTLED_MS)
  }
  return tried.size
}

/** Places are derived from the entry, which is the same in each run. */
function firstOff(bad: Scenario): Fault[] {
  const simulator = new Simulator(bad, {})
  simulator.advance(MINUTE_MS + 1)
  const { hash } = simulator.world.entries[1]!
  const place = ({ id }: Machine): number => hash53(`${hash}/${id}`) / 2 ** 53
  return simulator.machines
    .toSorted((a, b) => place(a) - place(b))
    .filter((one, at) => at === 0 || place(one) < 0.001)
    .map(({ index }) => ({ atMs: MINUTE_MS / 2, what: 'crash', node: index, downMs: 1e9 }))
}
