/**
 * One run of the timer of `host patch --every` (SPEC C66). It downloads the updates, waits until the gate lets this host go, and runs
 * the usual patch step under `maintain`. The run stores its state for the peer to publish, which is how the hosts agree on an order.
 */
import { errorMessage } from '../../../src/error-codes.ts'
import { shortenAtWord } from '../../../src/format.ts'
import { MAX_PATCH_REASON, type PatchRun } from '../../../src/overlay/protocol/annex-reports.ts'
import { findOpenWindow } from '../../../src/schedule/weekly-window.ts'
import { findFleetObstacle, findFollower, findRival, findServiceObstacle, listDone } from '../../operator/patch-gate.ts'
import type { Status } from '../../operator/status.ts'
import { type InstalledTimer, ownProcess, type PatchFiles } from '../../patching/patch-files.ts'

export const POLL_MS = 3_000
/** How long a host waits for the other hosts to hear that it is asking. */
const ANNOUNCEMENT_MS = 5_000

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
  #published = ''
  #obstacle = 'its turn did not come'

  constructor(host: TimerHost, timer: InstalledTimer, openedAt: number) {
    this.#host = host
    this.#timer = timer
    this.#openedAt = openedAt
  }

  async run(): Promise<boolean> {
    try {
      const outcome = await this.#patch()
      if (outcome === 'done') this.#publish('done')
      else this.#publish('skipped', outcome === 'failed' ? 'the patch has failed' : this.#obstacle)
      return outcome !== 'failed'
    } catch (error) {
      this.#host.files.noteCheck(error as Error, this.#host.now())
      this.#publish('skipped', errorMessage(error))
      return false
    }
  }

  async #patch(): Promise<'done' | 'failed' | 'missed'> {
    const host = this.#host
    if ((await this.#await(findFleetObstacle)) === undefined) return 'missed'
    this.#publish('waiting', 'it looks for updates')
    const isDue = await host.prepare(this.#timer)
    host.files.noteCheck(isDue ? 'due' : 'current', host.now())
    if (!isDue) return 'done'
    for (;;) {
      if ((await this.#await((status) => this.#findObstacle(status, false))) === undefined) return 'missed'
      this.#publish('asking')
      await host.sleep(ANNOUNCEMENT_MS)
      const status = await host.status()
      if (status === undefined || this.#leftMs <= 0 || this.#findObstacle(status, true) !== undefined) continue
      this.#obstacle = 'its turn did not come'
      const outcome = await host.patch(this.#timer, {
        unlessLeader: !this.#isLeader && this.#isFirstHalf,
        waitMs: this.#leftMs,
        done: listDone(status, this.#openedAt),
        isStillDue: () => this.#isStillDue(status)
      })
      if (outcome === 'done' || outcome === 'failed') return outcome
      this.#isLeader ||= outcome === 'leader'
    }
  }

  /** The time that is left of the window. Nothing is left once the operator has removed or replaced the timer. */
  get #leftMs(): number {
    const isInstalled = JSON.stringify(this.#host.files.read('timer')) === JSON.stringify(this.#timer)
    return isInstalled ? this.#openedAt + this.#timer.withinMs - this.#host.now() : 0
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
    const status = await this.#host.status()
    if (status === undefined || this.#leftMs <= 0 || status.head.hash !== head.hash) return false
    return (findFleetObstacle(status) ?? findRival(status, true)) === undefined
  }

  /** Returns the first status without an obstacle, or undefined when the window is over. */
  async #await(findObstacle: (status: Status) => string | undefined): Promise<Status | undefined> {
    for (; this.#leftMs > 0; await this.#host.sleep(POLL_MS)) {
      const status = await this.#host.status()
      const obstacle = status === undefined ? 'its peer does not respond' : findObstacle(status)
      if (obstacle === undefined) return status
      this.#obstacle = obstacle
      this.#publish(this.#isLeader ? 'leader' : 'waiting', obstacle)
    }
    return undefined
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
