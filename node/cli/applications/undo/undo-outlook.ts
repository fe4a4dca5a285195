/**
 * Predicts what the rollback of an application does on each host, from the histories that the hosts publish (SPEC Y32). Each host
 * decides for itself. The prediction selects the warnings of `undo`, and keeps `--undo-on-failure` from dropping data.
 */
import { Refusal } from '../../../../src/errors.ts'
import { formatSome } from '../../../../src/format.ts'
import { formatRemedy, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { formatTime } from '../../../../src/schedule/duration.ts'
import {
  hasNoMigration,
  judgeRevert,
  listChangesAfter,
  type MigrationHistory,
  NO_MIGRATIONS
} from '../../../../src/upgrade/application/migration-history.ts'
import type { ClassUpgrade } from '../../../../src/upgrade/manifest.ts'
import type { ChosenRollback } from '../../../../src/upgrade/standing/rollback-target.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { keepsDataOf } from '../../../peer/status/applications/kept-copies.ts'
import { hasBegunRun } from '../../../peer/status/applications/served-releases.ts'
import { listVersionsOf, nameRelease, stepToReturn } from '../../../peer/status/remedies/rollback-choice.ts'
import { findMembers, showsReversible } from '../../../peer/status/remedies/server-rollback.ts'
import { isGone, isPlacedElsewhere, isSwitching, nameOf } from '../../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../../peer/status/report/status.ts'

/**
 * - `safe`: the host starts the old code without `revert`, or still runs that code.
 * - `reverts`: the host runs `revert`.
 * - `stays`: the host keeps serving the undone version.
 * - `unknown`: the host is unreachable, is changing its version, or does not publish its history.
 */
type HostOutcome = 'safe' | 'reverts' | 'stays' | 'unknown'

/** The hosts on which the old code would start on data that may have changed, although no rehearsal has shown that it can. */
interface Unrehearsed {
  peers: PeerStatus[]
  /** Whether the histories of those hosts show that `migrate` has changed the data. An application may also migrate when it starts. */
  isMigrated: boolean
  /** Whether some host has begun a rehearsal of the version that it runs. */
  wasBegun: boolean
}

export interface UndoOutlook {
  /** The first version that the rollback takes back. It is older than the undone version if that corrects or supersedes others. */
  first: number
  /** The hosts, by what `revert` means for them. It is empty if the rollback has no `revert`. */
  hosts: Partial<Record<HostOutcome, PeerStatus[]>>
  /** Whether some host may run `revert`. */
  mayRevert: boolean
  /** The entries of the restored version's `data` that some host may have dropped. */
  droppedData?: readonly string[] | undefined
  unrehearsed?: Unrehearsed | undefined
  /** For an application, the answer of `chooseRollback`. */
  choice?: ChosenRollback | undefined
  /** Whether the newest release has a `revert` that this rollback does not run, although the data may have changed. */
  skipsRevert?: boolean
}

/** Whether a host is known to stay at the version that it reports. */
function isSettled({ missed, objects }: PeerStatus, object: string): boolean {
  const record = objects[object]!
  return !missed && (record.phase === 'returning' || !isSwitching(record))
}

const listHistories = ({ peers }: Status, object: string): MigrationHistory[] =>
  peers.flatMap((one) => (isGone(one) ? [] : (one.migrations?.[object] ?? [])))

function predictHost(status: Status, peer: PeerStatus, object: string, restored: number, undone: number): HostOutcome {
  const record = peer.objects[object]!
  const histories = listHistories(status, object)
  const history = peer.migrations?.[object]
  const isCurrent = history?.version === record.version
  const verdict = record.version <= restored ? 'needless' : isCurrent ? judgeRevert(history, restored) : undefined
  if (verdict === 'exact') return 'reverts'
  if (verdict === 'unknown') return hasNoMigration(histories, restored, record.version) ? 'safe' : 'stays'
  if (verdict === undefined) return 'unknown'
  const mayMigrate = record.version < undone && !isSettled(peer, object)
  return mayMigrate && !hasNoMigration(histories, restored, undone) ? 'unknown' : 'safe'
}

/** A version with what only the record in its bundle says. */
export type UndoneRelease = LoggedUpgrade &
  Pick<UndoOutlook, 'droppedData'> & { hasData?: boolean; hasRevert?: boolean }

function mayRunLater({ peers, tally }: Status, object: string, restored: number): boolean {
  const mayRun = (peer: PeerStatus): boolean => {
    const record = peer.objects[object]
    if (isGone(peer) || record === undefined) return false
    return record.version > restored || (record.version > 0 && !isSettled(peer, object))
  }
  return tally.by !== 'records' || peers.some(mayRun)
}

/** @param staying the hosts that will not be rolled back */
function findUnrehearsed(
  status: Status,
  { version, hasData }: UndoneRelease,
  { object, restored, staying = [] }: { object: string; restored: number; staying?: PeerStatus[] | undefined }
): Unrehearsed | undefined {
  const results = status.peers.flatMap(({ rehearsals }) => rehearsals?.[object] ?? [])
  const runs = (peer: PeerStatus): number => peer.objects[object]!.version
  const listResults = (peer: PeerStatus) =>
    results.filter((one) => one.version === runs(peer) || one.version === version)
  const peers = findMembers(status, object).filter((peer) => {
    if (runs(peer) <= restored || staying.includes(peer)) return false
    return !listResults(peer).some((one) => one.hasRolledBack ?? showsReversible(one))
  })
  const histories = listHistories(status, object)
  const migrated = peers.filter((peer) => {
    const changes = listChangesAfter(peer.migrations?.[object] ?? NO_MIGRATIONS, restored)
    // A host that has skipped the restored version may only have run the migration of that version.
    return changes.some(([from]) => from > 0) && !hasNoMigration(histories, restored, runs(peer))
  })
  const isMigrated = migrated.length > 0
  if (!isMigrated && (peers.length === 0 || hasData !== true)) return undefined
  return { peers: isMigrated ? migrated : peers, isMigrated, wasBegun: peers.flatMap(listResults).length > 0 }
}

/** Lists the untried releases without those whose installation the hosts have seen to leave the data as it was. */
function listMigrating(status: Status, object: string, { untried }: ChosenRollback): number[] {
  const histories = listHistories(status, object)
  const own = listVersionsOf(status, object)
  const mayHaveMigrated = (one: LoggedUpgrade, at: number): boolean =>
    untried.includes(one.version) && (hasBegunRun(one) || !hasNoMigration(histories, own[at - 1]!.version, one.version))
  return own.filter(mayHaveMigrated).map(({ version }) => version)
}

/** @param rollback the first class of the rollback, which is the only one for an application */
export function predictUndo(
  status: Status,
  undone: UndoneRelease,
  rollback: ClassUpgrade,
  choice?: ChosenRollback
): UndoOutlook {
  const { kind, repeats, runsRevert } = decodeVersion(rollback)
  if (kind !== 'rollback') return { first: undone.version, hosts: {}, mayRevert: false }
  const restored = repeats!
  const { object } = undone.classes.find(({ name }) => name === rollback.from) ?? undone.classes[0]!
  const isOwn = ({ classes }: LoggedUpgrade): boolean => classes.some((one) => one.object === object)
  const first = status.log.find((one) => one.version > restored && isOwn(one))!.version
  const { droppedData } = undone
  const lacking = droppedData !== undefined && mayRunLater(status, object, restored) ? { droppedData } : {}
  if (choice?.isPacked === false) {
    const skipsRevert = undone.hasRevert === true && listMigrating(status, object, choice).length > 0
    return { first, hosts: {}, mayRevert: false, choice, skipsRevert, ...lacking }
  }
  if (!runsRevert)
    return {
      first,
      hosts: {},
      mayRevert: false,
      choice,
      unrehearsed: findUnrehearsed(status, undone, { object, restored }),
      ...lacking
    }
  const isHost = (peer: PeerStatus): boolean => {
    const record = peer.objects[object]
    return !isGone(peer) && record !== undefined && !isPlacedElsewhere(record)
  }
  const hosts = Object.groupBy(status.peers.filter(isHost), (one) =>
    predictHost(status, one, object, restored, undone.version)
  )
  // In a large fleet, the status lists only some of the hosts.
  const isComplete = status.tally.by === 'records'
  return {
    first,
    hosts,
    choice,
    mayRevert: !isComplete || hosts.reverts !== undefined || hosts.unknown !== undefined,
    unrehearsed: findUnrehearsed(status, undone, { object, restored, staying: hosts.stays }),
    ...lacking
  }
}

export function describeStayingHosts({ hosts: { stays } }: UndoOutlook, version: number): string[] {
  if (stays === undefined) return []
  const [they, their] = stays.length === 1 ? ['it', 'its'] : ['they', 'their']
  return [
    `${stays.map(nameOf).sort().join(', ')} will not be rolled back, because ${they} ran the migrations of version ${version} together with earlier ones, which "revert" might reverse too. The service keeps running there on ${their} current data. To replace the code there, deploy a commit that works on that data`
  ]
}

/** Says where the state from before the migration of a version is kept. */
export function describeKeptState(status: Status, object: string, version: number): string {
  const kept = findMembers(status, object).flatMap((peer) => {
    const state = peer.previousStates?.findLast((one) => one.object === object && one.version < version)
    return state === undefined ? [] : [{ ...state, host: nameOf(peer) }]
  })
  if (kept.length === 0) return 'no peer keeps the state from before the migration'
  const hosts = `${formatSome(kept.map(({ host }) => host))} ${kept.length === 1 ? 'keeps' : 'keep'}`
  const until = formatTime(1000 * Math.min(...kept.map((one) => one.until)))
  const path = `previous/${object}/version-${kept[0]!.version}-until-*`
  return `${hosts} the state from before the migration in ${path} of the data directory until ${until}`
}

/**
 * Offers the return to the data that hosts have kept from before a version, if some host has any.
 * @param isNamed whether the command needs `--to`, because it would otherwise choose another version
 */
export function offerRestore(status: Status, upgrade: LoggedUpgrade, when: string, isNamed = false): Remedy {
  const { version, classes } = upgrade
  const { object, name } = classes[0]!
  // The hosts keep no copy of a shared database.
  const since = upgrade.restores ?? version - 1
  const sharesDatabase = listVersionsOf(status, object).some(
    (one) => one.version > since && one.migrateOnce !== undefined
  )
  if (sharesDatabase) return []
  const restored = listVersionsOf(status, object).findLast((one) => one.version <= since)?.version ?? since
  const isKept = findMembers(status, object).some((host) => keepsDataOf(host, object, restored))
  const command = isNamed ? upstart`undo --to ${restored} --restore-data` : upstart`undo ${name} --restore-data`
  const restore = step('return to the kept data, which gives up the later writes', command)
  return isKept ? [option('roll-back', when, restore)] : []
}

function describeDroppedData({ droppedData, mayRevert }: UndoOutlook): string | undefined {
  if (droppedData === undefined) return undefined
  const unless = mayRevert ? ', unless "revert" recreates them' : ''
  return `the old code would start without its files in ${formatSome(droppedData)}, which "data" no longer keeps${unless}`
}

export function describeUnrehearsed({ unrehearsed, first }: UndoOutlook, undone: number): string | undefined {
  if (unrehearsed === undefined) return undefined
  const { peers, isMigrated, wasBegun } = unrehearsed
  const versions = `version ${first}${first < undone ? ' or a later one' : ''}`
  const migration = `${versions} ${isMigrated ? 'has' : 'may have'} migrated the data on ${formatSome(peers.map(nameOf).sort())}`
  const rehearsal = wasBegun
    ? 'no host reports that its rehearsal has completed the rollback'
    : 'no host reports a rehearsal of the rollback'
  return `${migration}, and ${rehearsal}, so the old code may not work on that data`
}

function describeUntried(status: Status, { classes }: LoggedUpgrade, { choice }: UndoOutlook): string | undefined {
  if (choice === undefined || choice.untried.length === 0) return undefined
  const target = nameRelease(status, choice.target.version)
  const releases = listMigrating(status, classes[0]!.object, choice).map((version) => nameRelease(status, version))
  // The hosts do not see what an application does to its data while it runs.
  if (releases.length === 0)
    return `${target} was not tried on the data that later releases have written, although no "migrate" has changed that data`
  return `${formatSome(releases)} may have changed the data, and ${target} was not tried on that data`
}

/**
 * Repeats what the rehearsals of the undone releases have found in the catalogs (SPEC Q47). A host publishes only its newest result.
 * @param of `database` selects the changes of a shared database, and `data` those of the hosts' own files, which `revert` may reverse
 */
export function listSchemaChanges(
  { peers }: Status,
  { classes }: LoggedUpgrade,
  { first, mayRevert }: UndoOutlook,
  of: 'database' | 'data'
): string[] {
  if (of === 'data' && mayRevert) return []
  const results = peers.flatMap(({ rehearsals }) => rehearsals?.[classes[0]!.object] ?? [])
  const changing = results.filter(({ version, schemaChange }) => version >= first && schemaChange !== undefined)
  const selected = changing.filter(({ hasDatabase = false }) => hasDatabase === (of === 'database'))
  return [
    ...new Set(
      selected.map(({ version, schemaChange }) => `the rehearsal of version ${version} found: ${schemaChange}`)
    )
  ]
}

/** Returns the warnings of data that the old code lacks, or may not work on. */
export function listDataRisks(status: Status, undone: LoggedUpgrade, outlook: UndoOutlook): string[] {
  const withRestore = (risk: string | undefined, when: string): string[] => {
    if (risk === undefined) return []
    const restore = offerRestore(
      status,
      { ...undone, version: outlook.first },
      when,
      outlook.choice?.isPacked === false
    )
    return [restore.length === 0 ? risk : `${risk}; ${formatRemedy(restore)}`]
  }
  const untried = describeUnrehearsed(outlook, undone.version) ?? describeUntried(status, undone, outlook)
  return [
    ...withRestore(describeDroppedData(outlook), 'if it needs them'),
    ...withRestore(untried, 'if it needs the old data'),
    ...listSchemaChanges(status, undone, outlook, 'database')
  ]
}

/** Returns a refusal if the rollback needs the decision of an operator, which `deploy --undo-on-failure` cannot ask for. */
export function objectToUnattended(status: Status, undone: LoggedUpgrade, outlook: UndoOutlook): Refusal | undefined {
  const { first, hosts, mayRevert, choice } = outlook
  const { name } = undone.classes[0]!
  const rollBack =
    choice?.isPacked === false ? stepToReturn(status, choice.target.version) : step('roll back', upstart`undo ${name}`)
  const dropped = describeDroppedData(outlook)
  if (dropped !== undefined) {
    const restore = offerRestore(status, { ...undone, version: first }, 'if it needs them', choice?.isPacked === false)
    return new Refusal('NotConfirmed', dropped, {
      fix: [...restore, option('roll-back', 'if it works without them', rollBack)]
    })
  }
  if (outlook.skipsRevert === true)
    return new Refusal(
      'NotConfirmed',
      `${describeUntried(status, undone, outlook)}, which "revert" would not convert back`,
      {
        fix: [option('roll-back', 'if it works on that data', rollBack)]
      }
    )
  if (!mayRevert) return undefined
  const affected = hosts.reverts ?? hosts.unknown
  const where = affected === undefined ? '' : ` on ${formatSome(affected.map(nameOf).sort())}`
  return new Refusal(
    'NotConfirmed',
    `its rollback ${hosts.reverts === undefined ? 'might' : 'would'} run "revert"${where}, which drops what was written to new tables and columns`,
    { fix: [option('roll-back', 'if that data may be dropped', rollBack)] }
  )
}
