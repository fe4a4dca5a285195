/**
 * What differs between a server that the peer runs itself (`server-channel.ts`) and a server that its own systemd unit runs
 * (`node/platform/servers/units`). Readiness, ports, hooks and turns are built on this interface, and exist only once (SPEC X30).
 */

import type { Crash } from '../../../../src/errors.ts'
import type { HookName } from '../../../../src/upgrade/server-recipe.ts'
import type { HookExit, HookFacts, HookResult } from '../sandbox/hook.ts'
import type { ServerFacts } from '../sandbox/server-facts.ts'
import type { StagedFiles } from '../sandbox/server-files.ts'
import type { NextStart, StartVariables } from '../sandbox/server-runtime.ts'
import type { ServerContents } from './version-change.ts'

/** Reports that the server exited without being asked to. @param isKilled whether another program stopped or killed it */
export type OnExited = (reason: string, isKilled: boolean) => void

/** The lifetime of a runner. A server that the peer runs itself ends with its runner, and a unit keeps running. */
export interface RunnerLifetime {
  readonly ended: Promise<string>
  readonly interrupted: boolean
  readonly lackedSpace: boolean
  readonly crash?: Crash
  pids(): Promise<number[]>
  /** @param isOfHost whether the host is at fault, and not the version */
  kill(reason: string, isOfHost?: boolean): Promise<void>
  halt(reason: string): Promise<void>
}

/** Prepares, starts, probes and stops one version of a server. */
export interface ServerRunner {
  readonly hosted: RunnerLifetime
  readonly facts: ServerFacts
  /** Fetches and unpacks what the version needs, without touching the running server. @throws Error if it cannot start on this host */
  stage(): Promise<StagedFiles>
  /** @throws Error if the start would certainly fail */
  verify(start: NextStart): Promise<void>
  /** The last step before the commit. Returns why the previous version had to be killed, if its stop has not reported that. */
  prepareCommit(): Promise<string | undefined>
  /** Installs the version and starts the server. Returns the values that it read from an environment file, if there are any. */
  launch(): Promise<StartVariables | undefined>
  /** Returns the id under which the host knows the server's main process, or undefined if that process is gone. */
  findPid(): Promise<number | undefined>
  /** @param running the variables of the running server, for a hook of the next version that talks to that server */
  run(name: HookName, running?: StartVariables, facts?: HookFacts): Promise<HookExit & HookResult>
  reload(): Promise<void>
  readContents(): Promise<ServerContents>
  /** Whether a server is running that hooks could be tried against, even if this runner has not launched it. */
  findsServer(): Promise<boolean>
  /**
   * Returns why the state of this host requires a restart for a version whose contents do not (SPEC X26).
   * @throws Error if that cannot be determined
   */
  findRestartReasons(next: this): Promise<string[]>
  /** Takes over the hooks and settings of a committed version, and leaves the server running. It can be repeated after a failure. */
  switchTo(next: this): Promise<void>
  /**
   * Stops the server, or what it has left behind if it has exited.
   * @returns what had to be killed and why, or undefined if nothing was killed
   * @throws NotStarted if the server may still be running, and any other error if ending the runner will kill the server
   */
  stop(): Promise<string | undefined>
  /** Whether the last probe found no process of the server. It is omitted if the runner ends together with its server. */
  readonly hasNoProcess?: boolean
  /** Identifies the run that the last probe has seen, if the server can outlive its runner. */
  readonly runId?: string | undefined
  /** Keeps reporting whether a server that has exited has a process, until the next runner is launched. */
  watchAfterExit?(report: (hasNoProcess: boolean) => void): void
}

export type HookOutcome = HookExit & HookResult & Pick<ServerFacts, 'drainMs'>

/** Runs a hook, and adds for how long its recipe lets it respond with "not yet". */
export async function runWithLimit(
  runner: ServerRunner,
  name: HookName,
  running?: StartVariables,
  facts?: HookFacts
): Promise<HookOutcome> {
  return { ...(await runner.run(name, running, facts)), drainMs: runner.facts.drainMs }
}
