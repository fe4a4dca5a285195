/**
 * Tests the real store against power cuts. A program commits and acknowledges changes while its system calls are
 * recorded. After each call, the test builds and opens disk images that a power cut could leave. Each image must contain
 * exactly the acknowledged commits, or one commit more.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { openStore } from '../../../node/peer/store/store.ts'
import type { Persist } from '../../../src/overlay/protocol/events.ts'
import { Generator } from '../../../src/prng.ts'
import { DiskModel, type Loss, materialise } from './image.ts'
import { recorder, stepsIn } from './trace.ts'

const LOSSES: Loss[] = ['all', 'none', 'data', 'names', 'some', 'some', 'some', 'some']

export interface DiskCuts {
  /** The number of disk images that were opened, and the number of recorded steps. */
  disks: number
  steps: number
  acknowledged: number
  /** The problems of the first few broken images. */
  broken: string[]
}

/** Returns the reason why this machine cannot record system calls, or undefined if it can. */
export function cannotRecord(): string | undefined {
  const { error, status } = spawnSync('strace', ['-qq', 'true'])
  return error !== undefined || status !== 0 ? 'strace is not installed here, or may not trace' : undefined
}

/** Generates the changes to commit. The sequence is determined by the seed. */
function* changes(seed: number): Changes {
  const random = new Generator(seed)
  for (;;) {
    const key = () => `record/${random.below(20)}`
    const put = Array.from({ length: random.between(1, 4) }, (): [string, unknown] => [
      key(),
      {
        number: random.below(1e9),
        bytes: new Uint8Array(random.below(random.chance(0.2) ? 12_000 : 300)).fill(random.below(256))
      }
    ])
    yield { put, delete: random.chance(0.3) ? [key()] : [] }
  }
}
type Changes = globalThis.Generator<Persist, never, void>

/** Returns the empty state, followed by the state after each commit. */
function statesOf(seed: number, commits: number): Map<string, unknown>[] {
  const states = [new Map<string, unknown>()]
  const all = changes(seed)
  for (let done = 0; done < commits; done++) {
    const { put, delete: keys } = all.next().value as Persist
    const state = new Map(states.at(-1))
    for (const key of keys) state.delete(key)
    for (const [key, value] of put) state.set(key, value)
    states.push(state)
  }
  return states
}

export function cutStore(seed: number, commits: number): DiskCuts {
  const place = mkdtempSync(join(tmpdir(), 'upstart-cuts-'))
  const [directory, acknowledgements, trace] = ['data', 'acknowledged', 'trace'].map((name) => join(place, name))
  try {
    const work = [import.meta.filename, directory!, acknowledgements!, String(seed), String(commits)]
    const [command, ...options] = recorder(trace!)
    const { status, stderr } = spawnSync(command!, [...options, process.execPath, ...work])
    if (status !== 0) throw new Error(`the program under record ended with ${status}: ${stderr}`)
    return cutAlong(readFileSync(trace!, 'latin1'), {
      directory: directory!,
      acknowledgements: acknowledgements!,
      place,
      seed,
      commits
    })
  } finally {
    rmSync(place, { recursive: true, force: true })
  }
}

interface Recorded {
  directory: string
  acknowledgements: string
  place: string
  seed: number
  commits: number
}

function cutAlong(lines: string, { directory, acknowledgements, place, seed, commits }: Recorded): DiskCuts {
  const random = new Generator(seed, 3)
  const states = statesOf(seed, commits)
  const model = new DiskModel(directory)
  const result: DiskCuts = { disks: 0, steps: 0, acknowledged: 0, broken: [] }
  // The creator of the directory is responsible for making it durable, so the model assumes that it exists.
  const steps = stepsIn(lines, directory, acknowledgements).filter(
    (one) => one.what !== 'mkdir' || one.path !== directory
  )
  for (const step of steps) {
    model.apply(step)
    result.steps += 1
    if (step.what === 'acknowledge') result.acknowledged += 1
    for (const loss of LOSSES) {
      const disk = join(place, 'disk')
      mkdirSync(disk, { mode: 0o700 })
      materialise(model.after(loss, random), directory, disk)
      const wrong = wrongWith(disk, states.slice(result.acknowledged, result.acknowledged + 2))
      rmSync(disk, { recursive: true })
      result.disks += 1
      if (wrong !== undefined && result.broken.length < 8)
        result.broken.push(
          `step ${result.steps} (${step.what}), loss ${loss}, ${result.acknowledged} acknowledged: ${wrong}`
        )
    }
  }
  return result
}

function wrongWith(disk: string, legal: readonly Map<string, unknown>[]): string | undefined {
  try {
    const store = openStore(disk)
    const found = store.read()
    store.close()
    return legal.some((state) => isDeepStrictEqual(state, found))
      ? undefined
      : `it holds ${found.size} values of another state`
  } catch (error) {
    return `${(error as Error).name}: ${(error as Error).message}`
  }
}

// This is the recorded program. It commits changes, and acknowledges each commit.
if (process.argv[1] === import.meta.filename) {
  const [directory, acknowledgements, seed, commits] = process.argv.slice(2)
  const acknowledged = openSync(acknowledgements!, 'a')
  const store = openStore(directory!)
  const all = changes(Number(seed))
  for (let done = 1; done <= Number(commits); done++) {
    store.commit(all.next().value)
    writeSync(acknowledged, `${done}\n`)
  }
  store.close()
}
