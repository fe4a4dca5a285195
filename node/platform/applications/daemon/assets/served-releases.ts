/** Chooses the releases whose assets a host serves and keeps (SPEC Y42). */

import type { PeerQueries } from '../../../../../src/overlay/peer-queries.ts'
import type { ObjectState } from '../../../../../src/overlay/protocol/lifecycle.ts'
import type { LineageVersion } from '../../../../../src/upgrade/version-schema.ts'

/** A host that stays behind, for example because it is held, keeps the assets of only this many of the newest releases. */
const MAX_NEWER = 3

export interface ServedReleases {
  /** This is undefined until the first installation. */
  running: LineageVersion | undefined
  /** The releases that other hosts may run already, with the newest first. */
  next: LineageVersion[]
  /** The releases that open tabs may come from, or that other hosts may still run. */
  previous: LineageVersion[]
  /** The other releases of the last day, with the newest first. Unlike those above, they are kept only within limits. */
  recent: LineageVersion[]
}

/**
 * @param ranBefore the entry that this host ran before its current one, if that is known
 * @param unexpired the stored entries that were not replaced more than a day ago
 */
export function chooseReleases(
  core: Pick<PeerQueries, 'log' | 'isTakenBack'>,
  { object, current, phase }: Pick<ObjectState, 'object' | 'current' | 'phase'>,
  ranBefore: string | undefined,
  unexpired: readonly string[]
): ServedReleases {
  const { log } = core
  const findVersion = (hash = ''): LineageVersion | undefined => {
    const entry = log.get(hash)
    return entry && log.schemaOf(hash).at(object, entry.version)
  }
  const running = findVersion(current?.entry)
  const target = findVersion('entry' in phase ? phase.entry : undefined)
  const versions = log.schema.versions(object)
  const newer = versions.filter(({ version }) => version > (current?.version ?? 0)).slice(-MAX_NEWER)
  const older = versions.filter(({ version }) => version < (current?.version ?? 0))
  // The hosts that never installed a faulty release still run the one before it.
  const lastGood = older.findLast(({ entry }) => !core.isTakenBack(object, entry.hash))
  const seen = new Set([current?.entry])
  const listUnseen = (some: (LineageVersion | undefined)[]): LineageVersion[] =>
    some.flatMap((one) => {
      if (one === undefined || seen.has(one.entry.hash)) return []
      seen.add(one.entry.hash)
      return [one]
    })
  const next = listUnseen([...newer.toReversed(), target])
  const previous = listUnseen([older.at(-1), findVersion(ranBefore), lastGood])
  const recent = listUnseen(unexpired.map((entry) => findVersion(entry))).sort((a, b) => b.version - a.version)
  return { running, next, previous, recent }
}
