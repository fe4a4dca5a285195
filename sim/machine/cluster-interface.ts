/** The interface between a simulated host and the clusters that its servers belong to (`sim/fleet/clusters.ts`). */
import type { HookCommand } from '../../src/overlay/protocol/events.ts'
import type { ServerVersion } from '../scenario.ts'

export interface HookOutcome {
  /** The reason for the failure, or an empty string if the hook succeeded. */
  reason: string
  declined: boolean
}

export interface HostClusters {
  /** Returns a version's server recipe, or undefined if the version is not a server. */
  recipeOf(version: number): ServerVersion | undefined
  onLaunched(node: number, object: string, version: number): void
  /** Called when a hook starts. If the hook is going to hang, returns the milliseconds until the host kills it. */
  beginHook(): number | undefined
  /** Called when a hook that did not hang exits. Returns its outcome. */
  endHook(node: number, hook: HookCommand): HookOutcome
}
