/**
 * Derives the facts about a version that shape its roll-out, but that only its bundle holds. `version-facts.ts` does the same for
 * the manifest. The daemon and the simulator both ask these functions, so that they tell the core the same things.
 */
import type { WrittenDescription } from './application/application-description.ts'
import type { RehearsalWish } from './peer-rehearsal.ts'
import type { RehearsalSettings } from './rehearsal-settings.ts'
import type { VersionKind } from './version-facts.ts'

export const DEFAULT_REHEARSAL_LIMIT_MS = 300_000

/** Returns what the author asks peers to rehearse, or undefined if the author has turned that off. */
export function deriveRehearsalWish(settings: RehearsalSettings): RehearsalWish | undefined {
  // A bundle without settings may have a form, which only its code can tell.
  const { peers, limitMs = DEFAULT_REHEARSAL_LIMIT_MS, hasForm = peers === undefined } = settings
  return peers === 'none' ? undefined : { peers, limitMs, hasForm }
}

type Overlapping = Pick<WrittenDescription, 'overlap'> | undefined

/**
 * Whether a version is meant to start next to the running one (SPEC Y38). The newer code decides, for its release and for the
 * rollback of that release, because only its author knows both versions.
 */
export function asksForOverlap(kind: VersionKind | undefined, own: Overlapping, running: Overlapping): boolean {
  if (kind === 'rollback') return running?.overlap !== undefined
  return kind === 'release' && own?.overlap !== undefined
}
