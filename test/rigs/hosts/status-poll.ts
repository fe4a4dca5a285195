/** Reads `upstart status` every second, as an operator's monitoring would, and collects what it would have raised an alarm for. */
import type { ChildProcessByStdio } from 'node:child_process'
import { once } from 'node:events'
import { createInterface, type Interface } from 'node:readline'
import type { Readable } from 'node:stream'
import { findUnlisted } from '../../../node/peer/status/health/headline.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'

export type StartUpstart = (args: readonly string[]) => ChildProcessByStdio<null, Readable, null>

export interface PollReport {
  /** The number of statuses, and of the polls to which no peer has responded. */
  statuses: number
  unanswered: number
  /** The number of hosts that were seen in the middle of a patch. */
  patching: number
  /** The problems of the first status, and those that appeared later, each with the time at which it was first seen. */
  earlier: string[]
  problems: string[]
}

/** Returns the text of each problem by its key. */
function listProblems(status: Status): Map<string, string> {
  const found = new Map<string, string>()
  for (const { key, text, cause } of status.fleetProblems ?? [])
    found.set(key, cause === null ? text : `${text}: ${cause}`)
  const unlisted = findUnlisted(status)
  if (unlisted !== undefined) found.set('forecast', unlisted.text)
  if (status.forecast?.text.includes('is being upgraded')) found.set('upgrade', status.forecast.text)
  return found
}

export class StatusPoll {
  readonly #child: ReturnType<StartUpstart>
  readonly #lines: Interface
  readonly #exit: Promise<unknown>
  readonly #first = Promise.withResolvers<void>()
  readonly #patching = new Set<string>()
  readonly #problems = new Map<string, string>()
  #earlier: Map<string, string> | undefined
  #statuses = 0
  #unanswered = 0

  /** Resolves after the first status. @throws Error if the command exits instead */
  static async start(startUpstart: StartUpstart): Promise<StatusPoll> {
    const poll = new StatusPoll(startUpstart)
    await Promise.race([poll.#first.promise, poll.#exit])
    if (poll.#statuses === 0) throw new Error('"upstart status --watch" has exited without a status')
    return poll
  }

  private constructor(startUpstart: StartUpstart) {
    // A new process for each poll would take more CPU time than the hosts do.
    this.#child = startUpstart(['status', '--watch', '--json', '--interval', '1s'])
    this.#exit = once(this.#child, 'exit')
    this.#lines = createInterface({ input: this.#child.stdout })
    this.#lines.on('line', (line) => this.#onPoll(JSON.parse(line) as Status | { error: object }))
  }

  #onPoll(status: Status | { error: object }): void {
    if ('error' in status) {
      this.#unanswered += 1
      return
    }
    this.#statuses += 1
    const problems = listProblems(status)
    this.#earlier ??= problems
    for (const [key, text] of problems)
      if (!this.#earlier.has(key) && !this.#problems.has(key)) this.#problems.set(key, `${status.at} ${text}`)
    for (const { peer, patch } of status.peers) if (patch?.last?.state === 'working') this.#patching.add(peer)
    this.#first.resolve()
  }

  /** @throws Error if the command has exited by itself, so that the polls do not cover the whole time */
  async finish(): Promise<PollReport> {
    const hasExited = this.#child.exitCode !== null || this.#child.signalCode !== null
    this.stop()
    await this.#exit
    if (hasExited) throw new Error('"upstart status --watch" has exited too early')
    return {
      statuses: this.#statuses,
      unanswered: this.#unanswered,
      patching: this.#patching.size,
      earlier: [...this.#earlier!.values()],
      problems: [...this.#problems.values()]
    }
  }

  /** The last line may be cut off, so it is not read. */
  stop(): void {
    this.#lines.close()
    this.#child.stdout.destroy()
    this.#child.kill()
  }
}
