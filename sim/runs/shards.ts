/** Splits a study across several processes, and finds out which share is this process's. */
import { Refusal } from '../../src/errors.ts'
import type { SavedRuns, TaskArray } from './saved-runs.ts'

/** One of `count` shards. `index` is zero-based. */
export interface Shard {
  index: number
  count: number
  /** The number of the first task of a Slurm array, if that has been saved. */
  firstTask?: number
}

export const WHOLE: Shard = { index: 0, count: 1 }

const wholeIn = (text: string | undefined): number | undefined =>
  text !== undefined && /^\d{1,9}$/.test(text) ? Number(text) : undefined

/** Parses a shard such as `2/8`, which is the second of eight. @throws Refusal Usage */
export function parseShard(text: string): Shard {
  const [index, count, ...more] = text.split('/').map(wholeIn)
  if (index === undefined || count === undefined || more.length > 0 || index < 1 || index > count)
    throw new Refusal('Usage', `--shard ${text}: expected I/N with I between 1 and N, such as 2/8`)
  return { index: index - 1, count }
}

/**
 * Returns the shard that a batch system has assigned to this process. A Kubernetes Indexed Job numbers its pods from 0 but does
 * not expose their count, so its manifest has to pass `completions` as JOB_COMPLETIONS. Without that and without `--resume`,
 * each pod runs a study of its own, for example with other seeds.
 * @throws Refusal Usage if the share is unclear
 */
export function assignedShard(environment: NodeJS.ProcessEnv, saved?: SavedRuns): Shard {
  const index = wholeIn(environment['JOB_COMPLETION_INDEX'])
  const count = wholeIn(environment['JOB_COMPLETIONS'])
  if (index === undefined) return slurmShard(environment, saved)
  if (count === undefined && saved === undefined) return WHOLE
  if (count !== undefined && index < count) return { index, count }
  throw new Refusal('Usage', `pod ${index} of this Indexed Job cannot tell its share of the runs`, {
    fix: "set JOB_COMPLETIONS to the Job's completions, or add --shard I/N"
  })
}

/**
 * Slurm describes only the current submission, so `--array=3,7` looks like an array of two tasks. The shares are therefore those
 * of the array that began the study. If that has not been saved, an array counts as whole only if it counts up from 0 or 1.
 */
function slurmShard(environment: NodeJS.ProcessEnv, saved: SavedRuns | undefined): Shard {
  const read = (name: string): number | undefined => wholeIn(environment[`SLURM_ARRAY_TASK_${name}`])
  const task = read('ID')
  if (task === undefined) return WHOLE
  const submitted: TaskArray = { first: read('MIN') ?? 0, count: read('COUNT') ?? 0 }
  const last = Math.max(task, read('MAX') ?? 0)
  const earlier = saved?.findArray()
  const { first, count } = earlier ?? submitted
  const fits = submitted.first >= first && last < first + count
  if (!fits || first > 1) {
    const why = earlier
      ? `the study began with the tasks ${first} to ${first + count - 1}`
      : 'its array may be a part of an earlier one'
    throw new Refusal('Usage', `Slurm task ${task} cannot tell its share of the runs, because ${why}`, {
      fix: 'add --shard I/N, such as --shard $SLURM_ARRAY_TASK_ID/10 if the whole array is 1-10'
    })
  }
  if (earlier === undefined) saved?.saveArray(submitted)
  return { index: task - first, count, ...(saved && { firstTask: first }) }
}

/** Assigns runs to shards round-robin. Adjacent runs are usually of the same variant and take equally long, so this balances the shards. */
export const runsOfShard = <T>(all: readonly T[], { index, count }: Shard): T[] =>
  all.filter((_, at) => at % count === index)

/** Removes the options that differ between the shards of a study. */
export function sharedArguments(args: readonly string[]): string[] {
  const isOwn = (word: string): boolean => /^--(shard|out|json)(=|$)/.test(word)
  const takesValue = (word: string | undefined): boolean => word === '--shard' || word === '--out'
  return args.filter((word, at) => !isOwn(word) && !takesValue(args[at - 1]))
}
