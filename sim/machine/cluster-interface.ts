/** What a simulated host needs of the clusters that its servers belong to (`sim/fleet/clusters.ts`). */
import type { HostCommand } from '../../src/overlay/protocol/events.ts'
import type { ServerVersion } from '../scenario.ts'

export type HookCommand = Extract<HostCommand, { command: 'leader' | 'hand-over' | 'finish' }>

export interface HookOutcome {
  /** Empty if the hook has succeeded. */
  reason: string
  declined: boolean
}

export interface HostClusters {
  /** Undefined if that version is not a server. */
  recipeOf(version: number): ServerVersion | undefined
  onLaunched(node: number, object: string, version: number): void
  /** A hook starts. Returns after how long the host kills it if it hangs, ms; otherwise undefined. */
  beginHook(): number | undefined
  /** A hook that did not hang exits. */
  endHook(node: number, hook: HookCommand): HookOutcome
}
