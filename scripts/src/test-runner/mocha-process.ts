/**
 * Runs and watches one mocha process. The process may take as long as it needs while its tests make progress. Mocha fails a
 * test that exceeds its timeout, but it cannot do so if the test blocks the event loop. In that case the process is killed.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { getPriority, setPriority } from 'node:os'
import { join } from 'node:path'
import { StringDecoder } from 'node:string_decoder'
import { hasCode } from '../../../src/error-codes.ts'
import type { FileResult, Progress } from './reporter.ts'

export interface MochaInit {
  /** The command that mocha runs under, if any. */
  before: readonly string[]
  nodeFlags: readonly string[]
  args: readonly string[]
  env: NodeJS.ProcessEnv
  /** The path of a new file for the events of the reporter. */
  events: string
  /** The niceness of the process, relative to the runner. */
  niceness: number
  /** How long the process may be silent beyond the timeout of its current test, or while no test runs. */
  graceMs: number
  onFile: (result: FileResult) => void
  /** Receives the titles of the tests and all other output as it arrives. @default the output is kept for failures */
  print?: ((text: string) => void) | undefined
}

export interface Exit {
  /** The CPU time until all files were loaded, or undefined if the process did not get that far. */
  loadingCpuMs: number | undefined
  /** Whether mocha got to the end of its tests. */
  isComplete: boolean
  /** The file of the last test that started. */
  file: string | undefined
  /** How the process failed, or undefined if it exited with code 0. */
  problem: string | undefined
  /** The end of what the process printed. */
  output: string
}

const MOCHA = join(import.meta.dirname, '../../../node_modules/.bin/mocha')
const POLL_MS = 250
const KEPT_CHARACTERS = 8_000
const MAX_NICENESS = 19

export class MochaProcess {
  readonly #init: MochaInit
  readonly #child: ChildProcess
  readonly #events: number
  readonly #decoder = new StringDecoder()
  readonly #exit: Exit = { loadingCpuMs: undefined, isComplete: false, file: undefined, problem: undefined, output: '' }
  #partialLine = ''
  #activity = 'while it loaded its files'
  #limitMs: number
  #progressAt = performance.now()

  constructor(init: MochaInit) {
    this.#init = init
    this.#limitMs = init.graceMs
    this.#events = openSync(init.events, 'w+')
    const options = [`events=${init.events}`, ...(init.print === undefined ? [] : ['titles=yes'])]
    const reporter = ['--reporter', join(import.meta.dirname, 'reporter.ts'), '--reporter-option', options.join()]
    const [command, ...rest] = [...init.before, process.execPath, ...init.nodeFlags, MOCHA, ...reporter, ...init.args]
    // Mocha gets its own process group, so that its child processes can be killed with it.
    this.#child = spawn(command!, rest, { env: init.env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] })
  }

  async ended(): Promise<Exit> {
    const child = this.#child
    const exit = this.#exit
    const { print, niceness } = this.#init
    for (const stream of [child.stdout!, child.stderr!])
      stream.setEncoding('utf8').on('data', (text: string) => {
        if (print === undefined) exit.output = (exit.output + text).slice(-KEPT_CHARACTERS)
        else print(text)
      })
    child.once('spawn', () => lowerPriority(child.pid!, niceness))
    child.once('exit', () => {
      this.kill()
      // A process that a test has left in another group may hold the pipes open forever.
      setTimeout(() => {
        for (const stream of [child.stdout!, child.stderr!]) stream.destroy()
      }, 4 * POLL_MS).unref()
    })
    const watchdog = setInterval(() => this.#watch(), POLL_MS)
    try {
      const [code, signal] = await once(child, 'close')
      this.#read()
      if (code !== 0)
        exit.problem ??= `${signal === null ? `exited with code ${code}` : `was killed by ${signal}`} ${this.#activity}`
    } catch (error) {
      exit.problem = `did not start: ${String(error)}`
    } finally {
      clearInterval(watchdog)
      closeSync(this.#events)
    }
    return exit
  }

  /** Kills the process and its group. */
  kill(): void {
    if (this.#child.pid === undefined) return
    try {
      process.kill(-this.#child.pid, 'SIGKILL')
    } catch (error) {
      if (!hasCode(error, 'ESRCH')) throw error
    }
  }

  #watch(): void {
    this.#read()
    if (performance.now() - this.#progressAt <= this.#limitMs) return
    this.#exit.problem ??= `was killed after ${this.#limitMs / 1000} s without progress ${this.#activity}`
    this.kill()
  }

  #read(): void {
    const lines = (this.#partialLine + this.#decoder.write(readFileSync(this.#events))).split('\n')
    this.#partialLine = lines.pop()!
    for (const line of lines) this.#take(JSON.parse(line) as Progress)
  }

  #take(progress: Progress): void {
    this.#progressAt = performance.now()
    switch (progress.type) {
      case 'loaded':
        this.#exit.loadingCpuMs = progress.cpuMs
        this.#activity = 'before its first test'
        break
      case 'step':
        this.#exit.file = progress.file
        this.#activity = `in "${progress.title}"`
        this.#limitMs = progress.limitMs === 0 ? Infinity : progress.limitMs + this.#init.graceMs
        break
      case 'file':
        this.#init.onFile(progress.result)
        break
      case 'end':
        this.#exit.isComplete = true
        this.#activity = 'after its last test'
        this.#limitMs = this.#init.graceMs
    }
  }
}

function lowerPriority(pid: number, by: number): void {
  const niceness = Math.min(getPriority() + by, MAX_NICENESS)
  if (niceness <= 0) return
  setPriority(pid, niceness)
  try {
    // Linux may divide the CPU equally among sessions, whatever the niceness of their processes. Each mocha is a session.
    writeFileSync(`/proc/${pid}/autogroup`, String(niceness))
  } catch (error) {
    // The system has no autogroups, or does not allow the change now. The only effect is more competition for the CPU.
    if (!hasCode(error, 'ENOENT', 'EAGAIN', 'EACCES', 'EPERM', 'EROFS', 'ESRCH')) throw error
  }
}
