/**
 * The entry point of `scripts/power-loss`. `main.ts [POINTS] [SEED]` runs simulated fleets until the power has been cut POINTS
 * times. `main.ts --disks [DISKS] [SEED]` tests the real store and real peers against power cuts, and real peers against full
 * disks. It prints statistics about the cuts, and exits with 1 if anything was lost.
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Cuts } from '../../../sim/machine/power-loss.ts'
import { readCommit } from '../../../sim/runs/git-commit.ts'
import { addCuts, cutRun } from './cut.ts'
import { cutDaemon } from './daemon.ts'
import { fillDisks } from './full-disk.ts'
import { cannotRecord, cutStore, type DiskCuts } from './store.ts'

/** The number of commits that are recorded. Each commit has about twenty steps, and each step yields eight disk images. */
const COMMITS = 100

const isOnDisks = process.argv[2] === '--disks'
const [wanted = isOnDisks ? 200 : 100_000, first = 1] = process.argv.slice(isOnDisks ? 3 : 2).map(Number)
if (![wanted, first].every((one) => Number.isInteger(one) && one > 0)) {
  console.error('scripts/power-loss [POINTS] [SEED], or --disks [DISKS] [SEED]: whole numbers from 1 on')
  process.exit(2)
}

const commit = readCommit()
const begunMs = performance.now()
const took = (): string => `${((performance.now() - begunMs) / 1000).toFixed(1)} s, commit ${commit}`

function simulated(): boolean {
  const all: Cuts = {}
  let points = 0
  let seed = first
  let broken = 0
  for (; points < wanted; seed++) {
    const run = cutRun(seed, commit)
    points += addCuts(all, run)
    if (run.violation === undefined) continue
    broken += 1
    console.log(`seed ${seed}: ${run.violation}`)
  }
  const rows = Object.entries(all).sort(([a], [b]) => a.localeCompare(b))
  console.log('the power went                       before    after')
  for (const [step, { before, after }] of rows)
    console.log(`${step.padEnd(34)}${String(before).padStart(9)}${String(after).padStart(9)}`)
  console.log(`${points} crash points in ${seed - first} histories, ${broken} of them broken; ${took()}`)
  return broken > 0
}

function say(what: string, { disks, steps, acknowledged, broken }: DiskCuts): boolean {
  for (const one of broken) console.log(`  ${one}`)
  const many = broken.length === 0 ? 'none' : `${broken.length} or more`
  console.log(
    `${what}: ${disks} disks along ${steps} steps with ${acknowledged} acknowledgements, ${many} broken; ${took()}`
  )
  return broken.length > 0
}

async function onDisks(): Promise<boolean> {
  const lacking = cannotRecord()
  if (lacking !== undefined) {
    console.log(`skipped: ${lacking}`)
    return false
  }
  const isStoreBroken = say('the store', cutStore(first, COMMITS))
  const peers = await cutDaemon(first, wanted, (done) => process.stderr.write(`\r${done} of ${wanted} peers started`))
  process.stderr.write('\n')
  const kinds = `cut at ${peers.cutKinds} of ${peers.kinds} kinds of steps`
  return say(`a peer that upgrades while it is written to, ${kinds}`, peers) || isStoreBroken
}

async function onFullDisks(): Promise<boolean> {
  const found = await fillDisks((filled) => process.stderr.write(`\r${filled} full disks`))
  if (found === undefined) {
    console.log('full disks skipped: this program may not mount a file system')
    return false
  }
  const { filled, postponed, acknowledged, broken } = found
  process.stderr.write('\n')
  for (const one of broken) console.log(`  ${one}`)
  const outcome = `${postponed} upgrades postponed, ${broken.length === 0 ? 'none' : 'one'} broken`
  console.log(`full disks: before ${filled} steps with ${acknowledged} acknowledgements, ${outcome}; ${took()}`)
  return broken.length > 0
}

if (isOnDisks) {
  // Without a shared cache, the processes of every peer would compile this program again.
  const compiled = mkdtempSync(join(tmpdir(), 'upstart-compiled-'))
  process.env['NODE_COMPILE_CACHE'] ??= compiled
  process.on('exit', () => rmSync(compiled, { recursive: true, force: true, maxRetries: 5 }))
}

// Exit explicitly, because processes that the peers hosted may still be shutting down.
process.exit((isOnDisks ? [await onDisks(), await onFullDisks()].includes(true) : simulated()) ? 1 : 0)
