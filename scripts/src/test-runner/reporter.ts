/**
 * The reporter of each mocha process. It appends one JSON line for each `Progress` event to the file that the reporter option
 * `events` names. It writes synchronously, so the runner also knows which test has crashed or blocked the process.
 */
import { appendFileSync, readFileSync } from 'node:fs'
import { enableCompileCache, flushCompileCache } from 'node:module'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { format, getCallSites } from 'node:util'
import Mocha from 'mocha'

/** A test may change the working directory, which must not change the name of its file. */
const ROOT = process.cwd()

export interface FileResult {
  file: string
  passed: number
  failed: number
  /** The skipped tests, each with what the machine lacks for it. */
  skipped: { title: string; lacks?: string | undefined }[]
  /** The details of the failures, or an empty string. */
  failures: string
  wallMs: number
  /** User and system time, including that of child processes that have exited. */
  cpuMs: number
}

export type Progress =
  /** All files are loaded. */
  | { type: 'loaded'; cpuMs: number }
  /** A test or a hook starts. A limit of 0 means that it has none. */
  | { type: 'step'; file: string; title: string; limitMs: number }
  | { type: 'file'; result: FileResult }
  | { type: 'end' }

/** The timeouts in tests are written for an idle machine. They are multiplied by this factor to allow for slow or busy machines. */
export const SLACK = 3
/** A process whose tests have left a resource open would never exit. It fails after this time. */
const EXIT_MS = 30_000
/** Processes that test the same modules compile them once. Programs of a checkout use this directory, too. */
const COMPILED = join(import.meta.dirname, '../../../node_modules/.compiled')
/** The unit in which the kernel reports CPU time. */
const TICK_MS = 10
const { Base, Spec } = Mocha.reporters

enableCompileCache(COMPILED)

/** The CPU time of this process and of its children that have exited. Without /proc, children are not included. */
function cpuMs(): number {
  if (process.platform !== 'linux') {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  }
  // The name of the program, in parentheses, may contain spaces. The times are fields 14 to 17.
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1)!.split(' ')
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks) * TICK_MS, 0)
}

/** Reads the `// lacks:` comment that `test/style.test.ts` demands of each skip, without a clause that explains the need. */
function readLack(script: string, lineNumber: number): string | undefined {
  const path = script.startsWith('file:') ? fileURLToPath(script) : script
  const line = readFileSync(path, 'utf8').split('\n')[lineNumber - 1] ?? ''
  return /\/\/ lacks: (.+?)(?:, (?:by )?wh(?:o|ose|ich|ere) .*)?$/.exec(line)?.[1]
}

/** Prints every title, but leaves the failures and the totals to the runner. */
class Titles extends Spec {
  override epilogue(): void {}
}

/**
 * Attributes results and time to files. Mocha first runs the top-level tests of all files and then their suites, so a file
 * is complete only when another file takes over and none of its own suites is left.
 */
export default class ProgressReporter {
  readonly #events: string
  readonly #open = new Map<string, { result: FileResult; failed: Mocha.Test[] }>()
  readonly #suitesLeft: Set<Mocha.Suite>
  #file = ''
  #step: Mocha.Runnable | undefined
  /** The reason for the latest skip. A skip in a hook applies to all tests that mocha then reports as pending. */
  #lacks: string | undefined
  #wallMs = performance.now()
  #cpuMs = cpuMs()

  constructor(runner: Mocha.Runner, options: Mocha.MochaOptions) {
    flushCompileCache()
    this.#events = String(options.reporterOptions?.events)
    // Both reporters attach the error to a test that fails, which `Base.list` needs.
    ;new (options.reporterOptions?.titles === undefined ? Base : Titles)(runner, options)
    this.#suitesLeft = new Set(runner.suite.suites.filter((suite) => runner.grepTotal(suite) > 0))
    this.#stretchTimeouts()
    this.#watchSkips()
    this.#send({ type: 'loaded', cpuMs: this.#cpuMs })

    const events = Mocha.Runner.constants
    runner.on(events.EVENT_SUITE_BEGIN, (suite: Mocha.Suite) => {
      if (this.#suitesLeft.delete(suite)) this.#enter(suite.file)
    })
    runner.on(events.EVENT_TEST_BEGIN, (test: Mocha.Test) => {
      this.#enter(test.file)
      this.#begin(test)
    })
    runner.on(events.EVENT_HOOK_BEGIN, (hook: Mocha.Hook) => this.#begin(hook))
    // A test is announced before its `beforeEach` hooks, and runs after them.
    runner.on(events.EVENT_HOOK_END, (hook: Mocha.Hook) => this.#begin(hook.ctx?.currentTest ?? hook))
    runner.on(events.EVENT_TEST_PASS, () => {
      this.#current().result.passed += 1
    })
    runner.on(events.EVENT_TEST_PENDING, (test: Mocha.Test) => {
      this.#enter(test.file)
      this.#current().result.skipped.push({
        title: test.fullTitle(),
        lacks: test.body === '' ? undefined : this.#lacks
      })
    })
    runner.on(events.EVENT_TEST_FAIL, (test: Mocha.Test) => this.#current().failed.push(test))
    runner.once(events.EVENT_RUN_END, () => {
      this.#lap()
      for (const file of this.#open.keys()) this.#complete(file)
      this.#send({ type: 'end' })
      setTimeout(() => {
        console.log(`the tests left open: ${process.getActiveResourcesInfo().join(', ')}`)
        process.exit(1)
      }, EXIT_MS).unref()
    })
  }

  /** Mocha has no option that scales timeouts, but it reads all of them through this one method. */
  #stretchTimeouts(): void {
    const prototype = Mocha.Runnable.prototype as { timeout(ms?: number | string): unknown }
    const { timeout } = prototype
    const changed = (step: unknown): void => {
      if (step === this.#step) this.#begin(this.#step!)
    }
    prototype.timeout = function (ms) {
      if (ms === undefined) return SLACK * (timeout.call(this) as number)
      timeout.call(this, ms)
      changed(this)
      return this
    }
  }

  #watchSkips(): void {
    const { skip } = Mocha.Context.prototype
    const note = (lacks: string | undefined): void => {
      this.#lacks = lacks
    }
    Mocha.Context.prototype.skip = function () {
      const { scriptName, lineNumber } = getCallSites(2)[1]!
      note(readLack(scriptName, lineNumber))
      return skip.call(this)
    }
  }

  #begin(step: Mocha.Runnable): void {
    this.#step = step
    this.#send({ type: 'step', file: this.#file, title: step.fullTitle(), limitMs: step.timeout() })
  }

  #enter(path: string | undefined): void {
    const file = path === undefined ? this.#file : relative(ROOT, path)
    if (file === this.#file) return
    const last = this.#file
    this.#lap()
    this.#file = file
    const hasMore = [...this.#suitesLeft].some((suite) => relative(ROOT, suite.file ?? '') === last)
    if (this.#open.has(last) && !hasMore) this.#complete(last)
  }

  /** Charges the time since the last call to the current file. */
  #lap(): void {
    if (this.#file === '') return
    const wallMs = performance.now()
    const spentMs = cpuMs()
    const { result } = this.#current()
    result.wallMs += wallMs - this.#wallMs
    result.cpuMs += spentMs - this.#cpuMs
    ;[this.#wallMs, this.#cpuMs] = [wallMs, spentMs]
  }

  #current(): { result: FileResult; failed: Mocha.Test[] } {
    const file = this.#file
    if (!this.#open.has(file)) this.#open.set(file, { result: emptyResult(file), failed: [] })
    return this.#open.get(file)!
  }

  #complete(file: string): void {
    const { result, failed } = this.#open.get(file)!
    this.#open.delete(file)
    this.#send({ type: 'file', result: { ...result, failed: failed.length, failures: failureText(failed) } })
  }

  #send(progress: Progress): void {
    appendFileSync(this.#events, `${JSON.stringify(progress)}\n`)
  }
}

export function emptyResult(file: string): FileResult {
  return { file, passed: 0, failed: 0, skipped: [], failures: '', wallMs: 0, cpuMs: 0 }
}

/** Returns the text that mocha's own reporters print for failed tests. */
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
