/**
 * Finds the releases whose code no reachable peer has, which the next release supersedes like faulty ones (SPEC B12). Peers skip
 * such a release, and a host that returns with it installed goes forward on its data.
 */
import { Refusal } from '../../../src/errors.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import { MAX_REPLACED, MAX_WAYS } from '../../../src/upgrade/manifest.ts'
import { START_HOLDER } from '../../peer/status/remedies/lost-code.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import { isHandWritten, isLost, type ReleaseHistory, type ServiceVersion } from './release-history.ts'

const hasPastCode = ({ upgrade: { past } }: ServiceVersion): boolean => past !== null && past !== 'subtype'

/**
 * Returns the version that has to stay good if the code of all versions is lost, or 0. A release replaces only a limited number of
 * versions, and passing an adapter or a hand-written migration would need a decision from its author.
 */
function findKept(history: ReleaseHistory): number {
  const { versions } = history
  const isPassable = (one: ServiceVersion, at: number): boolean =>
    at >= versions.length - MAX_REPLACED && !hasPastCode(one) && !isHandWritten(one)
  const last = versions.findLastIndex((one, at) => !isPassable(one, at))
  if (last < 0) return 0
  return versions.slice(last).find((one) => !history.isTakenBack(one))?.version ?? history.nextVersion
}

/** Returns the first version that the next release supersedes for its lost code, or undefined if the newest version is at hand. */
export async function findFirstLost(history: ReleaseHistory): Promise<ServiceVersion | undefined> {
  const lost: ServiceVersion[] = []
  for (const one of history.versions.slice(-MAX_WAYS).toReversed()) {
    if (history.replaced.has(one.entry.hash)) continue
    if (!(await isLost(one))) return lost.at(-1)
    lost.push(one)
  }
  // If an earlier release became the current one, a new host would wait forever for its code (L47).
  const kept = findKept(history)
  return lost.findLast(({ version }) => version > kept) ?? lost[0]
}

/** Whether every later version needs the bundle, because it has the adapter for clients that are still served. */
export function hasNeededAdapter({ versions, fleet }: ReleaseHistory, one: ServiceVersion): boolean {
  if (!hasPastCode(one)) return false
  const served = versions.findLast(({ version }) => version < one.version)?.version ?? 0
  return !versions.some(({ version }) => version >= served && findLogged(fleet.status, version)?.retired === true)
}

/**
 * Returns a note for each superseded version that is lost.
 * @throws Refusal if no peer could install the release without one of them
 */
export async function checkLost(history: ReleaseHistory, superseded: readonly ServiceVersion[]): Promise<string[]> {
  const notes: string[] = []
  for (const one of superseded) {
    const isReplaced = history.replaced.has(one.entry.hash)
    const isNeeded = history.versions.includes(one) && hasNeededAdapter(history, one)
    if ((isReplaced && !isNeeded) || !(await isLost(one))) continue
    const fact = `no reachable peer has the code of version ${one.version} (${one.entry.content.description})`
    if (isNeeded) throw refuseLostAdapter(history, one, fact)
    notes.push(`${fact}, so this release supersedes it, whether or not it has the same changes`)
  }
  return notes
}

function refuseLostAdapter({ versions }: ReleaseHistory, lost: ServiceVersion, fact: string): Refusal {
  const served = versions.findLast(({ version }) => version < lost.version)!.version
  const again = step('deploy again', upstart`deploy`)
  const retire = step(`retire version ${served}`, upstart`retire ${served} --force`)
  return new Refusal('CodeUnavailable', `${fact}, which has the adapter for the clients of version ${served}`, {
    fix: [
      option('repair', null, step('check out that commit, and deploy it with the same --past, --future or --old-api')),
      START_HOLDER,
      option('force', 'to stop serving those clients', retire, again)
    ]
  })
}
