/**
 * `upstart-peer` as a process: what it prints when it cannot start (SPEC C1), what it reports to systemd (SPEC J5), and
 * which unhandled rejections do not end it (SPEC N6).
 */

import { execFile } from 'node:child_process'
import type { Logger } from 'pino'
import { Refusal, type RefusalName } from '../../src/errors.ts'
import type { Problem } from '../config/setting-problems.ts'
import { blamingDisk } from '../os/system-errors.ts'

export interface StartupError {
  /** One line with cause and fix; for a defect of this program, the stack. */
  text: string
  code: 1 | 2 | 3
}

/** What a start was doing when it failed. */
export type StartupStage = 'configuration' | 'host'

/**
 * A supervisor starts the peer again after 1, since whatever the host lacks (an address, a disk, a port, rights) may come. It need not
 * after 2, which only an edit of the configuration changes, and 3.
 */
function exitCodeOf(name: RefusalName, stage: StartupStage): 1 | 2 | 3 {
  if (name === 'NotJoined') return 3
  return name === 'Usage' && stage === 'configuration' ? 2 : 1
}

const READ_ONLY = 'mount its file system for writing; if the kernel made it read-only, the disk has faults'
const NO_RIGHTS =
  'give --data a directory that only this peer uses, and make the user that runs it its owner (chown -R)'

export function startupErrorOf(thrown: unknown, stage: StartupStage): StartupError {
  const error = blamingDisk(thrown)
  const { name, message, stack, code } = error as NodeJS.ErrnoException
  const isDefect = !(error instanceof Refusal) && code === undefined
  const text =
    error instanceof Refusal
      ? `${name}: ${message}`
      : `${message.startsWith(`${code}: `) ? '' : `${code}: `}${message}; ${code === 'EROFS' ? READ_ONLY : NO_RIGHTS}`
  return {
    text: `upstart-peer: ${isDefect ? stack : text.replace(/\s*\n\s*/g, ' ').trim()}\n`,
    code: error instanceof Refusal ? exitCodeOf(error.code, stage) : 1
  }
}

/** @param obstacle why lines of the log cannot be written at present */
export function logProblems(obstacle: string | undefined): Problem[] {
  if (obstacle === undefined) return []
  const cause = `lines of this peer's log are dropped: ${obstacle}`
  return [{ source: 'stderr', value: '', grade: 'poor', cause, fix: 'see where the log goes; the peer serves on' }]
}

const NOTIFIER = 'systemd-notify'
const NOTIFY_TIMEOUT_MS = 10_000

/**
 * Reports to systemd that the peer serves, and from then on that it is alive. Node has no datagram sockets of the kind that
 * systemd listens on, so each notice is sent by `systemd-notify`, which every host with systemd has.
 */
export function notifySystemd(environment: NodeJS.ProcessEnv, status: string, log: Logger): void {
  if (!environment['NOTIFY_SOCKET']) return
  notify(environment, log, '--ready', `--status=${status}`)
  // Two notices per watchdog period, so that one may be late.
  const everyMs = Number(environment['WATCHDOG_USEC'] ?? 0) / 1000 / 2
  if (everyMs > 0) setInterval(() => notify(environment, log, 'WATCHDOG=1'), everyMs).unref()
}

/** Asks systemd for more time than the unit's `TimeoutStopSec`, because the author of a server decides how long its stop may take. */
export function extendStop(environment: NodeJS.ProcessEnv, ms: number, log: Logger): void {
  if (environment['NOTIFY_SOCKET']) notify(environment, log, `EXTEND_TIMEOUT_USEC=${1000 * ms}`)
}

function notify({ NOTIFY_SOCKET, PATH }: NodeJS.ProcessEnv, log: Logger, ...notice: string[]): void {
  const failed = (error: unknown): void =>
    log.error({ error }, `systemd did not receive ${notice[0]}; it may restart the peer`)
  try {
    execFile(NOTIFIER, notice, { env: { NOTIFY_SOCKET, PATH }, timeout: NOTIFY_TIMEOUT_MS }, (error) => {
      if (error !== null) failed(error)
    })
  } catch (error) {
    // A lack of memory is thrown; other failures to start the program are passed to the callback.
    failed(error)
  }
}

/** The part of `process` that is used here. */
export interface Rejections {
  on(event: 'unhandledRejection', listener: (reason: unknown) => void): unknown
}

/**
 * A stream of libp2p that ends while it is being closed rejects with the event of its end. The session has received that event
 * already, so the daemon only logs it. Any other unhandled rejection is a defect, and ends the process as it does by default.
 */
export function tolerateStreamRejections(rejections: Rejections, report: (event: string) => void): void {
  rejections.on('unhandledRejection', (reason) => {
    if (!(reason instanceof Event)) throw reason
    report(reason.type)
  })
}
