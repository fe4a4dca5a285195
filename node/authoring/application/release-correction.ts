/**
 * Finds the faulty versions that the next release of a service corrects (SPEC U34). Peers that never installed them skip them, and
 * the rollback of the correction restores the last good version.
 */

import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import { MAX_REPLACED, MAX_WAYS, type Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { MAX_EARLIER_IRREVERSIBLE } from '../../peer/bundles/release-record.ts'
import { listRecordedIrreversible } from '../../peer/status/remedies/server-rollback.ts'
import { leaveVersion, needsReplacement, replaceVersion } from '../../peer/status/remedies/version-remedies.ts'
import { findAbortedOrigin, standingOf } from '../../peer/status/report/logged-standing.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import { hostsService, isGone, nameOf, waitOf } from '../../peer/status/report/peer-status.ts'
import { findOpenAbort } from '../../peer/status/rollout/upgrade-end.ts'
import { findRestored } from '../pack/rollback/restored-class.ts'
import { findFirstLost } from './lost-releases.ts'
import type { ReleaseRecord } from './packed-release.ts'
import { isHandWritten, type ReleaseHistory, type ServiceVersion } from './release-history.ts'

export interface Correction {
  /** The last good version, or undefined if the service has never had one. */
  good: ServiceVersion | undefined
  /** The later versions of the service, oldest first, followed by those on the other branches of a fork. */
  faulty: readonly ServiceVersion[]
  /** The entries that the correction replaces. It cannot replace a faulty version that a version of another service follows. */
  replaced: readonly Envelope<Manifest>[]
  /** The entries other than the newest from which a peer may have to reach the replacement (SPEC R2). */
  ways: readonly string[]
}

/** Returns the oldest version that holds up the service. A fault in a version that the fleet has moved beyond holds up nothing. */
function findStopped(history: ReleaseHistory, givenUp: number): ServiceVersion | undefined {
  const { status } = history.fleet
  const firstFaulty = Math.min(givenUp, history.fleet.firstFaulty ?? givenUp)
  const standing = history.versions.filter((one) => !history.isTakenBack(one))
  const isStopped = ({ version }: ServiceVersion): boolean =>
    version >= firstFaulty ||
    standingOf(status, version) === 'faulty' ||
    findAbortedOrigin(status, version) !== undefined
  const reached = standing.findLastIndex(
    (one) => history.isInstalled(one) || findLogged(status, one.version)?.standing === 'good'
  )
  const stopped = standing.findIndex((one, at) => one.version >= firstFaulty || (at >= reached && isStopped(one)))
  if (stopped < 0) return undefined
  return standing[standing.findLastIndex((one, at) => at < stopped && !isStopped(one)) + 1]
}

/** An adoption installs the first version that has not been replaced (Z2), so no later release could correct that version. */
async function findUnadopted(history: ReleaseHistory): Promise<ServiceVersion | undefined> {
  const { versions, replaced, object, fleet } = history
  const first = versions.find(({ entry }) => !replaced.has(entry.hash))
  if (first === undefined || history.isInstalled(first)) return undefined
  const hosts = fleet.status.peers.filter((peer) => !isGone(peer) && object in peer.objects)
  if (!hosts.some((peer) => waitOf(peer, object).kind === 'adoption')) return undefined
  // A version from a numbered directory may be the only one that can read the service's data.
  return (await history.recordOf(first)) === undefined ? undefined : first
}

/** Returns the number of the first faulty version. A faulty correction or rollback leaves the versions before it faulty. */
async function findFirst(history: ReleaseHistory, givenUp: number): Promise<number | undefined> {
  const candidates = [findStopped(history, givenUp), await findUnadopted(history), await findFirstLost(history)]
  const stopped = history.versions.find((one) => candidates.includes(one))
  if (stopped === undefined) return history.fleet.firstFaulty
  const restored = findRestored(stopped, history.entries)
  if (restored !== undefined) return restored.entry.content.version + 1
  const record = decodeVersion(stopped.upgrade).kind === 'release' ? await history.recordOf(stopped) : undefined
  return record?.corrects ?? stopped.version
}

/**
 * Returns the number from which on the correction can ignore the versions.
 * @throws Refusal if peers would have to skip a hand-written migration
 */
function passHandWritten({ versions, fleet: { status }, replaced }: ReleaseHistory, first: number): number {
  const last = versions.findLast((one) => one.version >= first && isHandWritten(one))
  if (last === undefined) return first
  const logged = findLogged(status, last.version)
  if (logged !== undefined && !replaced.has(logged.hash) && !needsReplacement(status, logged)) return last.version + 1
  throw new Refusal(
    'StaleParent',
    `version ${last.version} is faulty, and a service file cannot correct it, because it contains a hand-written migration`,
    { fix: leaveVersion(status, last.version, null) }
  )
}

/** @throws Refusal if an abort or a fork stops the release, and the release cannot replace everything that it has to */
function listReplaced(history: ReleaseHistory, faulty: readonly ServiceVersion[]): Envelope<Manifest>[] {
  const { status, chain, rivals } = history.fleet
  const isReplaceable = (entry: Envelope<Manifest>): boolean =>
    entry.content.classes.length === 1 && faulty.some((one) => one.entry === entry && !isHandWritten(one))
  const aborted = findOpenAbort(status, { classes: [{ object: history.object }], application: 'release' })
  const barred = (aborted ?? status.fork[0])?.version ?? Number.POSITIVE_INFINITY
  const entries = chain.map(({ envelope }) => envelope)
  const others = rivals.map(({ envelope }) => envelope)
  const foreign = [...entries, ...others].find((one) => one.content.version >= barred && !isReplaceable(one))
  if (foreign !== undefined)
    throw new Refusal(
      'StaleParent',
      `version ${barred} has to be replaced, and a service file cannot do that, because version ${foreign.content.version} contains another service or a hand-written migration`,
      { fix: [replaceVersion(status, barred, null)] }
    )
  const own = entries.slice(entries.findLastIndex((one) => !isReplaceable(one)) + 1)
  const oldest = Math.min(barred, history.nextVersion + others.length - MAX_REPLACED)
  const first = own.findIndex(({ hash, content }) => content.version >= oldest && !history.replaced.has(hash))
  return [...(first < 0 ? [] : own.slice(first)), ...others]
}

function listWays(history: ReleaseHistory, replaced: readonly Envelope<Manifest>[]): string[] {
  if (replaced.length === 0) return []
  const { versions, rivals } = history
  const standing = versions.findLastIndex(({ entry }) => !replaced.includes(entry) && !history.replaced.has(entry.hash))
  const held = [...versions.slice(Math.max(0, standing), -1), ...rivals]
  const ways = versions.slice(standing + 1).flatMap(({ upgrade }) => upgrade.ways ?? [])
  return [...new Set([...held.map(({ entry }) => entry.hash), ...ways.map(({ entry }) => entry)])]
}

/**
 * Returns undefined if the next release is an ordinary one.
 * @param givenUp a version that is corrected even if it is not faulty
 * @throws Refusal if the operator has to deal with an earlier version first
 */
export async function findCorrection(
  history: ReleaseHistory,
  givenUp = Number.POSITIVE_INFINITY
): Promise<Correction | undefined> {
  const stopped = await findFirst(history, givenUp)
  if (stopped === undefined) return undefined
  const first = passHandWritten(history, stopped)
  const good = history.versions.findLast((one) => one.version < first && !history.isTakenBack(one))
  const faulty = [...history.versions.filter(({ version }) => version > (good?.version ?? 0)), ...history.rivals]
  const replaced = listReplaced(history, faulty)
  if (faulty.length === 0) return undefined
  const unadopted = await findUnadopted(history)
  if (unadopted !== undefined && !replaced.includes(unadopted.entry))
    throw new Refusal(
      'StaleParent',
      `"upstart adopt" would still install version ${unadopted.version}, which cannot be replaced because another service was deployed since`,
      {
        fix: `adopt the data first. If that version cannot start, run "upstart remove ${history.object}", and begin again with another "name"`
      }
    )
  // The rollback needs a way from the good version and from each faulty one.
  if (faulty.length >= MAX_WAYS)
    throw new Refusal('StaleParent', `${faulty.length} versions in a row were faulty, and a release cannot skip more`, {
      fix: [
        option(
          'roll-back',
          null,
          step('roll back', upstart`undo ${history.newest!.upgrade.to}`),
          step('deploy again', upstart`deploy`)
        )
      ]
    })
  return { good, faulty, replaced, ways: listWays(history, replaced) }
}

type Findings = Pick<ReleaseRecord, 'irreversible' | 'earlierIrreversible'>

/**
 * Returns the releases whose rollbacks have failed in a rehearsal (SPEC Q40). A peer publishes only its last rehearsal, so each
 * release hands the findings on to the next one. The newest is not enough, because a correction or a rollback may end that one.
 */
export async function findIrreversibleReleases(history: ReleaseHistory): Promise<Findings> {
  const { fleet, object } = history
  const newest = await history.findReadable()
  if (newest === undefined) return {}
  const published = fleet.status.peers.flatMap(({ rehearsals }) => {
    const result = rehearsals?.[object]
    return result?.isIrreversible === true ? [result.version] : []
  })
  const recorded = listRecordedIrreversible(await history.recordOf(newest))
  // A rollback has the record of the release that it restores. Only a later release knows a finding about that one.
  const latest = await history.findReadable(history.versions.filter((one) => history.originOf(one) === one))
  const inherited = listRecordedIrreversible(latest && (await history.recordOf(latest)))
  const inForce = inherited.filter((version) => version <= history.originOf(newest).version)
  const all = [...new Set([...recorded, ...inForce, ...published])].sort((a, b) => a - b)
  const earlier = all.slice(0, -1).slice(-MAX_EARLIER_IRREVERSIBLE)
  return { irreversible: all.at(-1), earlierIrreversible: earlier.length === 0 ? undefined : earlier }
}

/** Says what the correction does on each kind of peer. @param irreversible the newest of `findIrreversibleReleases` */
export function describeCorrection(
  { fleet, object }: ReleaseHistory,
  { faulty }: Correction,
  irreversible = 0
): string[] {
  const versions = [...new Set(faulty.map(({ version }) => version))]
  const peers = fleet.status.peers.filter((peer) => !isGone(peer) && hostsService(peer, object))
  const running = Map.groupBy(peers, ({ objects }) => objects[object]!.version)
  const reached = versions.flatMap((version) => {
    const names = running.get(version)?.map(nameOf) ?? []
    return names.length === 0 ? [] : [`version ${version} on ${names.sort().join(', ')}`]
  })
  const unknown = peers.filter(({ missed, objects }) => missed && !versions.includes(objects[object]!.version))
  const corrected = `${versions.length === 1 ? 'version' : 'versions'} ${formatSome(versions.map(String))}`
  return [
    `this release corrects ${corrected}`,
    ...(versions.includes(irreversible) && reached.length > 0
      ? [
          `version ${irreversible} cannot be rolled back, so neither can this release, unless a rehearsal shows otherwise`
        ]
      : []),
    ...(reached.length === 0
      ? []
      : [`these peers go forward on their current data, without reversing any migration: ${reached.join('; ')}`]),
    ...(unknown.length === 0
      ? []
      : [`${formatSome(unknown.map(nameOf).sort())} cannot be reached, and may have installed a faulty version`])
  ]
}
