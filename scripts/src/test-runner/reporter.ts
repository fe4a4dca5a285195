/**
 * Mocha's own `spec` report, and as JSON, in the file that the reporter option `outcome` names, the totals, the failures
 * as `spec` prints them, and the time of each file. A run that leaves a resource open would never end: it is
 * killed after a grace, and fails with the names of these resources.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { enableCompileCache, flushCompileCache } from 'node:module'
import { join, relative } from 'node:path'
import { format } from 'node:util'
import Mocha from 'mocha'

export interface Totals {
  passed: number
  failed: number
  skipped: number
}

export interface Outcome extends Totals {
  /** One text for a person, empty if nothing failed. */
  failures: string
  /** What each file took, in their order; before them `loading`, which all files of a process have in common. */
  times: Time[]
}

export interface Time {
  file: string
  wallMs: number
  /** Of the processor, with that of processes that were started and have ended. */
  cpuMs: number
}

const GRACE_MS = 10_000
/** Processes that test the same modules compile them once. Programs of a checkout use this directory, too. */
const COMPILED = join(import.meta.dirname, '../../../node_modules/.compiled')
const { Base, Spec } = Mocha.reporters

enableCompileCache(COMPILED)

/** Ticks of the clock that the kernel counts processor time by. */
const TICK_MS = 10

/** Of this process and of its children that have ended; without /proc of this process alone. */
function cpuMs(): number {
  if (process.platform !== 'linux') {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  }
  // The name of the program, in parentheses, may have spaces; times are the 14th to the 17th field.
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1)!.split(' ')
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks) * TICK_MS, 0)
}

/** Mocha runs files one after the other: what passes between two tests belongs to the file of the later one. */
class Stopwatch {
  readonly times: Time[] = [{ file: 'loading', wallMs: 0, cpuMs: 0 }]
  #wallMs = performance.timeOrigin
  #cpuMs = 0

  /** All since the last call was spent on the file that was named then. */
  lap(next: string | undefined): void {
    const [wallMs, spentMs] = [performance.timeOrigin + performance.now(), cpuMs()]
    const last = this.times.at(-1)!
    last.wallMs += wallMs - this.#wallMs
    last.cpuMs += spentMs - this.#cpuMs
    ;[this.#wallMs, this.#cpuMs] = [wallMs, spentMs]
    const file = next === undefined ? last.file : relative('', next)
    if (file !== last.file) this.times.push({ file, wallMs: 0, cpuMs: 0 })
  }
}

export default class OutcomeReporter extends Spec {
  constructor(runner: Mocha.Runner, options: Mocha.MochaOptions) {
    super(runner, options)
    flushCompileCache()
    const file = String(options.reporterOptions?.outcome)
    const stopwatch = new Stopwatch()
    const { EVENT_SUITE_BEGIN, EVENT_TEST_BEGIN, EVENT_RUN_END } = Mocha.Runner.constants
    // The outermost suite has no file, and tests beside suites have one of their own.
    runner.on(EVENT_SUITE_BEGIN, (suite: Mocha.Suite) => stopwatch.lap(suite.file))
    runner.on(EVENT_TEST_BEGIN, (test: Mocha.Test) => stopwatch.lap(test.file))
    runner.once(EVENT_RUN_END, () => {
      stopwatch.lap(undefined)
      const { passes, failures, pending } = this.stats
      const totals: Totals = { passed: passes, failed: failures, skipped: pending }
      const outcome: Outcome = { ...totals, failures: failureText(this.failures), times: stopwatch.times }
      writeFileSync(file, JSON.stringify(outcome))
      setTimeout(() => {
        console.log(`the tests left open: ${process.getActiveResourcesInfo().join(', ')}`)
        process.exit(1)
      }, GRACE_MS).unref()
    })
  }
}

/** What `spec` prints of failed tests at its end. */
function failureText(failures: Mocha.Test[]): string {
  if (failures.length === 0) return ''
  const { consoleLog } = Base
  let text = ''
  try {
    Base.consoleLog = (...parts) => {
      text += `${format(...parts)}\n`
    }
    Base.list(failures)
  } finally {
    Base.consoleLog = consoleLog
  }
  return text
}
