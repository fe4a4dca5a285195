/** An in-memory peer that runs packed code with a fixed clock and seeded random numbers (SPEC Q39). */

import { CallError } from '../../../src/errors.ts'
import type {
  ChainCall,
  ChainPeer,
  Obstacle,
  PeerOptions,
  Response
} from '../../../src/spec/invisibility/paired-histories.ts'
import { LONE_PEER, MemoryNode } from '../../../src/spec/stages/memory-stage.ts'
import { type CreateFunctions, describeMissingStandIn, StandIn } from '../../../src/spec/stages/stand-in.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { removeTreeSync } from '../../base/files/removed-trees.ts'
import { upgradeDirectories } from '../../base/files/upgrade-directories.ts'
import { RESERVED } from '../../library/forms/side-rows.ts'
import type { ChainCode } from './chain-code.ts'
import { codeClock } from './code-clock.ts'
import { HURRIED_MS, runStep } from './step.ts'
import { UNUSUAL_CALL, type Watchdog } from './watchdog.ts'

/** The store's errors for a key that is too long. Any new index would cause one for a large string, so they are not findings. */
const LONG_KEY = /a key must be a |would lengthen the key/

/** Returns the entries that the class has stored, without the side rows of forms. */
export const listOwnEntries = (node: MemoryNode): Record<string, Value> =>
  Object.fromEntries(Object.entries(node.stored('object')).filter(([key]) => !key.startsWith(RESERVED)))

export interface PeerSurroundings {
  code: ChainCode
  watchdog: Watchdog
  standIn?: CreateFunctions | undefined
  /** The directory for the peer's files. If it is undefined and the code asks for a directory, the check is aborted with NeedsDirectory. */
  directory: string | undefined
}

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
  readonly #standIn: StandIn
  #hasCalledOut = false
  #hasCalledProvided = false
  #hasLargeValues = false
  /** Whether the object is running and no call is pending. */
  #isIdle = false

  constructor(around: PeerSurroundings, options: PeerOptions = {}) {
    this.#around = around
    this.#options = options
    this.#standIn = new StandIn(around.standIn)
    this.#versions = around.code.numbers
  }

  async move(level: number, seed: number): Promise<Response> {
    const { code } = this.#around
    code.adapted.clear()
    code.renumbered = this.#options.renumbered ?? 0
    if (this.#options.isFresh === true) await code.reload(LONE_PEER, level)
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
    const { code, directory } = this.#around
    const outward = async (): Promise<Value> => {
      this.#hasCalledOut = true
      throw new CallError('Unavailable', 'no other object runs during this check')
    }
    const answer: StandIn['answer'] = (call) => {
      this.#hasCalledProvided = true
      return this.#standIn.answer(call, (version) => code.needsOf(version))
    }
    const around = { defer: queueMicrotask, clock: codeClock, outside: { outward }, openStandIn: () => ({ answer }) }
    const files = directory === undefined ? {} : { files: upgradeDirectories(() => directory) }
    this.#node = new MemoryNode(code.codesFrom(level), { ...around, ...files }, { isTimed: true })
    return this.#node.begin()
  }

  async simulate(level: number): Promise<Response> {
    const version = this.#versions[level]!
    const start = async () => {
      for (let at = this.#versions.indexOf(this.#node!.highest); at < level; at++) await this.#node!.simulate()
    }
    return await this.#step(`starting the adapter for version ${version}`, 0, start, 'start')
  }

  async call({ level, method, args, seed, isUnusual, isLarge }: ChainCall): Promise<Response> {
    this.#hasLargeValues ||= isLarge === true
    const version = this.#versions[level]!
    if (version > this.#node!.highest) {
      const started = await this.simulate(level)
      if (started.kind === 'none') return started.obstacle === 'start' ? { ...started, obstacle: 'unserved' } : started
    }
    const what = `${method.name}@${version}${isUnusual === true ? ` ${UNUSUAL_CALL}` : ''}`
    return await this.#step(what, seed, () => this.#node!.call(version, method.name, args))
  }

  async elapse(ms: number): Promise<void> {
    await this.#step('a timer', ms, () => this.#node!.elapse(ms))
  }

  entries(): Record<string, Value> {
    return listOwnEntries(this.#node!)
  }

  async close(): Promise<void> {
    const { code, watchdog, directory } = this.#around
    if (this.#isIdle) await this.#step('stopping the object', 0, () => this.#node!.close())
    codeClock.release()
    code.unload()
    watchdog.forget()
    if (directory !== undefined) removeTreeSync(directory)
  }

  /**
   * Runs one step and describes its outcome.
   * @param failure the obstacle to report if the code throws. By default an error counts as a normal response.
   */
  async #step(what: string, seed: number, run: () => Promise<unknown>, failure?: Obstacle): Promise<Response> {
    const { code } = this.#around
    code.route.length = 0
    this.#hasCalledOut = false
    this.#hasCalledProvided = false
    this.#standIn.missed = undefined
    const response = await runStep(this.#around, { what, seed, run, route: () => code.route.join(), failure })
    if (response.kind === 'none' && response.obstacle === 'waits') this.#isIdle = false
    if (this.#hasLargeValues && response.kind !== 'value' && LONG_KEY.test(response.text))
      return { kind: 'none', obstacle: 'refused', text: response.text, mayHaveEffect: true }
    if (response.kind === 'none' && ['conversion', 'badConversion'].includes(response.obstacle)) return response
    if (failure !== undefined && response.kind === 'value') return response
    // A failed call does not take back what it has done through a provided function.
    const mayHaveEffect = response.kind === 'value' || this.#hasCalledProvided
    const { missed } = this.#standIn
    if (missed !== undefined) {
      const text = describeMissingStandIn(missed)
      return { kind: 'none', obstacle: 'outside', text, gap: text, mayHaveEffect }
    }
    if (this.#hasCalledOut) return { kind: 'none', obstacle: 'outside', text: 'it calls another object', mayHaveEffect }
    return response.kind === 'none' && mayHaveEffect ? { ...response, mayHaveEffect } : response
  }
}
