/**
 * Turns a service file and the contents of its directory into the definition of the fleet's next version (SPEC U30 to U34). The
 * definition is what an `upgrade.ts` would export, and `pack` builds it in the same way.
 */

import { hash } from 'node:crypto'
import { Refusal } from '../../../src/errors.ts'
import type { Marker } from '../../../src/schedule/markers.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import { type ApplicationFields, pickKeys, SETTABLE_KEYS } from '../../../src/upgrade/application/application.ts'
import {
  defineUpgrade,
  type LaterUpgrade,
  type ObjectCommand,
  type UpgradeDefinition
} from '../../../src/upgrade/define.ts'
import { toCommandWords } from '../../base/os/shell-line.ts'
import { type HostWishes, nameHosts, type PlannedRelease } from '../../peer/status/applications/first-hosts.ts'
import { nameRunHost } from '../../peer/status/applications/run-hosts.ts'
import { awaitsFirstStart } from '../../peer/status/applications/served-releases.ts'
import type { FoundFile } from '../pack/programs/file-trees.ts'
import type { BuildOutput } from './build-command.ts'
import type { Predecessor } from './initial-files.ts'
import { checkLost } from './lost-releases.ts'
import { needsOtherHosts, planNamedHosts } from './named-hosts.ts'
import { checkNativeCode } from './native-code.ts'
import type { ReleaseRecord } from './packed-release.ts'
import { checkPassedAborts } from './passed-aborts.ts'
import { checkPeerFeatures, describeUnconfinedHosts } from './peer-features.ts'
import { type AdapterOptions, type AdapterPlan, findBreaking, planAdapters, readAdapters } from './release-adapters.ts'
import { hashAsArchive } from './release-archive.ts'
import { buildContents, type ReleaseContents } from './release-contents.ts'
import { type Correction, describeCorrection, findCorrection, findIrreversibleReleases } from './release-correction.ts'
import { type FleetUpgrades, isLost, ReleaseHistory, type ServiceVersion } from './release-history.ts'
import {
  chooseHosts,
  describeIdleWorkers,
  listArchitectures,
  type ReleaseHosts,
  scheduleRelease
} from './release-hosts.ts'
import { listDroppedData } from './removed-entries.ts'
import { listScratch, listWorkers, markDirectories, type ServiceFile } from './service-file.ts'
import { listReplacedSymlinks } from './shipped-assets.ts'
import { refuseSecretVariables } from './shipped-variables.ts'
import { checkLeftMigrations, describeSuperseded, listSuperseded } from './superseded-releases.ts'

/** What applies to one release only. */
export interface ReleaseOptions extends AdapterOptions {
  /** Whether the commit may lack the changes of the running one. */
  force?: boolean | undefined
  /** False turns off `strict` of the service file. */
  strict?: boolean
  /** The peer that runs a service for one host if no label chooses one. @default the only peer */
  defaultPeer?: string | undefined
  /** The id of the peer that runs `migrateOnce`. @default that of the previous run */
  migratingPeer?: string | undefined
  wishes?: HostWishes
  /** Provides the files instead of a build. */
  readContents?: ((previous: Predecessor | undefined) => Promise<ReleaseContents>) | undefined
  /** The flags that a remedy has to repeat. @default none */
  flags?: readonly string[]
}

export interface Release {
  /** Whether `previous` has the same contents. The definition then describes that version. */
  isUnchanged: boolean
  service: ServiceFile
  definition: UpgradeDefinition
  contents: ReleaseContents
  history: ReleaseHistory
  hosts: ReleaseHosts
  record: ReleaseRecord
  /** The sources of the modules that are generated around the adapters. */
  texts: Record<string, string>
  /** The version that the release follows. */
  previous: ServiceVersion | undefined
  /** The newest version that the release does not correct. */
  good: ServiceVersion | undefined
  /** The version whose code the rollback restores. */
  restored: ServiceVersion | undefined
  /** The faulty and superseded versions between that version and the release. */
  skipped: readonly ServiceVersion[]
  notes: string[]
}

/** The lines of a script would otherwise carry on after a failure. */
const toWords = (line: string): string[] => toCommandWords(line.includes('\n') ? `set -e\n${line}` : line)
const toOptionalWords = (line: string | undefined): string[] | undefined =>
  line === undefined ? undefined : toWords(line)

/** Copies the keys of an application from its service file. Only those with another form in that file are named here. */
function toApplication(service: ServiceFile, files: readonly FoundFile[], strict: boolean): ApplicationFields {
  const { settings } = service
  const { migrate, revert, migrateOnce, assets, database, rehearse } = settings
  const limit = typeof rehearse === 'object' ? rehearse.limit : undefined
  const smokeTest = typeof settings.smokeTest === 'string' ? { command: settings.smokeTest } : settings.smokeTest
  const workers = listWorkers(settings).map(({ name, ...one }) => [name, { ...one, command: toWords(one.command) }])
  const converted = {
    ...settings,
    data: markDirectories(service),
    scratch: listScratch(settings),
    migrate: toOptionalWords(migrate),
    revert: toOptionalWords(revert),
    migrateOnce: toOptionalWords(migrateOnce),
    smokeTest: smokeTest && { ...smokeTest, command: toWords(smokeTest.command) },
    database: database && { ...database, ...(limit !== undefined && { limit }) },
    workers: settings.workers && Object.fromEntries(workers),
    strict
  }
  const application = pickKeys(converted, SETTABLE_KEYS)
  return assets === undefined ? application : { ...application, assetSymlinks: listReplacedSymlinks(assets, files) }
}

function describeProgram(service: ServiceFile, files: readonly FoundFile[], strict: boolean): ObjectCommand {
  const { command, health, healthPath, port, secrets, writesWithin, failureStatuses } = service.settings
  return {
    command: toWords(command),
    directory: './.',
    http: true,
    listen: port ?? 'port',
    ...(health !== undefined && { health: toWords(health) }),
    ...(healthPath !== undefined && { healthPath }),
    ...(secrets !== undefined && { environment: secrets }),
    ...(writesWithin !== undefined && { writesWithin }),
    ...(failureStatuses !== undefined && { failureStatuses }),
    application: toApplication(service, files, strict)
  }
}

/**
 * Whether the newest version of the service already has the contents of a release.
 * @param hashAsBefore returns the hash that upstart-peer 0.5.0 would have recorded
 * @throws Refusal if that version has the same adapter, which would then translate each request twice
 */
async function isRunning(
  { contents, adapter }: ReleaseRecord,
  history: ReleaseHistory,
  { oldApi = false }: ReleaseOptions,
  hashAsBefore: () => Promise<string>
): Promise<boolean> {
  const { newest, isBarred } = history
  if (newest === undefined || isBarred || (await isLost(newest))) return false
  if (oldApi && findBreaking(history, [newest]) !== undefined) return false
  const running = await history.recordOf(newest)
  const hasAdapterToo = adapter !== null && adapter === running?.adapter
  const own = running !== undefined && running.files === undefined ? await hashAsBefore() : contents
  if (own === running?.contents) return adapter === null || hasAdapterToo
  if (!hasAdapterToo || (await findCorrection(history)) !== undefined) return false
  const { version } = history.originOf(newest)
  throw new Refusal('Usage', `version ${version} has already shipped this adapter, which later releases keep`, {
    fix: 'omit --past and --future'
  })
}

type Modules = Pick<AdapterPlan, 'past' | 'future'>

/** Returns the fields that every version of the service has. */
function describeClass(service: ServiceFile, { files }: ReleaseContents, schedule: Schedule, options: ReleaseOptions) {
  const { needs, strict } = service.settings
  const object = describeProgram(service, files, strict && options.strict !== false)
  return { object, schedule, ...(needs !== undefined && { needs }) }
}

const describeHosts = ({ service, hosts }: Pick<Release, 'service' | 'hosts'>): string[] => [
  ...describeIdleWorkers(service, hosts),
  ...describeUnconfinedHosts(hosts)
]

function describeReplaced(correction: Correction | undefined) {
  const replaces = correction?.replaced.map((one) => one.hash) ?? []
  const ways = replaces.length === 0 ? undefined : Object.fromEntries(correction!.ways.map((one) => [one, null]))
  return { replaces, ways }
}

/** Returns the fields of the record that do not depend on the earlier releases. */
const beginRecord = (
  { settings }: ServiceFile,
  contents: ReleaseContents,
  identity: string,
  adapter: string | undefined
): ReleaseRecord => ({
  contents: identity,
  files: contents.sha256,
  commit: contents.commit?.hash ?? null,
  hasUncommitted: contents.hasUncommitted,
  isChangedByBuild: contents.isChangedByBuild,
  ...contents.forSuccessor,
  data: settings.data,
  node: settings.node,
  volumes: settings.volumes && Object.keys(settings.volumes),
  secretNames: settings.secrets?.names,
  adapter: adapter ?? null
})

/** Chooses the version that the rollback restores. @param good the newest version that is not faulty */
export async function chooseRestored(
  { fleet, object, versions }: ReleaseHistory,
  good: ServiceVersion | undefined,
  hasMigrateOnce: boolean
) {
  const last = good?.version ?? 0
  const before = listSuperseded(fleet.status, object, last, hasMigrateOnce)
  // A host may have installed one of them during the build.
  const status = before.superseded.length === 0 ? undefined : await fleet.readStatus?.()
  const { superseded, restored } = status === undefined ? before : listSuperseded(status, object, last, hasMigrateOnce)
  const found = versions.find(({ version }) => version === restored)
  return {
    restored: found === undefined || (await isLost(found)) ? undefined : found,
    superseded,
    skipped: versions.filter(({ version }) => restored < version && version <= last)
  }
}

interface ReleaseDraft {
  planned: PlannedRelease
  define(
    version: number,
    contents: ReleaseContents,
    modules: Modules,
    correction?: Correction,
    markers?: Marker[]
  ): UpgradeDefinition
}

/**
 * Decides what does not depend on the build, so that a refusal need not wait for that.
 * @throws Refusal if no host can run `migrateOnce`, or if a wish for certain hosts cannot be met
 */
function draftRelease(
  service: ServiceFile,
  history: ReleaseHistory,
  hosts: ReleaseHosts,
  options: ReleaseOptions
): ReleaseDraft {
  const { settings } = service
  const { migrateOnce, data } = settings
  const { fleet, object, versions } = history
  const runHost = migrateOnce && nameRunHost(fleet.status, object, hosts.peers, options.migratingPeer)
  // Only the host of the run rehearses the shared database, so without `data` the other hosts have nothing to work on.
  const rehearse = migrateOnce !== undefined && data.length === 0 ? 'none' : settings.rehearse
  const isFirst = (version: number): boolean => history.newest === undefined || version === versions[0]!.version
  const scheduleOf = (version: number, markers: readonly Marker[] = []): Schedule => {
    const { when, constraints } = scheduleRelease(settings, hosts, isFirst(version) ? 'first' : 'next')
    const named = runHost ? [{ kind: 'migrateOnce', ...runHost } as const] : []
    return { when, constraints: [...constraints, ...named, ...markers] }
  }
  const planned = { ...options.wishes, object, hosts: hosts.peers, schedule: scheduleOf(history.nextVersion) }
  nameHosts(fleet.status, planned)
  return {
    planned,
    define(version, contents, { past, future }, correction, markers) {
      const { replaces, ways } = describeReplaced(correction)
      const own = describeClass(service, contents, scheduleOf(version, markers), options)
      const classes = {
        [settings.name]: { ...own, ...(isFirst(version) ? { new: true } : { past, future, rehearse, ways }) }
      }
      return defineUpgrade({ version, description: contents.description, replaces, classes } as LaterUpgrade)
    }
  }
}

/**
 * Builds the application, and defines its release.
 * @throws Refusal with one cause and one fix
 */
export async function planRelease(
  service: ServiceFile,
  fleet: FleetUpgrades,
  options: ReleaseOptions,
  output: BuildOutput
): Promise<Release> {
  refuseSecretVariables(service)
  const { settings } = service
  const history = new ReleaseHistory(fleet, settings.name)
  const hosts = chooseHosts(service, fleet.status.peers, history.object, options.defaultPeer)
  checkPeerFeatures(service, hosts)
  const { migrateOnce } = settings
  const { force: isForced = false } = options
  const draft = draftRelease(service, history, hosts, options)
  const given = await readAdapters(service, options, history)
  const previous = history.newest
  const readable = await history.findReadable()
  const predecessor = readable && { record: await history.recordOf(readable) }
  const contents = await (options.readContents?.(predecessor) ?? buildContents(service, output, predecessor))
  const identify = (files: string): string => hash('sha256', JSON.stringify([files, settings, hosts.labels ?? null]))
  const record = beginRecord(service, contents, identify(contents.sha256), given?.sha256)
  const unchanged = { previous, good: previous, restored: previous, skipped: [], texts: {}, notes: [] }
  const release = { history, hosts, service, contents, record, ...unchanged }
  const isRepeated = await isRunning(record, history, options, async () =>
    identify(await hashAsArchive(contents.files))
  )
  if (isRepeated && !needsOtherHosts(history, draft.planned)) {
    const definition = draft.define(previous!.version, contents, {
      past: given?.past ?? 'subtype',
      future: given?.future
    })
    return { ...release, isUnchanged: true, definition }
  }
  const aborts = checkPassedAborts(fleet.status, history.object)
  const correction = await findCorrection(history, isRepeated ? previous!.version : undefined)
  const faulty = correction?.faulty ?? []
  const lost = await checkLost(history, faulty)
  const good = correction === undefined ? previous : correction.good
  const { restored, superseded, skipped } = await chooseRestored(history, good, migrateOnce !== undefined)
  const ancestry = await history.checkAncestry(contents, faulty, isForced)
  checkNativeCode(contents.files, listArchitectures(hosts))
  const beforeFaults = (correction && restored) ?? good
  const { texts, notes, ...modules } = await planAdapters(service, given, history, beforeFaults, options.flags)
  const findings = await findIrreversibleReleases(history)
  const corrected = correction && describeCorrection(history, correction, findings.irreversible)
  const takenBack = fleet.status.log.filter((one) => faulty.some(({ version }) => version === one.version))
  const overtaken = describeSuperseded(superseded, migrateOnce !== undefined)
  const left = migrateOnce === undefined ? checkLeftMigrations([...superseded, ...takenBack], isForced) : []
  const named = await planNamedHosts(history, draft.planned)
  const ofHistory = [lost, corrected ?? [], overtaken, left, named.notes, aborts].flat()
  return {
    ...release,
    isUnchanged: false,
    definition: draft.define(history.nextVersion, contents, modules, correction, named.markers),
    record: {
      ...record,
      past: given?.past,
      future: given?.future,
      ...findings,
      droppedData: await listDroppedData(history, restored, [...skipped, ...faulty], settings),
      corrects: faulty[0]?.version,
      supersedes: skipped[0]?.version,
      followsUnserved: awaitsFirstStart(fleet.status, history.object) || undefined
    },
    good,
    restored,
    skipped: [...skipped, ...faulty],
    texts,
    notes: [...ofHistory, ...contents.notes, ...ancestry, ...notes, ...describeHosts(release)]
  }
}
