/** The kinds of the core's commands that the supervisor treats alike, and the type of their results. */
import type { Done, HostCommand } from '../../../../src/overlay/protocol/events.ts'
import type { Started } from '../../process-protocol/host.ts'
import type { Assessment } from './upgrade-attempt.ts'

/** Commands that start processes or make them load code. */
export const STARTING: ReadonlySet<HostCommand['command']> = new Set([
  'copy',
  'warm',
  'start',
  'transform',
  'prove',
  'overlap',
  'simulate',
  'check'
])

/** Commands that may take minutes while the object serves. Later commands do not wait for them. */
export const CONCURRENT: ReadonlySet<HostCommand['command']> = new Set([
  'copy',
  'overlap',
  'leader',
  'hand-over',
  'after-abort',
  'finish',
  'check',
  'reload',
  'probe'
])

export type CommandOf<N extends HostCommand['command']> = Extract<HostCommand, { command: N }>

/** The fields that a command adds to its `done` event if it does not throw. */
export type Outcome = Partial<
  Started &
    Assessment &
    Pick<Done, 'ok' | 'declined' | 'interrupted' | 'reason' | 'killed' | 'drainMs' | 'overlaps' | 'longPause'>
>
