/**
 * `scripts/bench pause [--only CASE,…] [--rounds N] [--scale SHARE] [--within DIRECTORY]` measures an object's downtime during
 * an upgrade or a backup, while clients write to it. The cases differ in the size of the state and in how the state is
 * converted. They run in turn, and each is compared with an empty state and with the startup time of a bare Node process. The
 * benchmark fails if a write is lost.
 */
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { median } from '../demo/report.ts'
import { spreadOf } from './calls/alternating.ts'
import { atMost, printed, type Row } from './calls/table.ts'
import { TOPICS } from './calls/topics.ts'
import { type Measured, PauseRuns, type State, type Step } from './pause/runs.ts'

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    /** The number of rounds for cases that have a target. Informational cases run fewer rounds. */
    rounds: { type: 'string', default: '9' },
    /** A factor for the sizes below. Use a small factor for a quick run. */
    scale: { type: 'string', default: '1' },
    writes: { type: 'string', default: '200' },
    /** The directory for the peer's data, which needs 25 GB. The usual temporary directory is often in memory. */
    within: { type: 'string', default: '/var/tmp' }
  }
})
const [rounds, scale, writes] = [values.rounds, values.scale, values.writes].map(Number) as [number, number, number]

const EMPTY: State = { entries: 0, files: 0, fileMib: 0 }
const TENTH: State = { ...EMPTY, entries: Math.round(100_000 * scale) }
const LARGE: State = { ...EMPTY, entries: Math.round(1_000_000 * scale) }
const FILES: State = { entries: 0, files: Math.max(10, Math.round(1000 * scale)), fileMib: 1 }
const EMPTY_PROGRAM: State = { ...EMPTY, isOfProgram: true }
const PROGRAM: State = { ...FILES, isOfProgram: true }
const FILE: State = { entries: 0, files: 1, fileMib: Math.ceil(10_000 * scale) }

interface Case {
  state: State
  step: Step
  /** The maximum number of runs. By default, the case runs in every round. */
  times?: number
  changedFiles?: number
}

/** `undo` is not a separate case. It runs after each of the first few runs of `form`. */
const CASES = {
  'empty-form': { state: EMPTY, step: 'form' },
  form: { state: LARGE, step: 'form' },
  'tenth-form': { state: TENTH, step: 'form', times: 3 },
  hand: { state: LARGE, step: 'hand', times: 1 },
  empty: { state: EMPTY, step: 'same' },
  same: { state: LARGE, step: 'same', times: 3 },
  files: { state: FILES, step: 'same', changedFiles: 10 },
  'empty-program': { state: EMPTY_PROGRAM, step: 'program-same' },
  program: { state: PROGRAM, step: 'program-same', changedFiles: 10 },
  'empty-backup': { state: EMPTY, step: 'backup' },
  backup: { state: LARGE, step: 'backup' },
  file: { state: FILE, step: 'same', times: 1 },
  'changed-file': { state: FILE, step: 'same', times: 1, changedFiles: 1 }
} satisfies Record<string, Case>
type Name = keyof typeof CASES | 'undo'
const UNDONE = 3

const NAMES = [...Object.keys(CASES), 'undo', 'trivial']
const chosen = values.only?.split(',') ?? NAMES
const isValid = chosen.every((name) => NAMES.includes(name)) && [rounds, scale, writes].every((one) => one > 0)
if (!isValid || (chosen.includes('undo') && !chosen.includes('form'))) {
  const usage = 'scripts/bench pause [--only CASE,…] [--rounds N] [--scale SHARE] [--writes N] [--within DIRECTORY]'
  console.error(`usage: ${usage}; cases: ${NAMES.join(', ')}; undo needs form`)
  process.exit(2)
}

const found = new Map<string, Measured[]>()

async function measureAll(bench: PauseRuns): Promise<void> {
  const cases = Object.entries<Case>(CASES).filter(([name]) => chosen.includes(name))
  const runs = Array.from({ length: rounds }, (_, round) =>
    cases.filter(([, { times = rounds }]) => round < times).map(([name, one]) => ({ ...one, name, round }))
  ).flat()
  for (const [at, { name, round, state, step, changedFiles = 0 }] of runs.entries()) {
    const isUndone = name === 'form' && round < UNDONE && chosen.includes('undo')
    const isLast = runs.slice(at + 1).every((later) => later.state !== state)
    const measured = await bench.run(state, isUndone ? [step, 'undo'] : [step], { writes, changedFiles, isLast })
    for (const [index, one] of measured.entries()) {
      const of = index === 0 ? name : 'undo'
      found.set(of, [...(found.get(of) ?? []), one])
      process.stderr.write(
        `round ${round + 1}, ${of}: away for ${one.awayMs.toFixed(1)} ms after ${one.tookMs.toFixed(0)} ms\n`
      )
    }
  }
}

function p99(all: readonly number[]): number {
  return all.toSorted((a, b) => a - b)[Math.floor(0.99 * all.length)] ?? Number.NaN
}

/** Compares each run of a case with the median of a baseline case. Returns no rows unless both cases ran. */
function compared(name: Name, baseline: Name, figure: 'awayMs' | 'tookMs' | 'peakMib', target?: number): Row[] {
  const ours = found.get(name)
  const theirs = found.get(baseline)
  if (ours === undefined || theirs === undefined) return []
  const ratio = spreadOf(ours.map((one) => one[figure] / median(theirs.map((other) => other[figure]))))
  const what = `${{ awayMs: 'pause', tookMs: 'whole time', peakMib: 'memory of the conversion' }[figure]}: ${name}`
  return [
    { what, baseline, ...(target === undefined ? { target: '', found: ratio, unit: '×' } : atMost(target, ratio)) }
  ]
}

function callsMeanwhile(): Row[] {
  const ratios = found.get('form')?.map(({ meanwhileMs, quietMs }) => p99(meanwhileMs) / p99(quietMs))
  return ratios === undefined
    ? []
    : [{ what: 'p99 of calls: form', baseline: 'in quiet', ...atMost(2, spreadOf(ratios)) }]
}

function figuresOf([name, runs]: [string, Measured[]]): string[] {
  const of = (figure: (one: Measured) => number, digits: number) => median(runs.map(figure)).toFixed(digits)
  const { min, max } = spreadOf(runs.map(({ awayMs }) => awayMs))
  return [
    name,
    `${runs.length}`,
    `${of(({ awayMs }) => awayMs, 0)} (${min.toFixed(0)} to ${max.toFixed(0)})`,
    of(({ awayMs, startMs }) => awayMs / startMs, 2),
    of(({ tookMs }) => tookMs / 1000, 1),
    of(({ quietMs }) => p99(quietMs), 1),
    of(({ meanwhileMs }) => p99(meanwhileMs), 1),
    of(({ meanwhileMs }) => Math.max(0, ...meanwhileMs), 0),
    of(({ peakMib }) => peakMib, 0)
  ]
}

const bench = await PauseRuns.in(values.within)
await measureAll(bench).finally(() => bench.close())
const trivial = chosen.includes('trivial')
  ? await TOPICS['upgrade']!({ rounds, endsAt: Number.POSITIVE_INFINITY })
  : undefined
const rows = [
  ...compared('form', 'empty-form', 'awayMs', 1.5),
  ...compared('hand', 'empty-form', 'awayMs'),
  ...compared('same', 'empty', 'awayMs'),
  ...callsMeanwhile(),
  ...compared('form', 'tenth-form', 'peakMib', 1.1),
  ...compared('files', 'empty', 'awayMs', 2),
  ...compared('program', 'empty-program', 'awayMs', 2),
  ...compared('file', 'empty', 'awayMs'),
  ...compared('changed-file', 'empty', 'awayMs'),
  ...compared('backup', 'empty-backup', 'awayMs', 2),
  ...compared('undo', 'form', 'awayMs'),
  ...compared('undo', 'form', 'tookMs'),
  ...(trivial?.rows ?? [])
]
const heads = [
  'case',
  'runs',
  'away, ms',
  '× a start of node',
  'in all, s',
  'p99 in quiet, ms',
  'meanwhile',
  'longest',
  'memory, MiB'
]
console.log(`${printed(rows, [])}\n\n${aligned([heads, ...[...found].map(figuresOf)])}`)
