/** The command line of `scripts/demo`. */
import { parseArgs } from 'node:util'
import { showsNamed } from './schedules/shows.ts'

export const USAGE = `scripts/demo: a fleet of real processes upgrades itself under load

  --once       exit after the report; the exit code is 0 only if all checks passed
  --json       disable the live display, and print the report as JSON on the last line
  --peers N    number of peers, in groups of three (default 6, at most 60)
  --keys N     number of keys written before the upgrade (default 10000)
  --chaos      kill -9 upgrading peers at random moments, and start them again
  --seed N     random seed for --chaos (default: random, shown in the report)
  --kills N    maximum number of kills per peer with --chaos (default 4)
  --schedule NAMES  demonstrate and check schedules, without load. NAMES is "all" or a comma-separated list of: manual, window,
               rolling, big-flip, servers-first, custom, pause, canary, failing. --peers must be an even number from 4 to 12
  --keep       keep the peers' directories and logs
`
const GROUP_SIZE = 3
const MAX_PEERS = 60
/** Of the small fleet on which schedules are shown. */
const LEAST_ACTORS = 4
const MOST_ACTORS = 12
/** More interruptions of one upgrade would be taken for a failure of its version (L20). */
const MAX_KILLS = 4

export interface ChaosOptions {
  seed: number
  /** Of one peer. */
  mostKills: number
}

export interface Options {
  once: boolean
  json: boolean
  keep: boolean
  peers: number
  keys: number
  /** Null: no peer is killed. */
  chaos: ChaosOptions | null
  /** Schedules to be shown; null: the roll-out under load. */
  shows: string[] | null
}

/** Null: `--help`. @throws Error naming the option that is wrong, in one line */
export function readOptions(args: string[]): Options | null {
  const flag = { type: 'boolean', default: false } as const
  const { values } = parseArgs({
    args,
    options: {
      once: flag,
      json: flag,
      keep: flag,
      chaos: flag,
      seed: { type: 'string' },
      kills: { type: 'string' },
      help: { ...flag, short: 'h' },
      peers: { type: 'string', default: '6' },
      keys: { type: 'string', default: '10000' },
      schedule: { type: 'string' }
    }
  })
  if (values.help) return null
  const { once, json, keep } = values
  const peers = Number(values.peers)
  if (values.schedule !== undefined) {
    if (values.chaos) throw new Error('--schedule cannot be combined with --chaos')
    if (!Number.isInteger(peers) || peers < LEAST_ACTORS || peers > MOST_ACTORS || peers % 2 !== 0)
      throw new Error(`--peers ${values.peers}: expected an even number from ${LEAST_ACTORS} to ${MOST_ACTORS}`)
    return { once: true, json, keep, peers, keys: 0, chaos: null, shows: showsNamed(values.schedule) }
  }
  const keys = Number(values.keys)
  if (!Number.isInteger(peers) || peers < GROUP_SIZE || peers > MAX_PEERS || peers % GROUP_SIZE !== 0)
    throw new Error(`--peers ${values.peers}: expected a multiple of ${GROUP_SIZE}, from ${GROUP_SIZE} to ${MAX_PEERS}`)
  if (!Number.isInteger(keys) || keys < 1 || keys > 100_000)
    throw new Error(`--keys ${values.keys}: expected a number from 1 to 100000`)
  return { once, json, keep, peers, keys, chaos: readChaos(values), shows: null }
}

function readChaos({ chaos, seed, kills }: { chaos: boolean; seed?: string; kills?: string }): ChaosOptions | null {
  if (!chaos) {
    if (seed !== undefined || kills !== undefined) throw new Error('--seed and --kills require --chaos')
    return null
  }
  const init = { seed: Number(seed ?? 1 + Math.floor(Math.random() * 1_000_000)), mostKills: Number(kills ?? 4) }
  if (!Number.isSafeInteger(init.seed) || init.seed < 0)
    throw new Error(`--seed ${seed}: expected a whole number, 0 or more`)
  if (!Number.isInteger(init.mostKills) || init.mostKills < 1 || init.mostKills > MAX_KILLS)
    throw new Error(`--kills ${kills}: expected a number from 1 to ${MAX_KILLS}`)
  return init
}
