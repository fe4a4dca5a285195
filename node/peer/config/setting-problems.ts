/**
 * Tracks settings that do not work (SPEC J9). Each check returns the current problems, so a problem disappears as soon as its
 * setting works.
 *
 * The log, the status, the dashboard and `upstart doctor` all show the same list. The list is also written to the data
 * directory, where `doctor` reads it if the peer cannot be reached.
 */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { unlessMissing } from '../../../src/error-codes.ts'
import { PlacedRefusal, type Refusal } from '../../../src/errors.ts'
import type { Fault } from '../../../src/overlay/protocol/annex.ts'
import type { Remedy } from '../../../src/remedy.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { obstacle } from '../../base/os/system-errors.ts'

export interface SettingProblem {
  /** Where the value comes from: a flag, a variable, a line of a file, or an option of `createPeer`. */
  source: string
  value: string
  /** `bad` means that the setting does not work. `poor` means that the peer still works without the setting. */
  grade: 'poor' | 'bad'
  cause: string
  fix: string
  /** The options from which `fix` is rendered. It may be omitted if the fix is only a sentence. */
  remedy?: Remedy
  /** How the peer reports the problem to other peers (SPEC C50). @default the kind `setting`, without fields */
  fault?: Pick<Fault, 'kind' | 'fields'>
  /** When the problem appeared, in ISO 8601 format. */
  since: string
}

export type Problem = Omit<SettingProblem, 'since'>
export type Check = () => Iterable<Problem>

export interface SettingProblemsInit {
  /** The data directory. */
  directory: string
  log: Logger
  /** Returns the current time in milliseconds. */
  now(): number
}

export const problemsFile = (directory: string): string => join(directory, 'problems.json')

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** A problem is logged when it reaches each of these ages, and once an hour after that. */
const AGAIN_MS = [0, MINUTE_MS, 10 * MINUTE_MS]
/** A problem that recurs within this time is not treated as new, so that an intermittent problem does not flood the log. */
const FORGET_MS = HOUR_MS

interface Known {
  problem: SettingProblem
  foundAt: number
  /** How many times the problem has been logged. */
  logged: number
  /** Whether the problem has been logged and has not been logged as resolved since. */
  isReported: boolean
  goneAt: number | null
}

const settingOf = ({ source, value }: Pick<Problem, 'source' | 'value'>): string =>
  value === '' ? source : `${source} ${value}`
/** Formats the setting and the cause as one message. */
export const causeOf = (problem: Problem): string => `${settingOf(problem)}: ${problem.cause}`

/**
 * Runs the registered checks and keeps one entry per setting. A lasting problem is logged at growing intervals, and its
 * resolution is logged once. The file in the data directory is rewritten only when the list changes.
 */
export class SettingProblems {
  readonly #init: SettingProblemsInit
  readonly #checks: Check[] = []
  readonly #known = new Map<string, Known>()
  #written = ''

  constructor(init: SettingProblemsInit) {
    this.#init = init
  }

  add(check: Check): void {
    this.#checks.push(check)
  }

  /** Runs every check. @returns The current problems, oldest first. */
  poll(): SettingProblem[] {
    const now = this.#init.now()
    const found = new Map(this.#checks.flatMap((check) => [...check()]).map((one) => [settingOf(one), one]))
    for (const [key, one] of found) this.#note(key, one, now)
    for (const [key, known] of this.#known) if (!found.has(key)) this.#onGone(key, known, now)
    const problems = [...this.#known.values()].filter(({ goneAt }) => goneAt === null).map(({ problem }) => problem)
    this.#write(problems)
    return problems
  }

  #note(key: string, found: Problem, now: number): void {
    const known = this.#known.get(key) ?? { foundAt: now, logged: 0, isReported: false, goneAt: null }
    const since = 'problem' in known && known.goneAt === null ? known.problem.since : new Date(now).toISOString()
    const entry: Known = { ...known, goneAt: null, problem: { ...found, since } }
    if (now >= entry.foundAt + (AGAIN_MS[entry.logged] ?? (entry.logged - AGAIN_MS.length + 1) * HOUR_MS)) {
      const { source, value } = found
      this.#init.log.warn({ setting: source, value, since }, `${causeOf(found)}; ${found.fix}`)
      entry.logged += 1
      entry.isReported = true
    }
    this.#known.set(key, entry)
  }

  #onGone(key: string, known: Known, now: number): void {
    if (known.goneAt === null) {
      known.goneAt = now
      const { source, value } = known.problem
      if (known.isReported) this.#init.log.info({ setting: source, value }, `${key} works now`)
      known.isReported = false
    } else if (now >= known.goneAt + FORGET_MS) this.#known.delete(key)
  }

  #write(problems: readonly SettingProblem[]): void {
    const text = JSON.stringify(problems)
    if (text === this.#written) return
    this.#written = text
    write(this.#init.directory, problems, this.#init.log)
  }
}

/** Writes the problems file, or removes it if there are no problems. Only the process that owns the directory may call this. */
function write(directory: string, problems: readonly SettingProblem[], log: Logger): void {
  const file = problemsFile(directory)
  try {
    if (problems.length === 0) return removeFile(file)
    writeAtomically(file, `${JSON.stringify({ problems }, null, 2)}\n`, { mode: 0o600, isDurable: false })
  } catch (error) {
    // Commands read this file only to explain a failure, so failing to write it, for example on a full disk, must not stop the peer.
    log.warn({ reason: obstacle(error) }, `${file} cannot be written; "upstart doctor --data" may be outdated`)
  }
}

/** Records why a peer failed to start, because its last line on stderr may be lost. */
export function recordRefusal(directory: string, refusal: Refusal, log: Logger): void {
  const { name, problem, fix = '', remedy } = refusal
  const ofFlag = refusal instanceof PlacedRefusal && refusal.place.startsWith('--') ? refusal : undefined
  const [source = 'start', ...words] = ofFlag?.place.split(' ') ?? []
  const value = words.join(' ')
  const text = ofFlag?.detail ?? problem
  const found: Problem = { source, value, grade: 'bad', cause: `${name}: ${text}`, fix, ...(remedy && { remedy }) }
  write(directory, [{ ...found, since: new Date().toISOString() }], log)
}

/** Reads the problems that the peer in this directory last recorded. The file is not synced, so a crash can leave it empty. */
export function readProblems(directory: string): SettingProblem[] {
  const file = problemsFile(directory)
  const text = unlessMissing(() => readFileSync(file, 'utf8'), undefined)
  if (text === undefined) return []
  const { problems } = Object(tryParseJson(text)) as { problems?: SettingProblem[] }
  if (Array.isArray(problems)) return problems
  const cause = 'it is damaged, so the problems that the peer last had are unknown'
  const fix = 'start the peer, which writes the file again'
  return [{ source: file, value: '', grade: 'poor', cause, fix, since: new Date().toISOString() }]
}
