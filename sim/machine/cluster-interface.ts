/** The interface between a simulated host and the clusters that its servers belong to (`clusters.ts`, `toy-runner.ts`). */
import type { Done, HookCommand, HostCommand } from '../../src/overlay/protocol/events.ts'
import type { ServerVersion } from '../scenario.ts'

export interface HookOutcome {
  /** The reason for the failure, or an empty string if the hook succeeded. */
  reason: string
  declined: boolean
}

/** How a server changes the course of a command. A `reason` makes the command fail. */
export type Course = { durationMs?: number } & Partial<
  Pick<Done, 'reason' | 'again' | 'killed' | 'keepsProcess' | 'isReadyUnproven' | 'hookFailure'>
>

export interface HostClusters {
  /** Returns a version's server recipe, or undefined if the version is not a server. */
  recipeOf(version: number): ServerVersion | undefined
  haveSameProgram?(a: number, b: number): boolean
  onLaunched(node: number, object: string, version: number): void
  /** Called instead of `onLaunched` if a version keeps the running process. */
  onKept?(node: number, version: number): void
  /** @param object the object that stopped, or undefined if the peer stopped */
  onStopped(node: number, object: string | undefined): void
  beginCommand?(node: number, command: HostCommand): Course | undefined
  /** Called when a hook that did not hang exits. Returns its outcome. */
  endHook(node: number, hook: HookCommand): HookOutcome
}
