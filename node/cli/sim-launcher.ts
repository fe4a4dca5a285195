/**
 * `upstart sim` (SPEC C16): starts the simulator as a process of its own, since `node/` does not import `sim/` and a large fleet
 * needs a larger heap. Arguments, streams, signals and the exit code pass through.
 */
import { spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { constants, totalmem } from 'node:os'
import { extname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { getHeapStatistics } from 'node:v8'
import type { Command } from 'commander'
import { Refusal } from '../../src/errors.ts'
import { LOADING } from '../startup/package.ts'
import { Exit } from './command-output.ts'

const MIB = 1024 * 1024
/** Share of the machine's memory that the heap of the simulator may use. */
const HEAP_SHARE = 0.75

/**
 * Short-lived objects are most of all. Their space fits into the processor's cache, and grows in huge fleets only
 * (`sim/runs/optimizing.ts`). What survives is little, and one thread is done with it before several have shared it out. The
 * heap grows to half a gigabyte before the first search through all of it. A search in one go takes half of the time of one in
 * steps between which the run goes on, and nothing here has to answer within milliseconds.
 *
 * Node ends with "bad option" for what its V8 does not know, so here are only options that node 24 has, too.
 */
export const HEAP_OPTIONS: readonly string[] = [
  '--min-semi-space-size=16',
  '--max-semi-space-size=256',
  '--no-parallel-scavenge',
  '--initial-old-space-size=512',
  '--no-incremental-marking'
]

/**
 * The largest heap that Linux allows, MiB: V8 maps each page of 256 KiB by itself, and a process has at most `vm.max_map_count` mappings.
 * Beyond that node aborts though memory is free, where a bound would have made it collect garbage.
 */
export function mappableMib(): number {
  const setting = '/proc/sys/vm/max_map_count'
  return existsSync(setting) ? Math.floor((0.9 * Number(readFileSync(setting, 'utf8'))) / 4) : Number.POSITIVE_INFINITY
}

/** A million peers need a larger heap than the default. A size in NODE_OPTIONS takes precedence. */
function largestHeap(): string[] {
  const wantedMib = Math.min(Math.floor((totalmem() * HEAP_SHARE) / MIB), mappableMib())
  const granted = getHeapStatistics().heap_size_limit / MIB
  const isSet = process.env['NODE_OPTIONS']?.includes('--max-old-space-size') === true
  return isSet || wantedMib <= granted ? [] : [`--max-old-space-size=${wantedMib}`]
}

async function runSimulator(args: readonly string[]): Promise<number> {
  // A checkout has TypeScript files, a package their builds: the extension is that of this file.
  const main = fileURLToPath(new URL(`../../sim/cli/main${extname(import.meta.url)}`, import.meta.url))
  if (!existsSync(main)) throw new Refusal('Usage', `${main} is missing`, { fix: 'install this package again' })
  const child = spawn(process.execPath, [...LOADING, ...HEAP_OPTIONS, ...largestHeap(), main, ...args], {
    stdio: 'inherit'
  })
  // A terminal signals both processes, other programs only this one.
  const forward = (signal: NodeJS.Signals) => child.kill(signal)
  process.on('SIGTERM', forward).on('SIGINT', forward)
  try {
    return await new Promise((resolve, reject) => {
      child.on('error', reject)
      child.on('exit', (code, signal) => resolve(code ?? 128 + constants.signals[signal!]))
    })
  } finally {
    process.off('SIGTERM', forward).off('SIGINT', forward)
  }
}

/** @param args the whole command line; everything after `sim` is passed to the simulator as it is */
export function simCommands(program: Command, args: readonly string[]): void {
  program
    .command('sim')
    .description('simulate the roll-out of an upgrade on a fleet of any size; "upstart sim --help" lists the options')
    .argument('[arguments...]', 'arguments of the simulator')
    .allowUnknownOption()
    .helpOption(false)
    .action(async () => {
      const at = args.indexOf('sim')
      const code = await runSimulator([
        ...args.slice(at + 1),
        ...(args.slice(0, at).includes('--json') ? ['--json'] : [])
      ])
      if (code !== 0) throw new Exit(code)
    })
}
