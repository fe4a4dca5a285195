/**
 * Selects the versions that an abridged status lists (SPEC C75). An application gets thousands of releases, and nearly all of them
 * are settled: every known peer is far beyond them, and nothing refers to them. Such releases are left out, so that the cost of a
 * status does not grow with the years. Every verdict must be the same with and without them.
 */
import { memoize } from '../../../../src/caches.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { listSharedEntries } from '../../../../src/upgrade/application/shared-code.ts'
import type { UpgradeLog } from '../../../../src/upgrade/log.ts'
import { type Entry, MAX_WAYS } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion, findApplicationRole } from '../../../../src/upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../../src/upgrade/version-schema.ts'
import { isGone } from './peer-status.ts'
import type { PeerStatus, Status } from './status.ts'

type Known = Pick<PeerQueries, 'log' | 'statements'>
type Reported = Pick<Status, 'peers' | 'tally' | 'pauses' | 'directives' | 'migrationRuns'>

/** How many versions of a service are listed before the oldest one that runs. A correction reaches back over up to `MAX_WAYS`. */
export const EARLIER_VERSIONS = MAX_WAYS + 2

/** Whether a version only changes the code of an application, and neither its name nor its API. */
function isOrdinary({ entry, upgrade }: LineageVersion): boolean {
  if (findApplicationRole(entry.manifest.classes) === undefined) return false
  return upgrade.from === upgrade.to && upgrade.past === 'subtype'
}

/** Lists the versions that are not ordinary, each with the version whose clients it serves, and the last one with `migrateOnce`. */
const listLasting = memoize((schema: Schema): Entry[] =>
  [...schema.lineages.values()].flatMap((versions) => {
    const lasting = versions.filter((one, at) => !isOrdinary(one) || !isOrdinary(versions[at + 1] ?? one))
    const migrating = versions.findLast(({ upgrade }) => decodeVersion(upgrade).runHost !== undefined)
    return lasting.concat(migrating ?? []).map(({ entry }) => entry)
  })
)

/** Lists the last versions of a service without a gap, back to the code that their rollbacks restore. */
function listRecent(schema: Schema, object: string, peers: readonly PeerStatus[]): Entry[] {
  const versions = schema.versions(object)
  const locate = (version: number): number => versions.findLastIndex((one) => one.version <= version)
  const running = peers.flatMap((peer) => (isGone(peer) ? [] : peer.objects[object]?.version || []))
  const recent = versions.slice(Math.max(0, locate(Math.min(...running)) - EARLIER_VERSIONS))
  const restored = recent.flatMap(({ upgrade }) => decodeVersion(upgrade).repeats ?? [])
  const first = locate(Math.min(recent[0]!.version, ...restored))
  return versions.slice(Math.max(0, first)).map(({ entry }) => entry)
}

/** Lists an aborted version that nothing replaces. The next version of another service limits the reach of that abort (L11). */
function listOpenAbort(log: UpgradeLog, aborted: Entry): Entry[] {
  if (log.schema.replaced.has(aborted.hash)) return []
  const { to: name } = aborted.manifest.classes[0]!
  for (let one = log.at(aborted.version); one !== undefined; one = log.at(one.version + 1))
    if (one.manifest.classes.every(({ to }) => to !== name)) return [aborted, one]
  return [aborted]
}

/** Lists the versions for which an operator's command stays in effect. */
function listCommanded({ log, statements }: Known): Entry[] {
  return [...statements.all()].flatMap(({ body }) => {
    if (body.what === 'retire' || body.what === 'forget') return log.get(body.target) ?? []
    const aborted = body.what === 'abort' ? log.get(body.target) : undefined
    return aborted === undefined ? [] : listOpenAbort(log, aborted)
  })
}

function listVersionsOn(peer: PeerStatus): number[] {
  const { listeners = [], previousStates = [], givenUpStates = [], rehearsals = {} } = peer
  const objects = Object.values(peer.objects)
  const failures = objects.flatMap(({ failed }) => failed)
  const named = [objects, failures, listeners, previousStates, givenUpStates, Object.values(rehearsals)].flat()
  return [...named.map(({ version }) => version), ...objects.map(({ target }) => target)]
}

/** Lists the versions that the other parts of the status name. */
function listNamed(log: UpgradeLog, { peers, tally, pauses, directives = [], migrationRuns }: Reported): Entry[] {
  const { open = [], overridden = [] } = migrationRuns ?? {}
  const counted = tally.objects.flatMap(({ versions }) => versions)
  const numbers = [...counted, ...open, ...overridden].map(({ version }) => version)
  const hashes = [...pauses.map(({ target }) => target), ...directives.map(({ covers }) => covers?.target)]
  return [
    ...[...numbers, ...peers.flatMap(listVersionsOn)].flatMap((version) => log.at(version) ?? []),
    ...hashes.flatMap((hash) => log.get(hash ?? '') ?? [])
  ]
}

/** Adds the versions that explain these ones. For example, an aborted version would seem to stop the fleet without its replacement. */
function withRelated(log: UpgradeLog, entries: readonly Entry[]): Entry[] {
  const all = new Set(entries)
  for (const { hash, manifest } of all) {
    const replaced = (manifest.replaces ?? []).map((one) => log.get(one))
    const repeated = manifest.classes.map((upgrade) => log.at(decodeVersion(upgrade).repeats ?? 0))
    for (const one of [log.schema.replaced.get(hash), ...replaced, ...repeated]) if (one !== undefined) all.add(one)
  }
  return [...all]
}

const listShared = (log: UpgradeLog, { manifest }: Entry): Entry[] =>
  manifest.classes.flatMap((upgrade) => listSharedEntries(upgrade, true)).flatMap((hash) => log.get(hash) ?? [])

/** Returns the chain without its settled releases. */
export function abridgeChain(known: Known, reported: Reported): readonly Entry[] {
  const { log } = known
  const { schema, chain } = log
  // The resolution of a fork is checked against the whole upgrade log.
  if (chain.length <= EARLIER_VERSIONS || log.fork.length > 0) return chain
  const recent = [...schema.lineages.keys()].flatMap((object) => listRecent(schema, object, reported.peers))
  const inUse = withRelated(log, [...recent, ...listLasting(schema), ...listNamed(log, reported)])
  const shared = inUse.flatMap((entry) => listShared(log, entry))
  return withRelated(log, [...inUse, ...shared, ...listCommanded(known)])
    .filter((entry) => log.at(entry.version) === entry)
    .sort((a, b) => a.version - b.version)
}
