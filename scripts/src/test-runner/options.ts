/** Reads the arguments of `scripts/test`. Those that the runner does not know are paths, or options of mocha. */
import { existsSync } from 'node:fs'
import { relative, resolve } from 'node:path'
import type { Shard } from './suites.ts'

const FLAGS = [
  '--all',
  '--long',
  '--search',
  '--failed',
  '--resume',
  '--times',
  '--record',
  '--require-sandbox'
] as const

export interface Options {
  has: (flag: (typeof FLAGS)[number]) => boolean
  shard: Shard | undefined
  /** Limits the suite to the files under these paths. Only `--resume` and `--shard` give paths this meaning. */
  under: string[] | undefined
  /** The paths and options for a single mocha process, which runs instead of a suite unless this list is empty. */
  chosen: string[]
}

export function refuse(message: string): never {
  console.error(message)
  process.exit(2)
}

/** Converts a path from the user's working directory to the repository root, where mocha runs. Other arguments are unchanged. */
function fromRoot(given: string, word: string): string {
  if (word.startsWith('-')) return word
  const isPath = word.includes('*') || existsSync(resolve(given, word))
  return isPath ? relative('', resolve(given, word)) || '.' : word
}

function parseShard(text = ''): Shard {
  const found = /^([1-9]\d{0,3})\/([1-9]\d{0,3})$/.exec(text)
  const shard = { number: Number(found?.[1]), count: Number(found?.[2]) }
  if (found === null || shard.number > shard.count)
    refuse(`--shard is "${text}". Write K/N with K from 1 to N, such as 2/4 for the second of four parts.`)
  return shard
}

function refuseConflicts({ has, shard, under, chosen }: Options): void {
  if (has('--long') && has('--search')) refuse('The search is not part of the long suite. Leave out --long.')
  if (has('--resume') && !has('--long')) refuse('Only the long suite can be resumed. Run scripts/test --long --resume.')
  if (has('--record') && chosen.length > 0)
    refuse('--record stores the times of a suite. Leave out the paths and the options of mocha.')
  if (has('--record') && shard !== undefined)
    refuse('--record changes the times by which the shards are divided. Record the whole suite, without --shard.')
  const unknown = under?.find((path) => !existsSync(path))
  if (unknown !== undefined)
    refuse(`"${unknown}" is not a file or a folder. With --resume or --shard, name only files and folders.`)
  const selects = chosen.length > 0 || shard !== undefined
  const hasOthers = selects || (['--long', '--search', '--record'] as const).some(has)
  if (has('--failed') && hasOthers)
    refuse('--failed repeats the failures of the last suite that ran. Leave out the paths and the other options.')
}

/** @param given the user's working directory */
export function parseOptions(given: string, args: readonly string[]): Options {
  const words = args.flatMap((word) => (word.startsWith('--shard=') ? word.split('=') : [word]))
  const shardAt = words.indexOf('--shard')
  const shard = shardAt < 0 ? undefined : parseShard(words.splice(shardAt, 2)[1])
  const has: Options['has'] = (flag) => words.includes(flag)
  const rest = words.filter((word) => !FLAGS.some((flag) => flag === word)).map((word) => fromRoot(given, word))
  const isPartOfSuite = has('--resume') || shard !== undefined
  const under = isPartOfSuite && rest.length > 0 ? rest : undefined
  const options = { has, shard, under, chosen: isPartOfSuite ? [] : rest }
  refuseConflicts(options)
  return options
}
