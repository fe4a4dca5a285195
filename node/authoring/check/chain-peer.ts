/** An in-memory peer that runs packed code with a fixed clock and seeded random numbers (SPEC Q39). */

import { subscribe } from 'node:diagnostics_channel'
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import { CallError } from '../../../src/errors.ts'
import type {
  ChainCall,
  ChainPeer,
  Obstacle,
  PeerOptions,
  Response
} from '../../../src/spec/invisibility/paired-histories.ts'
import { MemoryNode } from '../../../src/spec/stages/memory-stage.ts'
import { type CheckedCode, NeedsDirectory } from '../../../src/spec/stages/stage.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { removeTreeSync } from '../../files/removed-trees.ts'
import { upgradeDirectories } from '../../files/upgrade-directories.ts'
import { RESERVED } from '../../library/forms/side-rows.ts'
import { type ChainCode, MigrationFailed } from './chain-code.ts'
import { codeClock } from './code-clock.ts'
import { repeatably } from './repeatable.ts'
import type { Watchdog } from './watchdog.ts'

export interface PeerSurroundings {
  code: ChainCode
  codes: readonly CheckedCode[]
  watchdog: Watchdog
  /** The directory for the peer's files. If it is undefined and the code asks for a directory, the check is aborted with NeedsDirectory. */
  directory: string | undefined
}

/** The real `setTimeout`, saved before the check replaces the global function with a simulated one. */
const { setTimeout: realTimeout } = globalThis
/** A step that is still running after this long is assumed to be waiting for something that the check never provides. */
const STEP_TIMEOUT_MS = 2_000
/** If a call is waiting for a timer whose delay is at most this long, the timer fires immediately. */
const HURRIED_MS = 1_000
/** After this many rounds of firing timers early, the clock starts to advance, so that a call that keeps retrying reaches its deadline. */
const HURRIED_ROUNDS = 10
const MAX_ROUNDS = 70

/** The first conversion error of the current step. Forms publish the error even if the class then catches it. */
let conversionError: { error: unknown } | undefined
subscribe('upstart-peer:conversion-failed', (error) => {
  conversionError ??= { error }
})

const RETRIED: ReadonlySet<string> = new Set(['Unavailable', 'OutcomeUnknown', 'NotCommitted'])

class Waits extends Error {}

/**
 * Runs one object through the steps of a history: upgrades, calls and the passing of time. A level is an index into the class's
 * list of versions. Steps run one at a time under the watchdog, and errors thrown by the author's code are turned into
 * responses.
 */
export class MemoryPeer implements ChainPeer {
  readonly #around: PeerSurroundings
  readonly #options: PeerOptions
  /** The version number at each level. */
  readonly #versions: readonly number[]
  #node: MemoryNode | undefined
  #level = 0
  #hasCalledOut = false
  /** Whether the object is running and no call is pending. */
  #isIdle = false

  constructor(around: PeerSurroundings, options: PeerOptions = {}) {
    this.#around = around
    this.#options = options
    this.#versions = [around.codes[0]!.from, ...around.codes.map(({ to }) => to)]
  }

  async move(level: number, seed: number): Promise<Response> {
    const { code } = this.#around
    code.adapted.clear()
    code.renumbered = this.#options.renumbered ?? 0
    if (this.#options.isFresh === true) await code.load(true)
    const upgrades = level - this.#level
    this.#level = level
    const start = async () => {
      await (this.#node === undefined ? this.#install(level) : this.#node.advance(upgrades))
      // An object may finish starting in the background.
      await codeClock.hurry(HURRIED_MS)
    }
    const response = await this.#step(`starting version ${this.#versions[level]}`, seed, start, 'start')
    this.#isIdle = response.kind !== 'none'
    return response
  }

  #install(level: number): Promise<void> {
    const { codes, directory } = this.#around
    const last = codes.at(-1)!
    // A MemoryNode starts with the old class of its first upgrade. To start at the newest version, it is given an upgrade from
    // that version to itself.
    const ahead = level < codes.length ? codes.slice(level) : [{ ...last, from: last.to, old: last.new }]
    const outward = async (): Promise<Value> => {
      this.#hasCalledOut = true
      throw new CallError('Unavailable', 'no other object runs during this check')
    }
    const around = { defer: queueMicrotask, clock: codeClock, outside: { outward } }
    const files = directory === undefined ? {} : { files: upgradeDirectories(() => directory) }
    this.#node = new MemoryNode(ahead, { ...around, ...files }, { isTimed: true })
    return this.#node.begin()
  }

  async simulate(level: number): Promise<Response> {
    const version = this.#versions[level]!
    const start = async () => {
      for (let at = this.#versions.indexOf(this.#node!.highest); at < level; at++) await this.#node!.simulate()
    }
    return await this.#step(`starting the adapter for version ${version}`, 0, start, 'start')
  }

  async call({ level, method, args, seed }: ChainCall): Promise<Response> {
    const version = this.#versions[level]!
    if (version > this.#node!.highest) {
      const started = await this.simulate(level)
      if (started.kind === 'none') return started.obstacle === 'start' ? { ...started, obstacle: 'unserved' } : started
    }
    return await this.#step(`${method.name}@${version}`, seed, () => this.#node!.call(version, method.name, args))
  }

  async elapse(ms: number): Promise<void> {
    await this.#step('a timer', ms, () => this.#node!.elapse(ms))
  }

  entries(): Record<string, Value> {
    return Object.fromEntries(Object.entries(this.#node!.stored('object')).filter(([key]) => !key.startsWith(RESERVED)))
  }

  async close(): Promise<void> {
    const { watchdog, directory } = this.#around
    if (this.#isIdle) await this.#step('stopping the object', 0, () => this.#node!.close())
    codeClock.release()
    watchdog.forget()
    if (directory !== undefined) removeTreeSync(directory)
  }

  /**
   * Runs one step and describes its outcome.
   * @param failure the obstacle to report if the code throws. By default an error counts as a normal response.
   */
  async #step(what: string, seed: number, run: () => Promise<unknown>, failure?: Obstacle): Promise<Response> {
    const { code, watchdog } = this.#around
    code.route.length = 0
    conversionError = undefined
    this.#hasCalledOut = false
    let response: Response
    try {
      const value = await watchdog.watch(what, () =>
        repeatably(() => settled(run(), this.#around.directory !== undefined), seed)
      )
      response = { kind: 'value', value: (value ?? null) as Value, route: code.route.join() }
    } catch (error) {
      if (listCauses(error).some((one) => one instanceof NeedsDirectory)) throw new NeedsDirectory(errorMessage(error))
      if (error instanceof Waits) this.#isIdle = false
      response = classifyError(error, code.route.join(), failure)
    }
    const thrown = conversionError as { error: unknown } | undefined
    if (thrown !== undefined) return { ...conversionFailure(thrown.error), mayHaveEffect: response.kind === 'value' }
    if (!this.#hasCalledOut || (failure !== undefined && response.kind === 'value')) return response
    return {
      kind: 'none',
      obstacle: 'outside',
      text: 'it calls another object',
      mayHaveEffect: response.kind === 'value'
    }
  }
}

function listCauses(error: unknown): Error[] {
  const causes: Error[] = []
  for (let one = error; one instanceof Error && !causes.includes(one); one = one.cause) causes.push(one)
  return causes
}

function conversionFailure(error: unknown): Extract<Response, { kind: 'none' }> {
  const isBad = listCauses(error).some(({ name }) => name === 'BadConversion')
  return { kind: 'none', obstacle: isBad ? 'badConversion' : 'conversion', text: errorMessage(error) }
}

function classifyError(error: unknown, route: string, failure: Obstacle | undefined): Response {
  const causes = listCauses(error)
  const none = (obstacle: Obstacle, text = errorMessage(error)): Response => ({ kind: 'none', obstacle, text })
  const denied = causes.find((one) => hasCode(one, 'ERR_ACCESS_DENIED'))
  if (denied !== undefined) return none('outside', 'it uses the network, other programs or files on the host')
  if (error instanceof Waits) return none('waits')
  if (error instanceof MigrationFailed) return conversionFailure(error.cause)
  if (failure !== undefined) return none(failure)
  // An error that the class throws synchronously has not been wrapped yet.
  const { name } = causes[0] ?? {}
  if (name === 'Disallowed' && route.length > 0) return none('refused')
  if (route.length === 0 && (name === 'Unavailable' || name === 'Retired')) return none('unserved')
  // A real caller would retry after these errors, so they do not count as the call's response.
  if (causes.some((one) => RETRIED.has(one.name)))
    return { kind: 'none', obstacle: 'unavailable', text: errorMessage(error), mayHaveEffect: true }
  // Unwrap the error. The chain's wrapper includes the link's name, and that name differs between versions.
  const own = name === 'ApplicationError' && causes[0]!.cause !== undefined ? causes[0]!.cause : error
  const text = `${own instanceof Error && own.name !== 'Error' ? `${own.name}: ` : ''}${errorMessage(own)}`
  return { kind: 'error', label: /^[A-Z]\w*(?=:)/.exec(text)?.[0] ?? '', text, route }
}

const usesDisk = (): boolean => process.getActiveResourcesInfo().some((name) => /^(FSReq|CloseReq)/.test(name))

/**
 * Waits for a step to finish, firing the timers that it is waiting for.
 * @param hasFiles whether to wait for its background writes as well
 * @throws Waits if the step does not finish
 */
async function settled<Result>(step: Promise<Result>, hasFiles: boolean): Promise<Result> {
  let isSettled = false
  let wake = (): void => undefined
  const end = () => {
    isSettled = true
    wake()
  }
  step.then(end, end)
  const pause = (schedule: (resume: () => void) => unknown) =>
    new Promise<void>((resume) => {
      wake = resume
      schedule(resume)
    })
  await pause((resume) => setImmediate(resume))
  for (let waitedMs = 0, rounds = 0; !isSettled; waitedMs++) {
    if (waitedMs >= STEP_TIMEOUT_MS) throw new Waits('it does not return')
    if (!usesDisk() && rounds < MAX_ROUNDS)
      await (rounds++ < HURRIED_ROUNDS ? codeClock.hurry(HURRIED_MS) : codeClock.elapse(HURRIED_MS))
    if (!isSettled) await pause((resume) => realTimeout(resume, 1))
  }
  for (let waitedMs = 0; hasFiles && waitedMs < STEP_TIMEOUT_MS && usesDisk(); waitedMs++)
    await pause((resume) => realTimeout(resume, 1))
  return await step
}
