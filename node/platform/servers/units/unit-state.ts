/** Interprets what systemd reports about a unit (SPEC X35). */
import { z } from 'zod'

const numberSchema = z.string().regex(/^\d*$/).transform(Number)

export const unitStateSchema = z.object({
  LoadState: z.string(),
  ActiveState: z.string(),
  SubState: z.string(),
  Result: z.string(),
  Job: z.string(),
  MainPID: numberSchema,
  ControlGroup: z.string().optional(),
  TasksCurrent: z.string().optional(),
  /** systemd gives each run of a unit a new id. */
  InvocationID: z.string(),
  /** How many times systemd has restarted the unit since it was last started by a command. */
  NRestarts: numberSchema,
  ExecMainCode: numberSchema,
  ExecMainStatus: numberSchema,
  /** The agent has found that the unit became inactive without a stop job. */
  isOwnExit: z.boolean().optional(),
  /** The agent cannot tell whether the inactive unit has exited or was stopped. */
  isCauseUnknown: z.boolean().optional(),
  /** Another program held dpkg's lock at the end of a stop. */
  arePackagesLocked: z.boolean().optional()
})
export type UnitState = z.infer<typeof unitStateSchema> & {
  /** The server has exited, but `RemainAfterExit` keeps its unit active. Only `ManagedUnit` can tell. */
  hasDied?: true
}
/** The properties that tell whether a unit has a process. */
export type UnitActivity = Pick<UnitState, 'ActiveState' | 'SubState' | 'ControlGroup' | 'TasksCurrent' | 'hasDied'>

/** The value of `ExecMainCode` for a process that has exited by itself. Other values mean that `ExecMainStatus` is a signal. */
const CLD_EXITED = 1
const SIGKILL = 9

export const awaitsRestart = ({ SubState }: UnitActivity): boolean => SubState.startsWith('auto-restart')

/** Whether the unit has a process that may serve. A unit that waits for its automatic restart has none. */
export const isRunning = (state: UnitActivity): boolean =>
  !['inactive', 'failed'].includes(state.ActiveState) && !awaitsRestart(state) && state.hasDied !== true

/** Whether systemd regards the start as complete, and is not stopping the unit. It kills a unit that stays `activating`. */
export const hasStarted = (state: UnitActivity): boolean =>
  isRunning(state) && !['activating', 'deactivating'].includes(state.ActiveState)

export const hasNoTasks = (state: UnitActivity): boolean => state.ControlGroup === '' || state.TasksCurrent === '0'

/** Whether the unit is known to have no process. With `KillMode=process`, even an inactive unit may have one that serves. */
export const isEmpty = (state: UnitActivity): boolean => !isRunning(state) && hasNoTasks(state)

/** Whether processes are known to have outlived their unit. */
export const hasSurvivors = (state: UnitActivity): boolean =>
  !isRunning(state) && state.ControlGroup !== undefined && !hasNoTasks(state)

/** Whether the unit stays down until somebody starts it. */
export const isAtRest = ({ ActiveState, Job, hasDied }: UnitState): boolean =>
  (['inactive', 'failed'].includes(ActiveState) || hasDied === true) && Job === ''

/** Whether the unit is down without having failed or exited by itself, as it is after `systemctl stop`. */
export const isStopped = (state: UnitState): boolean =>
  isAtRest(state) && state.ActiveState === 'inactive' && state.isOwnExit !== true

/** Whether a command is stopping the unit. A unit that cleans up after a crash has no job. */
export const isStopping = ({ ActiveState, Job }: UnitState): boolean => ActiveState === 'deactivating' && Job !== ''

function describeResult({ Result, ExecMainCode, ExecMainStatus }: UnitState): string {
  if (!['exit-code', 'signal', 'core-dump'].includes(Result) || ExecMainStatus === 0) return `result ${Result}`
  return `${ExecMainCode === CLD_EXITED ? 'exit code' : 'signal'} ${ExecMainStatus}`
}

/** Says why a unit is not running. */
export function describeDown(unit: string, state: UnitState): string {
  if (state.LoadState !== 'loaded') return `systemd reports ${unit} as ${state.LoadState}`
  if (state.hasDied === true) return `the server has exited, although systemd reports ${unit} as active`
  if (state.isCauseUnknown === true) return `${unit} is inactive, and systemd does not tell whether it was stopped`
  if (isStopped(state)) return `${unit} is stopped, and the peer did not stop it`
  if (state.isOwnExit === true) return `${unit} has exited without a stop job, and systemd does not restart it`
  if (state.Result === 'success' && !awaitsRestart(state)) return `${unit} is about to start`
  return `${unit} has failed (${describeResult(state)}), and systemd ${isAtRest(state) ? 'does not restart it' : 'will restart it'}`
}

/** `systemctl stop` succeeds even if it has to kill the server, so only the unit's result tells. Returns undefined for a clean stop. */
export function describeKill(unit: string, { Result, ExecMainStatus }: UnitState): string | undefined {
  if (Result === 'timeout')
    return `systemd killed the server because it did not stop within the TimeoutStopSec of ${unit}`
  const isKilled = Result === 'oom-kill' || (Result === 'signal' && ExecMainStatus === SIGKILL)
  return isKilled ? `another program killed the server while ${unit} was stopping` : undefined
}
