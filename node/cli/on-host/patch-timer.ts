/**
 * One run of the timer of `host patch --every` (SPEC C66). It downloads the updates, waits until the gate lets this host go, and runs
 * the usual patch step under `maintain`. The run stores its state for the peer to publish, which is how the hosts agree on an order.
 */
import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { shortenAtWord } from '../../../src/format.ts'
import { MAX_PATCH_REASON, type PatchRun } from '../../../src/overlay/protocol/annex-reports.ts'
import { findOpenWindow } from '../../../src/schedule/weekly-window.ts'
import {
  findFleetObstacle,
  findFollower,
  findReasonToSearchLater,
  findRival,
  findServiceObstacle,
  listDone
} from '../../peer/status/health/patch-gate.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { type InstalledTimer, ownProcess, type PatchFiles } from '../../platform/hosts/patching/patch-files.ts'

export const POLL_MS = 3_000
/** How long a host waits for the other hosts to hear that it is asking. */
const ANNOUNCEMENT_MS = 5_000
const TOO_LATE = 'the window closed before its turn'

export interface TimedTurn {
  unlessLeader: boolean
  waitMs: number
  /** The peers that need no further turn, to which a leader can hand over. */
  done: string[]
  /** Is asked while the turn is awaited, and once more when it has been granted. The request is withdrawn unless it returns true. */
  isStillDue(): Promise<boolean>
}

export interface TimerHost {
  files: PatchFiles
  now(): number
  sleep(ms: number): Promise<void>
  log(line: string): void
  /** Returns undefined if the peer does not respond. */
  status(): Promise<Status | undefined>
  /** Looks for updates and downloads them. Returns whether there is anything to do. */
  prepare(timer: InstalledTimer): Promise<boolean>
  /** Runs the patch step in a turn. @throws Error if the turn is refused for good */
  patch(timer: InstalledTimer, turn: TimedTurn): Promise<'done' | 'failed' | 'leader' | 'not begun'>
}

/** @returns false if the run has failed. A window that was missed is no failure. */
export async function runTimer(host: TimerHost): Promise<boolean> {
  const timer = host.files.read('timer')
  if (timer instanceof Error) throw timer
  // systemd also starts the unit when the clock jumps past its time.
  const openedAt = timer && findOpenWindow(timer, host.now())
  if (openedAt !== undefined) return await new TimerRun(host, timer!, openedAt).run()
  host.log('no window for patches is open')
  return true
}

class TimerRun {
  readonly #host: TimerHost
  readonly #timer: InstalledTimer
  readonly #openedAt: number
  #isLeader = false
  /** Whether the updates that this run has found are still the ones to install. */
  #isPrepared = false
  #published = ''
  /** What the run was last found to wait for. */
  #obstacle = TOO_LATE

  constructor(host: TimerHost, timer: InstalledTimer, openedAt: number) {
    this.#host = host
    this.#timer = timer
    this.#openedAt = openedAt
  }

  async run(): Promise<boolean> {
    try {
      const outcome = await this.#patch()
      if (outcome === 'done') this.#publish('done')
      else this.#publish('skipped', outcome === 'failed' ? 'the patch has failed' : this.#describeMiss())
      return outcome !== 'failed'
    } catch (error) {
      // The fix of a refusal is meant for somebody who has typed the command, and may suggest --force.
      const cause = error instanceof Refusal ? error.problem : errorMessage(error)
      this.#host.files.noteCheck(new Error(cause), this.#host.now())
      this.#publish('skipped', cause)
      return false
    }
  }

  async #patch(): Promise<'done' | 'failed' | 'missed'> {
    const host = this.#host
    for (;;) {
      if (!this.#isPrepared) {
        if (!(await this.#await(findReasonToSearchLater))) return 'missed'
        if (!(await this.#prepare())) return 'done'
      }
      if (!(await this.#await((status) => this.#findObstacle(status, false)))) return 'missed'
      if (!this.#isPrepared) continue
      this.#publish('asking')
      await host.sleep(ANNOUNCEMENT_MS)
      const status = await this.#readStatus()
      if (status === undefined || this.#leftMs <= 0 || this.#findObstacle(status, true) !== undefined) continue
      const askedAt = host.now()
      const outcome = await host.patch(this.#timer, {
        unlessLeader: !this.#isLeader && this.#isFirstHalf,
        waitMs: this.#leftMs,
        done: listDone(status, this.#openedAt),
        isStillDue: () => this.#isStillDue(status)
      })
      if (outcome === 'done') return outcome
      if (outcome === 'failed') return this.#judgeExit(askedAt)
      this.#isLeader ||= outcome === 'leader'
    }
  }

  /** Returns whether there is anything to do. */
  async #prepare(): Promise<boolean> {
    this.#publish('waiting', 'it looks for updates')
    const isDue = await this.#host.prepare(this.#timer)
    this.#host.files.noteCheck(isDue ? 'due' : 'current', this.#host.now())
    this.#isPrepared = true
    return isDue
  }

  /**
   * Interprets a patch step that has not exited with 0. The reboot that it has ordered may have killed it.
   * @throws Error if the step has changed nothing, so that the peer has no record from which to learn of the failure
   */
  #judgeExit(askedAt: number): 'done' | 'failed' {
    const record = this.#host.files.read('record')
    if (record instanceof Error) return 'failed'
    if (record !== undefined && record.at >= askedAt)
      return record.stage === 'rebooting' && record.failure === undefined ? 'done' : 'failed'
    const check = this.#host.files.read('check')
    const cause = check instanceof Error ? undefined : check?.failure?.text
    throw new Error(cause ?? 'the patch step has exited before it changed anything')
  }

  async #readStatus(): Promise<Status | undefined> {
    const status = await this.#host.status()
    if (status !== undefined && findReasonToSearchLater(status) !== undefined) this.#isPrepared = false
    return status
  }

  /** The time that is left of the window. Nothing is left once the operator has removed or replaced the timer. */
  get #leftMs(): number {
    return this.#isInstalled ? this.#openedAt + this.#timer.withinMs - this.#host.now() : 0
  }

  get #isInstalled(): boolean {
    return JSON.stringify(this.#host.files.read('timer')) === JSON.stringify(this.#timer)
  }

  #describeMiss(): string {
    return this.#isInstalled ? this.#obstacle : 'its timer was removed or replaced'
  }

  get #isFirstHalf(): boolean {
    return this.#host.now() < this.#openedAt + this.#timer.withinMs / 2
  }

  #findObstacle(status: Status, isAsking: boolean): string | undefined {
    // Two leaders that ask at the same moment must not take each other for members without a leader.
    const follower = this.#isLeader && this.#isFirstHalf && !isAsking ? findFollower(status) : undefined
    return findFleetObstacle(status) ?? findRival(status, isAsking) ?? findServiceObstacle(status) ?? follower
  }

  async #isStillDue({ head }: Status): Promise<boolean> {
    const status = await this.#readStatus()
    if (status === undefined || this.#leftMs <= 0 || status.head.hash !== head.hash) return false
    return (findFleetObstacle(status) ?? findRival(status, true)) === undefined
  }

  /** Waits for a status without an obstacle. Returns false when the window is over. */
  async #await(findObstacle: (status: Status) => string | undefined): Promise<boolean> {
    for (; this.#leftMs > 0; await this.#host.sleep(POLL_MS)) {
      const status = await this.#readStatus()
      const obstacle = status === undefined ? 'its peer does not respond' : findObstacle(status)
      this.#obstacle = obstacle ?? TOO_LATE
      if (obstacle === undefined) return true
      this.#publish(this.#isLeader ? 'leader' : 'waiting', obstacle)
    }
    return false
  }

  #publish(state: PatchRun['state'], reason?: string): void {
    const line = reason === undefined ? state : `${state}: ${reason}`
    if (line === this.#published) return
    this.#published = line
    this.#host.log(line)
    const shortened = reason && shortenAtWord(reason, MAX_PATCH_REASON)
    this.#host.files.write('run', { window: this.#openedAt / 1000, state, reason: shortened, process: ownProcess() })
  }
}
