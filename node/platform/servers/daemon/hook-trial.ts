/** Tries the new `ready` and `leader` hooks of a version against the running server, before anything changes (SPEC X25). */
import { setTimeout as delay } from 'node:timers/promises'
import type { HookFailure } from '../../../../src/overlay/protocol/events.ts'
import { LASTING_MS } from '../../../../src/overlay/rollout/outages/outage-work.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { isHostFault } from '../../../base/os/exit.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import type { HookExit } from '../sandbox/hook.ts'
import type { TriedHook, VersionChange } from './version-change.ts'

/** The `ready` hook of the running version, which shows whether a failure says anything about the new hook. */
export interface TrialControl {
  isReady(): Promise<boolean>
  /** Runs it in the place where the new hooks are tried, which can neither write to the data nor see the server's processes. */
  isReadyFromOutside(): Promise<boolean>
  /** Whether, before the trial, the server had been unready for longer than a start or an election takes. */
  wasOverdue: boolean
}

export interface HookTrial extends Pick<VersionChange, 'triedHooks' | 'isTrialAdvisory'> {
  run(name: TriedHook): Promise<HookExit>
  /** Undefined for the first version on a host. */
  control: TrialControl | undefined
  /** For how long a failing hook is repeated, in milliseconds. @default as long as an election may take */
  patienceMs?: number
}

const TRIES = 10

const hasPassed = (name: TriedHook, { code }: HookExit): boolean => code === 0 || (name === 'leader' && code === 1)

/**
 * Returns the first failure, or undefined if all hooks work.
 * @throws NotStarted if the trial has to be repeated later
 */
export async function tryHooks(trial: HookTrial): Promise<HookFailure | undefined> {
  const { triedHooks, isTrialAdvisory, control, patienceMs = shortened(LASTING_MS) } = trial
  // If the process that runs the hooks fails, that says nothing about the version.
  const run = (name: TriedHook): Promise<HookExit> =>
    trial.run(name).catch((error: Error) => ({
      ...{ code: null, cause: 'no-resources' as const },
      text: `the "${name}" hook could not be run: ${error.message}`
    }))
  let excused: HookFailure | undefined
  for (const name of triedHooks) {
    // A replacing version may be an urgent repair.
    const until = isTrialAdvisory ? 0 : performance.now() + patienceMs
    let exit = await run(name)
    while (!hasPassed(name, exit) && !isHostFault(exit.cause) && performance.now() < until)
      exit = await delay(patienceMs / TRIES, name).then(run)
    if (hasPassed(name, exit)) continue
    const reason = `in a trial against the running server, ${exit.text}`
    if (isTrialAdvisory) return { reason, isAdvisory: true }
    if (isHostFault(exit.cause)) throw new NotStarted(reason)
    if (control === undefined) return { reason }
    if (!(await control.isReady())) {
      if (!control.wasOverdue) throw new NotStarted('the new hooks cannot be tried until the running server is ready')
      return { reason: `${reason} (the "ready" hook of the running version fails too)` }
    }
    // The server may have become ready only just now.
    if (hasPassed(name, await run(name))) continue
    if (name === 'leader' || (await control.isReadyFromOutside())) return { reason }
    excused = { reason: `${reason} (the running version's hook works only in the server's sandbox)`, isAdvisory: true }
  }
  return excused
}
