/**
 * Process-level concerns of `upstart-peer`: startup error messages, systemd notifications, and the
 * unhandled rejections that it tolerates.
 */

import { execFile } from 'node:child_process'
import type { Logger } from 'pino'
import { Refusal, type RefusalName } from '../../../src/errors.ts'
import { blamingDisk, obstacle } from '../../base/os/system-errors.ts'
import type { Problem } from '../../peer/config/setting-problems.ts'

export interface StartupError {
  /** One line with the cause and the fix, or a stack trace if the error is a bug in this program. */
  text: string
  code: 1 | 2 | 3
}

/** The stage that startup had reached when it failed. */
export type StartupStage = 'configuration' | 'host'

/**
 * Exit code 1 means that a restart may help, because the missing address, disk, port or permission may become available later.
 * A service manager need not restart the peer after exit code 2 (invalid configuration) or 3 (join timeout).
 */
function exitCodeOf(name: RefusalName, stage: StartupStage): 1 | 2 | 3 {
  if (name === 'NotJoined') return 3
  return name === 'Usage' && stage === 'configuration' ? 2 : 1
}

const READ_ONLY =
  'remount the file system read-write. If the kernel made the file system read-only, check the disk for errors'
const NO_RIGHTS =
  'set --data to a directory that only this peer uses, and change its owner to the account that the peer runs as (chown -R)'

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

/** @param obstacle the reason why the log cannot be written, or undefined if it can */
export function logProblems(obstacle: string | undefined): Problem[] {
  if (obstacle === undefined) return []
  const cause = `lines from this peer's log are being dropped: ${obstacle}`
  return [
    {
      source: 'stderr',
      value: '',
      grade: 'poor',
      cause,
      fix: 'check the destination of the log; the peer keeps serving in the meantime'
    }
  ]
}

const NOTIFIER = 'systemd-notify'
const NOTIFY_TIMEOUT_MS = 10_000

/**
 * Tells systemd that the peer is ready, and then sends watchdog notifications. Node does not support the Unix datagram sockets
 * that systemd uses, so each notification is sent by `systemd-notify`, which is part of systemd.
 */
export function notifySystemd(environment: NodeJS.ProcessEnv, status: string, log: Logger): void {
  if (!environment['NOTIFY_SOCKET']) return
  notify(environment, log, '--ready', `--status=${status}`)
  // Send two notifications per watchdog period, so that one late notification does no harm.
  const everyMs = Number(environment['WATCHDOG_USEC'] ?? 0) / 1000 / 2
  if (everyMs > 0) setInterval(() => notify(environment, log, 'WATCHDOG=1'), everyMs).unref()
}

/** Asks systemd for more time than the unit's `TimeoutStopSec`, because a server's recipe may allow it to take longer to stop. */
export function extendStop(environment: NodeJS.ProcessEnv, ms: number, log: Logger): void {
  if (environment['NOTIFY_SOCKET']) notify(environment, log, `EXTEND_TIMEOUT_USEC=${1000 * ms}`)
}

/**
 * Called after a failed start. systemd would go on queueing connections for a peer that may not start for hours, whereas a
 * refusal lets a load balancer move on.
 * @returns a line for the log if the sockets stay open, and otherwise an empty string
 */
export async function refuseClients(environment: NodeJS.ProcessEnv): Promise<string> {
  if (!environment['NOTIFY_SOCKET']) return ''
  try {
    await (await import('../../base/os/socket-store.ts')).releaseStoredSockets(environment)
    return ''
  } catch (error) {
    return `upstart-peer: systemd may keep the listeners open, so that clients wait: ${obstacle(error)}\n`
  }
}

function notify({ NOTIFY_SOCKET, PATH }: NodeJS.ProcessEnv, log: Logger, ...notice: string[]): void {
  const failed = (error: unknown): void =>
    log.error({ error }, `systemd did not receive ${notice[0]}; it may restart the peer`)
  try {
    execFile(NOTIFIER, notice, { env: { NOTIFY_SOCKET, PATH }, timeout: NOTIFY_TIMEOUT_MS }, (error) => {
      if (error !== null) failed(error)
    })
  } catch (error) {
    // `execFile` throws when memory runs out. It passes other spawn errors to the callback.
    failed(error)
  }
}

/** The part of `process` that is used here. */
export interface Rejections {
  on(event: 'unhandledRejection', listener: (reason: unknown) => void): unknown
}

/**
 * If a libp2p stream ends while it is being closed, it rejects with its close event. The session has already received that
 * event, so the daemon only logs it. Any other unhandled rejection is a bug, and crashes the process as usual.
 */
export function tolerateStreamRejections(rejections: Rejections, report: (event: string) => void): void {
  rejections.on('unhandledRejection', (reason) => {
    if (!(reason instanceof Event)) throw reason
    report(reason.type)
  })
}
