/** What the commands that take several steps have in common (SPEC C61): connections, signing keys and progress. */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { wrapped } from '../../base/os/text-layout.ts'
import type { Status } from '../../peer/status/report/status.ts'
import type { Invocation } from '../command.ts'
import { printMessage, type Terminal } from '../command-output.ts'
import { type Connect, type Connection, toUnreachable, withAbridgedStatus, withConnection } from '../connection.ts'
import type { FleetContext, FleetHost, SigningRole } from '../context/context-file.ts'
import type { FleetOptions } from '../fleet-selection.ts'
import type { SigningOptions } from '../options.ts'
import { STATEMENT_DEFAULTS, type StatementOptions } from '../rollout/statement.ts'
import { KeptConnection } from './kept-connection.ts'

export const POLL_MS = 500

type StepOptions = FleetOptions & { verbose?: boolean | undefined; undoOnFailure?: boolean }

/**
 * Gives the steps of one command its fleet and its keys, and reports their progress. Progress goes to stderr, because stdout is
 * reserved for the final result.
 */
export class Steps<Options extends StepOptions = StepOptions> {
  readonly #invocation: Invocation
  options: Options
  readonly terminal: Terminal
  readonly context: FleetContext | undefined
  /** Whether a pipe gets a line for each step. */
  logsSteps = false
  /** Whether the steps can do without the settled releases in a status. */
  abridgesStatus = false
  #lastProgress = ''
  #kept: KeptConnection | undefined

  constructor(invocation: Invocation, options: Options) {
    this.#invocation = invocation
    this.options = options
    this.terminal = invocation.terminal
    this.context = invocation.context
  }

  /** Returns steps that can read from another fleet, and that have none of the keys of this one. */
  inFleetOf(context: FleetContext): Steps {
    const options = { root: context.root, peer: context.addresses, ...context.credentials }
    return new Steps({ ...this.#invocation, context }, options)
  }

  say(text: string): void {
    this.terminal.progress?.('')
    printMessage(this.terminal, text)
  }

  /** Wraps text at the width of the terminal, if there is one. */
  fit(text: string): string {
    return wrapped(text, this.terminal.columns?.() || Number.POSITIVE_INFINITY)
  }

  /** Prints a line with `--verbose`, and nothing otherwise. */
  detail(text: string): void {
    if (this.options.verbose === true) this.say(text)
  }

  /** Announces a step: on a terminal until the next step replaces it, or permanently with `--verbose`. */
  begin(text: string): void {
    const isLogged = this.logsSteps && this.terminal.isPiped?.() === true
    if (this.options.verbose === true || isLogged) this.say(`> ${text}`)
    else this.terminal.progress?.(text)
  }

  /**
   * Shows progress on a single line of the terminal. If the output is not a terminal, it prints a new line only when something
   * other than a countdown has changed.
   */
  report(text: string): void {
    if (this.terminal.columns?.() !== undefined) return this.terminal.progress?.(text)
    const state = text.replaceAll(/\d+/g, '')
    if (text !== '' && state !== this.#lastProgress) this.say(`  ${text}`)
    this.#lastProgress = state
  }

  /** Returns the signing keys for a role, from the command line or else from the context file. @throws Refusal if there are none. */
  signingFor(role: SigningRole): SigningOptions {
    const { sign, signWith, as } = this.options
    if (sign !== undefined || signWith !== undefined) return { sign, signWith, as }
    const listed = this.context?.keysOf(role) ?? []
    if (listed.length > 0) return { sign: listed }
    throw new Refusal('Unsigned', `this command needs a key with the ${role} role, but there is none on this machine`, {
      fix: `pass --sign KEYFILE, or list the key under keys.${role} in the context file`
    })
  }

  /** Returns the options for a statement that is signed with the keys of a role, and sent to the first of these peers that responds. */
  statementFor(role: SigningRole, peer: readonly string[]): StatementOptions {
    return { ...STATEMENT_DEFAULTS, ...this.signingFor(role), root: this.options.root, peer }
  }

  readonly connect: Connect = (root, addresses) => {
    const { ticket, identity } = this.options
    const credentials = ticket === undefined || identity === undefined ? undefined : { ticket, key: identity }
    const connect = this.abridgesStatus ? withAbridgedStatus(this.#invocation.connect) : this.#invocation.connect
    const open = (): Promise<Connection> => connect(root, addresses, credentials)
    const isToFleet = addresses.join() === this.options.peer?.join()
    return isToFleet && this.#kept !== undefined ? this.#kept.borrow(addresses.join(), open) : open()
  }

  /** Lets steps that follow each other at once use one connection to the fleet, until the result is disposed of. */
  keepConnection(): AsyncDisposable {
    this.#kept = new KeptConnection()
    return this.#kept
  }

  /** Lets the later steps turn to these addresses if none of the given peers responds. */
  addFallbacks(addresses: readonly string[]): void {
    this.options = { ...this.options, peer: [...new Set([...(this.options.peer ?? []), ...addresses])] }
  }

  connected<Result>(
    peer: readonly string[] | undefined,
    use: (connection: Connection) => Promise<Result>
  ): Promise<Result> {
    return withConnection(this.connect, { root: this.options.root, peer }, use)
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

  /** Waits until a peer responds with a status that shows no obstacle. @returns That status, or the last obstacle on timeout. */
  async pollStatus(
    { name, address }: Pick<FleetHost, 'name' | 'address'>,
    boundMs: number,
    findObstacle: (status: Status) => string | undefined
  ): Promise<Status | string> {
    let status: Status | Refusal | undefined
    const obstacle = await this.waitUntilClear(boundMs, async () => {
      status = await this.statusAt([address])
      return status instanceof Refusal ? `${name} does not respond: ${status.problem}` : findObstacle(status)
    })
    return obstacle ?? (status as Status)
  }
}
