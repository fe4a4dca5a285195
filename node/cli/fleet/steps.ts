/** Runs other commands of `upstart` as the steps of a larger command (SPEC C61), and prints each step to stderr as a user would type it. */
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import type { FleetContext, SigningRole } from '../../fleet/context-file.ts'
import type { Status } from '../../operator/status.ts'
import { wrapped } from '../../os/text-layout.ts'
import { type Answer, Exit, printMessage, type Terminal } from '../command-output.ts'
import { type Connect, type Connection, toUnreachable, withConnection } from '../connection.ts'
import type { FleetOptions, StepOptions } from '../fleet-selection.ts'
import type { SigningOptions } from '../options.ts'

/** The services that the program provides to commands that run other commands as steps. */
export interface Invocation {
  terminal: Terminal
  connect: Connect
  /** Runs a command line with the given options, and propagates its errors. */
  execute(args: readonly string[], options: StepOptions, terminal: Terminal): Promise<void>
  context(): FleetContext | undefined
}

const POLL_MS = 500

/**
 * Runs the steps of one command and reports their progress. Steps inherit the fleet options of that command. They never write
 * to stdout, which is reserved for the final result.
 */
export class Steps {
  readonly #invocation: Invocation
  readonly options: FleetOptions
  #lastProgress = ''

  constructor(invocation: Invocation, options: FleetOptions) {
    this.#invocation = invocation
    this.options = options
  }

  get terminal(): Terminal {
    return this.#invocation.terminal
  }

  say(text: string): void {
    this.terminal.progress?.('')
    printMessage(this.terminal, text)
  }

  /**
   * Shows progress on a single line of the terminal. If the output is not a terminal, it prints a new line only when something
   * other than a countdown has changed.
   */
  report(text: string, share?: number): void {
    if (this.terminal.columns?.() !== undefined) return this.terminal.progress?.(text, share)
    const state = `${text.replaceAll(/\d+/g, '')} ${share}`
    if (text !== '' && state !== this.#lastProgress) this.say(`  ${text}`)
    this.#lastProgress = state
  }

  /** Runs a command and prints its result. A result with an exit code other than 0 is returned, not thrown. */
  async run(args: readonly string[], options: StepOptions = {}): Promise<Answer> {
    const answer = await this.runBriefly(args, options)
    this.sayResult(answer.text)
    return answer
  }

  /** Prints the result of a step below its command line. */
  sayResult(text: string): void {
    this.say(wrapped(text.replaceAll(/^/gm, '  '), this.terminal.screen?.()?.columns ?? Number.POSITIVE_INFINITY))
  }

  /**
   * Runs a command and prints the command line but not the result. Use this method if the result suggests next actions that do
   * not apply when the command runs as a step.
   */
  async runBriefly(args: readonly string[], options: StepOptions = {}): Promise<Answer> {
    this.say(`> upstart ${quoteWords(args)}`)
    return await this.runSilently(args, options)
  }

  async runSilently(args: readonly string[], options: StepOptions = {}): Promise<Answer> {
    let answer: Answer | undefined
    const terminal: Terminal = {
      ...this.terminal,
      out: () => undefined,
      onAnswer: (given) => {
        answer = given
      }
    }
    try {
      await this.#invocation.execute(args, { ...this.options, ...options }, terminal)
    } catch (error) {
      if (!(error instanceof Exit) || answer === undefined) throw error
    }
    return answer!
  }

  /** Returns the signing keys for a role, from the command line or else from the context file. @throws Refusal if there are none. */
  signingFor(role: SigningRole): SigningOptions {
    if (this.options.sign !== undefined || this.options.signWith !== undefined) return this.options
    const sign = this.#invocation.context()?.keysOf(role) ?? []
    if (sign.length > 0) return { sign }
    throw new Refusal('Unsigned', `this command needs a key with the ${role} role, but there is none on this machine`, {
      fix: `pass --sign KEYFILE, or list the key under keys.${role} in the context file`
    })
  }

  async connected<Result>(
    peer: readonly string[] | undefined,
    use: (connection: Connection) => Promise<Result>
  ): Promise<Result> {
    const { root, ticket, identity } = this.options
    const credentials = ticket === undefined || identity === undefined ? undefined : { ticket, key: identity }
    const connect: Connect = (bytes, addresses) => this.#invocation.connect(bytes, addresses, credentials)
    return await withConnection(connect, { root, peer }, use)
  }

  /** Returns the status of the first peer that responds, or a refusal if none of them responds. */
  async statusAt(peers: readonly string[]): Promise<Status | Refusal> {
    if (peers.length === 0) return new Refusal('Unreachable', 'no peer is known')
    return await this.connected(peers, (connection) => connection.status()).catch(toUnreachable)
  }

  /** Polls until `findObstacle` returns undefined. @returns The last obstacle on timeout, and otherwise undefined. */
  async waitUntilClear(boundMs: number, findObstacle: () => Promise<string | undefined>): Promise<string | undefined> {
    for (const end = performance.now() + boundMs; ; await delay(POLL_MS)) {
      const obstacle = await findObstacle()
      if (obstacle === undefined || performance.now() >= end) return obstacle
      this.report(obstacle)
    }
  }
}
