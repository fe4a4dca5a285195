/** Merges the results of shards. It refuses runs of different experiments, and finds the runs that are missing. */
import { globSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { Refusal } from '../../src/errors.ts'
import { formatCount } from '../../src/format.ts'
import { quoteWords } from '../../src/shell-words.ts'
import { malformed, parseJson, readText } from '../scenario-file/input-files.ts'
import { isKnownCommit } from './git-commit.ts'
import { inputsSchema, MAX_RUNS, release, type Study, studySchema } from './identity.ts'
import { NO_CURVES, type Outcome, type Run } from './outcome.ts'
import { formatVariant } from './statistics.ts'

/** A run that a study has written, and that therefore says what it was made from. */
type StudyRun = Run & { outcome: Required<Pick<Outcome, 'inputs' | 'study'>> }

export interface Merged {
  /** The runs, ordered by variant and then by seed, as a single process would have run them. */
  runs: Run[]
  /** The reasons why the runs might not belong together. */
  doubts: string[]
  /** For each incomplete study, how many runs it lacks and how to get them. */
  missing: string[]
}

/**
 * Merges the runs in files, and in the `.jsonl` files of directories and their subdirectories.
 * @throws Refusal Malformed if a file is damaged or from another release, if there are no runs, or if they belong to different experiments
 */
export async function mergeRuns(paths: readonly string[]): Promise<Merged> {
  const found = withSizes(await readRuns(paths))
  if (found.length === 0)
    throw new Refusal('Malformed', `there are no runs in ${paths.join(', ')}`, {
      fix: 'run the shards with --resume, --json or --out'
    })
  refuseMixture(found)
  const runs = new Map<string, Run>()
  for (const { file, run } of found) {
    const { variant, seed, trace } = run.outcome
    const key = JSON.stringify([variant, seed])
    const known = runs.get(key)
    if (known !== undefined && known.outcome.trace !== trace) {
      const problem = `seed ${seed} has a different result in another file, so the shards used different commits or scenarios`
      throw malformed(file, problem, 'run the shards again')
    }
    runs.set(key, run)
  }
  for (const { outcome } of runs.values()) {
    const missing = NEEDED.find((name) => outcome[name] === undefined)
    if (missing !== undefined)
      throw new Refusal('Malformed', `the result for seed ${outcome.seed} has no "${missing}" field`, {
        fix: 'run its shard again'
      })
  }
  /** For each variant, the number of its first run. */
  const order = new Map<string, number>()
  for (const { outcome } of runs.values()) {
    const key = JSON.stringify(outcome.variant)
    order.set(key, Math.min(order.get(key) ?? Number.POSITIVE_INFINITY, outcome.run.number))
  }
  const ranked = [...runs.values()].map((run) => ({ run, variant: order.get(JSON.stringify(run.outcome.variant))! }))
  ranked.sort((a, b) => a.variant - b.variant || a.run.outcome.seed - b.run.outcome.seed)
  const outcomes = found.map(({ run }) => run.outcome)
  return {
    runs: ranked.map(({ run }) => run),
    doubts: listDoubts(found),
    missing: listMissing(outcomes)
  }
}

interface Found {
  file: string
  run: StudyRun
}

async function readRuns(paths: readonly string[]): Promise<Found[]> {
  const found: Found[] = []
  for (const path of paths) {
    for (const file of await listFiles(path)) {
      const text = await readText(file, 'pass the output files of the shards')
      for (const run of parseRuns({ file, text })) found.push({ file, run })
    }
  }
  return found
}

async function listFiles(path: string): Promise<string[]> {
  // An unusable path is reported by `readText`.
  const stats = await stat(path).catch(() => undefined)
  if (stats?.isDirectory() !== true) return [path]
  const names = globSync(['*.jsonl', '*/*.jsonl'], { cwd: path })
  return names.sort().map((name) => join(path, name))
}

/** Skips the lines that contain no run, and the unfinished last line that a killed shard may leave. @throws Refusal Malformed */
export function parseRuns({ file, text }: { file: string; text: string }): StudyRun[] {
  const lines = text.split('\n')
  const last = lines.at(-1)!
  if (last.startsWith('{') && !isJson(last)) lines.pop()
  return lines.flatMap((line, index) =>
    line.trim() === '' ? [] : (parseRun(line, `${file}: line ${index + 1}`) ?? [])
  )
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch (error) {
    if (error instanceof SyntaxError) return false
    throw error
  }
}

/** Lists what a run was made from. All runs that have the same subject must agree on its value. */
function listInputs({ inputs, variant }: StudyRun['outcome']): [subject: string, value: string][] {
  const swept = Object.keys(variant).length === 0 ? '' : ` for ${formatVariant(variant)}`
  return [
    ['the scenario', inputs.scenario],
    ...Object.entries(inputs.files).map(([name, hash]): [string, string] => [`the contents of ${name}`, hash]),
    [`the options or their files${swept}`, inputs.settings]
  ]
}

function refuseMixture(found: readonly Found[]): void {
  const seen = new Map<string, { value: string; file: string }>()
  for (const { file, run } of found) {
    for (const [subject, value] of listInputs(run.outcome)) {
      const first = seen.getOrInsert(subject, { value, file })
      if (first.value === value) continue
      throw new Refusal('Malformed', `${first.file} and ${file} belong to experiments that differ in ${subject}`, {
        fix: 'merge each experiment separately, or remove the outdated results and run their shards again'
      })
    }
  }
}

function listDoubts(found: readonly Found[]): string[] {
  const commits = new Set(found.map(({ run }) => run.outcome.commit).filter(isKnownCommit))
  return commits.size > 1 ? [`the runs were made by different commits of upstart-peer: ${[...commits].join(', ')}`] : []
}

function listMissing(outcomes: readonly StudyRun['outcome'][]): string[] {
  return [...Map.groupBy(outcomes, ({ study }) => study.id).values()].flatMap((own) => {
    // Any number of shards covers the study, and the highest one repeats the fewest runs.
    const { study, run } = own.reduce((a, b) => (b.study.shards > a.study.shards ? b : a))
    const present = new Set(own.map((one) => one.run.number))
    const absent = Array.from({ length: run.of }, (_, index) => index).filter((index) => !present.has(index + 1))
    return absent.length === 0 ? [] : [`${describeMissing(absent.length, run.of)}; ${adviseShards(study, absent)}`]
  })
}

const describeMissing = (runs: number, of: number): string =>
  `${formatCount(runs, 'run')} of ${of.toLocaleString('en')} ${runs === 1 ? 'is' : 'are'} missing`

/** @param absent the zero-based numbers of the missing runs */
function adviseShards({ args, shards, firstTask }: Study, absent: readonly number[]): string {
  const indexes = [...new Set(absent.map((at) => at % shards))].sort((a, b) => a - b)
  const numbers = (first: number): number[] => indexes.map((index) => first + index)
  const resumes = args.some((word) => /^--resume(=|$)/.test(word))
  const output = resumes ? '' : ` --json > shard-$i-of-${shards}.jsonl`
  const command = `${quoteWords(['upstart', 'sim', ...args])} --shard $i/${shards}${output}`
  const submit = firstTask === undefined ? '' : `submit the job again with --array=${numbers(firstTask).join(',')}, or `
  const then = resumes ? '' : ', and merge its files too'
  return `${submit}run this where the study ran${then}:\n  for i in ${numbers(1).join(' ')}; do ${command}; done`
}

/** If the runs have different fleet sizes because of `--peers`, treats them as a sweep over `peers`. */
function withSizes(all: Found[]): Found[] {
  // Random scenarios (those with a summary) always differ in size, so they do not count as a sweep.
  const isSwept = all.some(({ run: { outcome } }) => 'peers' in outcome.variant || outcome.summary !== '')
  if (isSwept || new Set(all.map(({ run }) => run.outcome.peers)).size <= 1) return all
  return all.map(({ file, run }) => {
    const variant = { ...run.outcome.variant, peers: String(run.outcome.peers) }
    return { file, run: { ...run, outcome: { ...run.outcome, variant } } }
  })
}

/** The fields without which a result counts as damaged. */
const NEEDED = [
  'scenario',
  'variant',
  'seed',
  'peers',
  'informed',
  'fetched',
  'upgraded',
  'availability',
  'messages',
  'violations',
  'stuck'
] as const

const identitySchema = z.object({
  run: z.object({ number: z.int().min(1), of: z.int().min(1).max(MAX_RUNS) }),
  variant: z.record(z.string(), z.string()),
  inputs: inputsSchema,
  study: studySchema
})

function parseRun(line: string, where: string): StudyRun | undefined {
  const fix = 'run this shard again'
  const value = parseJson(where, line, fix) as (Omit<Partial<Run>, 'outcome'> & { outcome?: Outcome | string }) | null
  // In `runs.jsonl`, the field `outcome` holds the outcome object. In `--json` output, the whole line is the outcome object,
  // and its field `outcome` is a string.
  const outcome = typeof value?.outcome === 'object' ? value.outcome : (value as Partial<Outcome> | null)
  if (typeof outcome?.trace !== 'string') return undefined
  // The same seed gives another trace in another release, so such runs are not samples of one experiment.
  if (outcome.inputs?.release !== release) {
    const writer = outcome.inputs?.release ?? '0.8.0 or earlier'
    const problem = `this result is from upstart-peer ${writer}, but this is ${release}`
    throw malformed(where, problem, 'run this shard again, or merge with the release that ran it')
  }
  const { error } = identitySchema.safeParse(outcome)
  if (error !== undefined) throw malformed(where, `the field "${error.issues[0]!.path.join('.')}" is damaged`, fix)
  // In an outcome object, the field `peers` is their number.
  const peers = typeof value?.peers === 'object' ? { peers: value.peers } : {}
  return { outcome: outcome as StudyRun['outcome'], curves: value?.curves ?? NO_CURVES, ...peers }
}
