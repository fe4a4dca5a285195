/** The steps that an upgrade takes within the durable phases of `lifecycle.ts` (SPEC L). */
import type { Reason } from '../../../schedule/verdict.ts'

/** A copy of an object's state for its next version, which is made while the object serves. */
export interface StateCopy {
  readonly attempt: number
  /** The hash of the entry that the copy is for. */
  readonly entry: string
  /** The simulation objects in the object's process when the copy was started. Each of them owns a part of the state. */
  readonly hosted: string
}

/** How far an upgrade has got within its current phase. Unlike the phase, this is kept only in memory. */
export type Preparation =
  | { readonly name: 'none' }
  /** In `waiting`. `due` means that the host must be told to resume the copy, and `copied` that the copy has caught up. */
  | { readonly name: 'due' | 'copying' | 'copied'; readonly copy: StateCopy }
  /** In `warming`. An object that has no state yet has no copy. */
  | { readonly name: 'warming'; readonly copy: StateCopy | undefined; readonly since: number }
  /** In `warming`. The hooks of a server must agree before the old version stops (SPEC X7). */
  | { readonly name: 'handing over'; readonly copy: StateCopy | undefined }
  /** In `warming`. The process has started, and is waiting for the data of an adopted service (SPEC Z3). */
  | { readonly name: 'awaiting data' }
  /** In `transforming`. The peer restarted during the upgrade, so the transform function has to run again. */
  | { readonly name: 'resuming' }

export const UNPREPARED: Preparation = { name: 'none' }

/** The copy may take minutes, so it is made before the permit is requested. Otherwise the rest of the group would have to wait. */
export const COPYING: Reason = { kind: 'turn', sentence: 'its state is being copied before it requests a permit' }
export const CHECKING: Reason = {
  kind: 'check',
  sentence: 'the new version is being unpacked and checked while the old version runs'
}
