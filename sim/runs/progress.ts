/** Shows the progress of runs: as a bar on a terminal, and as occasional lines in a file or a pipe. */

import { createLogUpdate } from 'log-update'
import { formatCount } from '../../src/format.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import { formatElapsed } from '../format.ts'
import type { RunProgress } from './outcome.ts'
import { countByName } from './reason-names.ts'

const BAR_WIDTH = 24
const REDRAW_MS = 100
/** The time until the first line of progress in a file, and between further lines. A short run writes none. */
const FIRST_LINE_MS = 5_000
const LINE_MS = 10_000

/** The index under which the pilot run reports its progress. */
export const PILOT = -1

export interface ProgressDisplay {
  progress(index: number, progress: RunProgress): void
  ended(index: number): void
  done(): void
}

const silent: ProgressDisplay = { progress: () => {}, ended: () => {}, done: () => {} }

export function createProgressDisplay(stream: NodeJS.WriteStream, runs: number): ProgressDisplay {
  if (!stream.isTTY) return silent
  // Hiding the cursor would install signal handlers, and a run that never yields would then ignore Ctrl-C until it finishes.
  const draw = createLogUpdate(stream, { showCursor: true })
  const running = new Map<number, { progress: RunProgress; first: RunProgress; firstMs: number }>()
  let ended = 0
  let drawnMs = 0
  const redraw = () => {
    drawnMs = Date.now()
    const lines = [...running.values()].map(({ progress, first, firstMs }) => {
      const passedMs = drawnMs - firstMs
      return formatProgress(progress, passedMs > 0 ? ((progress.events - first.events) / passedMs) * 1000 : undefined)
    })
    draw([...lines, ...(runs > 1 ? [`${bar(ended / runs)} ${ended} of ${runs} runs`] : [])].join('\n'))
  }
  return {
    progress: (index, progress) => {
      const { first, firstMs } = running.get(index) ?? { first: progress, firstMs: Date.now() }
      running.set(index, { progress, first, firstMs })
      if (Date.now() - drawnMs >= REDRAW_MS) redraw()
    },
    ended: (index) => {
      if (index !== PILOT) ended += 1
      running.delete(index)
    },
    done: () => draw.clear()
  }
}

/** Writes a line now and then, for a stream on which a bar cannot be redrawn. @param now the wall clock in milliseconds */
export function createProgressLog(write: (line: string) => void, runs: number, now = Date.now): ProgressDisplay {
  const begunMs = now()
  let dueMs = begunMs + FIRST_LINE_MS
  let ended = 0
  const log = (describe: () => string): void => {
    if (now() < dueMs) return
    dueMs = now() + LINE_MS
    write(`upstart: after ${formatElapsed(now() - begunMs)}: ${describe()}\n`)
  }
  const nameRun = (index: number): string => {
    if (index === PILOT) return 'pilot run for the time estimate: '
    return runs > 1 ? `run ${index + 1} of ${runs}: ` : ''
  }
  return {
    progress: (index, progress) => log(() => `${nameRun(index)}${describeProgress(progress)}`),
    ended: (index) => {
      if (index === PILOT) return
      ended += 1
      if (ended < runs) log(() => `${ended} of ${runs} runs have finished`)
    },
    done: () => {}
  }
}

function describeProgress(progress: RunProgress): string {
  const { atMs, events, upgraded, peers } = progress
  if (events === 0) return `starting ${formatCount(peers, 'peer')}`
  const done = `${upgraded.toLocaleString('en')} of ${formatCount(peers, 'peer')} upgraded`
  return `${formatElapsed(atMs)} simulated · ${done}${timeLeft(progress)}${describeWait(progress)}`
}

/** Names the most common reason for which peers wait. */
function describeWait({ reasons = {} }: RunProgress): string {
  const [most] = Object.entries(countByName(reasons)).toSorted(([, a], [, b]) => b - a)
  return most === undefined ? '' : ` · ${most[1].toLocaleString('en')} waiting: ${most[0]}`
}

/** The remaining time is shown only if it exceeds `MIN_LEFT_MS`, and only once the fraction `MIN_PASSED` of the run is complete. */
const MIN_LEFT_MS = 10_000
const MIN_PASSED = 0.05

/** Estimates the remaining time, assuming that virtual time advances at a constant rate. */
function timeLeft({ atMs, endMs, tookMs }: RunProgress): string {
  const leftMs = (tookMs * (endMs - atMs)) / atMs
  return atMs <= endMs * MIN_PASSED || leftMs < MIN_LEFT_MS ? '' : ` · about ${formatDuration(leftMs)} left`
}

export function formatProgress(progress: RunProgress, eventsPerSecond: number | undefined): string {
  const { atMs, upgraded, peers, versions } = progress
  const speed = eventsPerSecond === undefined ? '' : ` · ${Math.round(eventsPerSecond).toLocaleString('en')} events/s`
  const held = Object.entries(versions).map(([version, count]) => `v${version}: ${count.toLocaleString('en')}`)
  const simulated = `${(atMs / 1000).toFixed(1)} s simulated`
  return `${bar(upgraded / peers)} ${simulated}${speed}${timeLeft(progress)} · ${held.join('  ') || 'starting'}`
}

const bar = (share: number): string => {
  const full = Math.round(Math.min(1, share) * BAR_WIDTH)
  return `${'█'.repeat(full)}${'░'.repeat(BAR_WIDTH - full)}`
}
