/**
 * Implements `upstart sim`. The simulator runs in a separate process, because `node/` must not import `sim/` and a
 * large fleet needs a larger heap. Arguments, streams, signals and the exit code are passed through.
 */

import { spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import { extname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { convertProcessSignalToExitCode } from 'node:util'
import { getHeapStatistics } from 'node:v8'
import { Refusal } from '../../src/errors.ts'
import { LOADING, sharingCompiled } from '../base/startup/loading.ts'
import { defineCommand } from './command.ts'
import { Exit } from './command-output.ts'

const MIB = 1024 * 1024
/** The fraction of the machine's memory that the simulator's heap may use. */
const HEAP_SHARE = 0.75

/**
 * V8 options that tune garbage collection for the simulator.
 * - Most objects are short-lived. The young generation is sized to fit in the CPU cache, and grows only for very large fleets
 *   (see `sim/runs/optimizing.ts`).
 * - Few objects survive a scavenge, so a single thread is faster than several.
 * - The heap may grow to 128 MiB before the first full collection.
 * - Marking in one pass takes half as long as incremental marking, and pauses do not matter here.
 */
export const HEAP_OPTIONS: readonly string[] = [
  '--min-semi-space-size=32',
  '--max-semi-space-size=256',
  '--no-parallel-scavenge',
  '--initial-old-space-size=128',
  '--no-incremental-marking'
]

/**
 * Returns the largest heap that Linux allows, in MiB. V8 maps each 256 KiB page separately, and a process may have at most
 * `vm.max_map_count` mappings. When Node reaches that number, it aborts even though memory is free. When it reaches a heap
 * limit, it collects garbage instead.
 */
export function mappableMib(): number {
  const setting = '/proc/sys/vm/max_map_count'
  return existsSync(setting) ? Math.floor((0.9 * Number(readFileSync(setting, 'utf8'))) / 4) : Number.POSITIVE_INFINITY
}

/** Simulating a million peers needs a larger heap than the default. A heap size set in NODE_OPTIONS takes precedence. */
function largestHeap(): string[] {
  const wantedMib = Math.min(Math.floor((totalmem() * HEAP_SHARE) / MIB), mappableMib())
  const granted = getHeapStatistics().heap_size_limit / MIB
  const isSet = process.env['NODE_OPTIONS']?.includes('--max-old-space-size') === true
  return isSet || wantedMib <= granted ? [] : [`--max-old-space-size=${wantedMib}`]
}

async function runSimulator(args: readonly string[]): Promise<number> {
  // A checkout has `.ts` files and a published package has `.js` files, so this file's own extension is used.
  const main = fileURLToPath(new URL(`../../sim/cli/main${extname(import.meta.url)}`, import.meta.url))
  if (!existsSync(main)) throw new Refusal('Usage', `${main} is missing`, { fix: 'install this package again' })
  const child = spawn(process.execPath, [...LOADING, ...HEAP_OPTIONS, ...largestHeap(), main, ...args], {
    stdio: 'inherit',
    env: sharingCompiled()
  })
  // A terminal sends signals to both processes, but other programs signal only this process, so signals are forwarded.
  const forward = (signal: NodeJS.Signals) => child.kill(signal)
  process.on('SIGTERM', forward).on('SIGINT', forward)
  try {
    return await new Promise((resolve, reject) => {
      child.on('error', reject)
      child.on('exit', (code, signal) => resolve(code ?? convertProcessSignalToExitCode(signal!)))
    })
  } finally {
    process.off('SIGTERM', forward).off('SIGINT', forward)
  }
}

/** Everything after `sim` is passed to the simulator unchanged. */
export const simCommand = defineCommand({
  name: 'sim',
  summary: 'simulate a roll-out',
  description: 'simulate the roll-out of an upgrade on a fleet of any size; "upstart sim --help" lists the options',
  examples: {
    'sim --upgrade v2.upgrade --peers 300': 'simulate this upgrade on 300 peers',
    "sim --schedule 'custom: ./mine.ts' --peers 10000 --groups 0": 'try a scheduling function of your own',
    'sim lan-30 --compare rolling,careful --seeds 5': 'compare two schedules'
  },
  answer: { '…': 'one object for each run: [docs/reference/simulator.md](simulator.md)' },
  options: (command) =>
    command.argument('[arguments...]', 'arguments of the simulator').allowUnknownOption().helpOption(false),
  run: async (_, __, { words }) => {
    const at = words.indexOf('sim')
    const json = words.slice(0, at).includes('--json') ? ['--json'] : []
    throw new Exit(await runSimulator([...words.slice(at + 1), ...json]))
  }
})
