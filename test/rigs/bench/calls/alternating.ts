/** Runs contenders in turn within one run, so that other load on the machine affects them equally. */
import { readFile } from 'node:fs/promises'
import type { CallRequest } from '../../../../node/index.ts'
import { Worker } from '../../../harness/worker.ts'
import { median } from '../../demo/report.ts'
import type { Shape, Timed } from './caller.ts'

export type Caller = Worker<typeof import('./caller.ts')>
export const newCaller = (): Caller => new Worker(new URL('./caller.ts', import.meta.url))

export interface Contender {
  name: string
  side: Pick<Caller, 'call'>
  request?: CallRequest
  /** The ids of all processes that take part in a call. */
  pids: number[]
}

export type Measured = Timed & {
  /** The CPU time of all the contender's processes, in microseconds per call. */
  cpuUs: number
  /** The part of it that the first of those processes uses. Only `inTurns` measures it. */
  callerCpuUs?: number
}
/** Limits a measurement to `rounds` rounds, or fewer if `performance.now()` passes `endsAt`. At least one round always runs. */
export interface Pace {
  rounds: number
  endsAt: number
}

/** Divides the remaining time into `parts` equal parts, and returns the limit for the first part. */
export function share({ rounds, endsAt }: Pace, parts: number): Pace {
  const now = performance.now()
  return { rounds, endsAt: now + (endsAt - now) / parts }
}

export const isOver = ({ rounds, endsAt }: Pace, done: number): boolean =>
  done >= rounds || (done > 0 && performance.now() > endsAt)

/** Maps the name of each contender to its measurement in each round. */
export type Rounds = Map<string, Measured[]>

/** Measures the contenders, rotating their order in each round. An extra warm-up round runs first and is not counted. */
export async function inTurns(contenders: readonly Contender[], shape: Shape, pace: Pace): Promise<Rounds> {
  const measured: Rounds = new Map(contenders.map(({ name }) => [name, []]))
  for (let round = -1; !isOver(pace, round); round++) {
    for (let turn = 0; turn < contenders.length; turn++) {
      const { name, side, request, pids } = contenders[(turn + round + 1) % contenders.length]!
      const before = await spentUs(pids)
      const callerBefore = await spentUs(pids.slice(0, 1))
      const timed = await side.call.run(shape, request)
      const cpuUs = ((await spentUs(pids)) - before) / shape.calls
      const callerCpuUs = ((await spentUs(pids.slice(0, 1))) - callerBefore) / shape.calls
      if (round >= 0) measured.get(name)!.push({ ...timed, cpuUs, callerCpuUs })
    }
  }
  return measured
}

export interface Spread {
  median: number
  min: number
  max: number
}

export const spreadOf = (values: readonly number[]): Spread => ({
  median: median([...values]),
  min: Math.min(...values),
  max: Math.max(...values)
})

/** Applies `of` to the measurements of two contenders in each round, and returns the spread of the results. */
export const compared = (
  rounds: Rounds,
  ours: string,
  baseline: string,
  of: (ours: Measured, baseline: Measured) => number
): Spread => spreadOf(rounds.get(ours)!.map((one, index) => of(one, rounds.get(baseline)![index]!)))

/** Linux reports CPU time in hundredths of a second. */
const TICK_US = 10_000

/** Returns the total CPU time of the processes in microseconds, or NaN if the system has no /proc. */
export async function spentUs(pids: readonly number[]): Promise<number> {
  let ticks = 0
  for (const pid of pids) {
    const stat = await readFile(`/proc/${pid}/stat`, 'latin1').catch(() => '')
    // The program's name before these fields may contain spaces.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    ticks += Number(fields[11]) + Number(fields[12])
  }
  return ticks * TICK_US
}
