/**
 * Describes how a process exited, and decides whose fault that was (SPEC L20, X2, Y3). Programs, migrations, health commands,
 * servers, hooks and hosted processes are all judged by the rules in this file. A command is judged the same way whether it runs
 * directly or below a shell.
 */
import { isAtLimit, lacksSpace } from './system-errors.ts'

/**
 * - `own`: the process exited or crashed by itself. An exit code of 0 is no exception.
 * - `timeout`: the runner killed the process at its time limit.
 * - `stopped`: the process exited after the runner had asked it to stop.
 * - `killed`: another program, such as an operator's shell or the OOM killer, killed the process.
 * - `no-resources`: the host could not start the process, because of a resource limit or a full disk.
 * - `unrunnable`: the program, its interpreter or its variables are missing, or the program is not executable.
 */
export const EXIT_CAUSES = ['own', 'timeout', 'stopped', 'killed', 'no-resources', 'unrunnable'] as const
export type ExitCause = (typeof EXIT_CAUSES)[number]

export interface Exit {
  cause: ExitCause
  /** The exit code, or null if the process did not start, died of a signal or exceeded its time limit. */
  code: number | null
  /** The signal that another program sent. It is null unless the cause is `killed`. */
  killer: NodeJS.Signals | null
  /** A predicate for a sentence about the process, such as "exited with code 1" or "was killed by SIGKILL". */
  how: string
}

/** Maps a signal name or an exit code to the signal. A shell whose child was killed exits with 128 plus the signal number. */
const KILLERS: Readonly<Record<string, NodeJS.Signals>> = {
  SIGKILL: 'SIGKILL',
  137: 'SIGKILL',
  SIGTERM: 'SIGTERM',
  143: 'SIGTERM'
}
/** A shell exits with these codes if a command is missing or cannot be executed. */
const NOT_EXECUTED: ReadonlySet<unknown> = new Set([126, 127])

/** @param isStopping whether the process had been asked to stop. It may then die of that request, but not of SIGKILL. */
export function classifyExit(code: number | null, signal: string | null, isStopping = false): Exit {
  const how = signal === null ? `exited with code ${code}` : `was killed by ${signal}`
  const killer = KILLERS[String(signal ?? code)] ?? null
  if (isStopping && killer !== 'SIGKILL') return { cause: 'stopped', code, killer: null, how }
  return { cause: killer !== null ? 'killed' : NOT_EXECUTED.has(code) ? 'unrunnable' : 'own', code, killer, how }
}

/** Describes a process that could not be started. */
export function classifyFailedStart(error: Error): Exit {
  const cause = isAtLimit(error) || lacksSpace(error) ? 'no-resources' : 'unrunnable'
  const why = isAtLimit(error) ? ' because the host has reached a resource limit' : ''
  return { cause, code: null, killer: null, how: `could not be started${why}: ${error.message}` }
}

/** Whether the host caused the exit. The version is then not blamed, and the step is retried. */
export const isHostFault = (cause: ExitCause): boolean => cause === 'killed' || cause === 'no-resources'

/** Whether a probe got the chance to test its server. If it did not, its failure says nothing about the server. */
export const hasRun = (cause: ExitCause): boolean => cause === 'own' || cause === 'timeout'
