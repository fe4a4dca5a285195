/**
 * Observes what a shell's trap does with the stop signal (SPEC Y44). One script passes the signal on, and another does not even run
 * its trap before its foreground command has exited. Guessing would lose jobs, because RQ and Huey take a second signal as the order
 * to drop theirs. So the shell's children are paused for a moment, during which a signal to them stays visible as pending.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { STOP_SIGNALS } from '../../../src/upgrade/stop-signals.ts'
import { isLauncher, isPending, isShell, signalIfPermitted } from '../../base/os/process-signals.ts'
import { childrenOf, isEnding, isStopped, statusOf } from '../../base/os/processes.ts'

const POLL_MS = 2
/** How long a process on a busy host may take to react to a signal. */
const REACTION_MS = 2_000
/** A command of the trap may be waiting for a response of a paused child, so it is given less time. */
const COMMAND_MS = 300

export interface TrapEffect {
  /** The processes to which the shell has sent a signal. */
  signalled: number[]
  /** Whether the shell is waiting again, and has neither signalled a child nor run a command. */
  isIdle: boolean
}

async function pollUntil(holds: () => boolean, limitMs: number, deadline: number): Promise<boolean> {
  for (const end = Math.min(deadline, performance.now() + limitMs); !holds(); await delay(POLL_MS))
    if (performance.now() >= end) return false
  return true
}

/**
 * Waits until a shell has finished starting its commands. The rest of a pipeline would otherwise be taken for a command of the trap, and
 * a reader whose pipe is not connected yet for the worker.
 */
export async function awaitStartedCommands(shell: number, deadline: number): Promise<void> {
  const isBusy = (pid: number): boolean => isShell(pid) && ['R', 'D'].includes(statusOf(pid)?.state ?? '')
  await pollUntil(() => !isBusy(shell) && !childrenOf(shell).some(isBusy), REACTION_MS, deadline)
}

/**
 * @param trigger sends the signal to the shell
 * @param deadline the `performance.now` time at which the observation ends at the latest
 */
export async function observeTrap(shell: number, trigger: () => void, deadline: number): Promise<TrapEffect> {
  const children = childrenOf(shell)
  // A shell with job control would take a paused child for one that has finished.
  const hasJobControl = children.some((pid) => leadsGroupOf(pid, shell))
  const paused = hasJobControl ? [] : children.flatMap(withLaunched)
  const until = (holds: () => boolean, limitMs: number): Promise<boolean> => pollUntil(holds, limitMs, deadline)
  const runsCommand = (): boolean => childrenOf(shell).some((pid) => !children.includes(pid))
  // This count grows whenever the shell has waited for a command, however short that was.
  const countFaults = (): number | undefined => statusOf(shell)?.childFaults
  const isSettled = (): boolean => {
    if (isEnding(shell)) return true
    const status = statusOf(shell)
    if (status?.state !== 'S' || runsCommand()) return false
    return countFaults() === status.childFaults
  }
  try {
    for (const pid of paused) signalIfPermitted(pid, 'SIGSTOP')
    const arePaused = !hasJobControl && (await until(() => paused.every(isStopped), REACTION_MS))
    const faults = countFaults()
    trigger()
    await until(() => isSettled() || runsCommand(), REACTION_MS)
    const hasRunNothing = (await until(isSettled, COMMAND_MS)) && countFaults() === faults
    const signalled = paused.filter((pid) => STOP_SIGNALS.some((name) => isPending(pid, name)))
    const hasSentNothing = arePaused && signalled.length === 0
    return { signalled, isIdle: hasRunNothing && hasSentNothing }
  } finally {
    for (const pid of paused) signalIfPermitted(pid, 'SIGCONT')
  }
}

/** Returns a process and, if it is a shell or a package manager, all processes down to the topmost programs. */
const withLaunched = (pid: number): number[] => [pid, ...(isLauncher(pid) ? childrenOf(pid).flatMap(withLaunched) : [])]

/** Whether a process leads a process group in the session of a shell. */
function leadsGroupOf(pid: number, shell: number): boolean {
  const status = statusOf(pid)
  return status?.group === pid && status.session === statusOf(shell)?.session
}
