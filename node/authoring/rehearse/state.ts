/**
 * Locates the state for a rehearsal and determines its version (SPEC Q20). The state is either in the data directory of a
 * stopped peer or in the attempt directory of one object. Neither directory is modified.
 *
 * Only a data directory has a lock. Nothing detects a process that is still writing to an attempt directory, so that directory
 * should be a copy.
 */

import { existsSync } from 'node:fs'
import { mkdir, mkdtemp } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Refusal } from '../../../src/errors.ts'
import { ITS_HOST, option, step, upstart } from '../../../src/remedy.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import { findWay } from '../../../src/upgrade/application/skipping.ts'
import type { UpgradeLog } from '../../../src/upgrade/log.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { STATE_FILE } from '../../base/sqlite/object-state.ts'
import { SQLITE_BUSY, sqliteCodeOf } from '../../base/sqlite/sqlite.ts'
import { isDirectoryLocked, storeFile } from '../../peer/store/data-directory.ts'
import { readStoredPeer } from '../../peer/store/stored-peer.ts'
import { buildLog, toLogEntry } from '../pack/parent-files.ts'

const OF_COPY = option(
  'repair',
  'to keep the peer running',
  step('copy its data', upstart`backup DIR`, ITS_HOST),
  step('pass that copy with --state')
)

export interface HeldState {
  /** The original attempt directory. */
  directory: string
  object: string
  /** The version of the state, or 0 for a new object that has no state yet. */
  version: number
  /** The versions of the future simulation objects that ran on this state. */
  futures: readonly number[]
}

export interface FoundState {
  log: UpgradeLog
  held: HeldState[]
  /** The hashes of the entries whose versions the fleet has retired, or null if the state is not a peer's data directory. */
  retired: ReadonlySet<string> | null
  /** The directory with the peer's unpacked bundles, or null if the state is not a peer's data directory. */
  bundles: string | null
  /** Releases the lock that keeps the peer from starting. */
  release(): void
}

/** The fields of a state that is not a peer's data directory. */
const NO_PEER = { retired: null, bundles: null, release: () => undefined }

/**
 * Finds the state of the objects that the upgrade changes.
 * @throws Refusal Usage (the directory holds no state), Locked (the peer is running), WrongFleet, StaleParent or DamagedStore
 */
export async function findState(
  given: string,
  upgrade: Envelope<Manifest>,
  parents: readonly Envelope<Manifest>[]
): Promise<FoundState> {
  const directory = resolve(given)
  if (upgrade.content.classes.every((one) => one.from === null))
    throw new Refusal('Usage', `version ${upgrade.content.version} has only new classes, which start without state`, {
      fix: 'omit --state'
    })
  if (existsSync(storeFile(directory))) return await findPeerState(directory, upgrade, parents)
  if (existsSync(join(directory, STATE_FILE)) || existsSync(join(directory, 'files')))
    return findAttemptState(directory, upgrade, parents)
  throw new Refusal(
    'Usage',
    `${directory} holds neither a peer's data (peer.sqlite) nor one object's state (${STATE_FILE})`,
    {
      fix: 'pass a backup, the data directory of a stopped peer, or a copy of the directory DATA/objects/OBJECT/ATTEMPT'
    }
  )
}

/** Returns an empty state for an upgrade that only adds classes. @throws Refusal Usage if the upgrade changes an existing class */
export async function withoutState(
  upgrade: Envelope<Manifest>,
  parents: readonly Envelope<Manifest>[],
  workDirectory: string
): Promise<FoundState> {
  const { version, classes } = upgrade.content
  const changed = classes.find(({ from }) => from !== null)?.from
  if (changed != null)
    throw new Refusal('Usage', `version ${version} changes the state of ${changed}`, {
      fix: [option('repair', null, step('use --state to pass the data directory of a stopped peer')), OF_COPY]
    })
  const log = logEndingWith(upgrade.content.fleet, parents, upgrade)
  const directory = await mkdtemp(join(workDirectory, 'nothing-'))
  const held = upgrade.content.classes.map(({ to }) => ({
    directory,
    object: log.schemaOf(upgrade.hash).lineageOf(to) ?? to,
    version: 0,
    futures: []
  }))
  return { log, held, ...NO_PEER }
}

async function findPeerState(
  data: string,
  upgrade: Envelope<Manifest>,
  parents: readonly Envelope<Manifest>[]
): Promise<FoundState> {
  // Closing any descriptor of a file releases all locks that this process holds on the file. The order is therefore: test the
  // lock, copy the store, and then take the lock that is held during the rehearsal.
  keepStopped(data)()
  const stored = await readStoredPeer(data)
  const release = keepStopped(data)
  try {
    const entries = new Map([...parents, ...stored.entries].map((one) => [one.hash, one]))
    const retired = new Set(
      stored.statements.flatMap(({ content }) => (content.what === 'retire' ? [content.target] : []))
    )
    const log = logEndingWith(stored.fleet || upgrade.content.fleet, [...entries.values()], upgrade)
    const wanted = listChangedObjects(log, upgrade)
    const held = stored.installed.flatMap(({ object, current, futures }) =>
      wanted.includes(object)
        ? [{ directory: join(data, 'objects', object, String(current.attempt)), object, ...current, futures }]
        : []
    )
    if (held.length === 0)
      throw new Refusal('Usage', `the upgrade changes ${wanted.join(', ')}, but ${data} has no state for that class`, {
        fix: 'pass the data directory of a peer that hosts the class'
      })
    for (const one of held) checkVersion(log, one, upgrade)
    return { log, held, retired, bundles: join(data, 'bundles'), release }
  } catch (error) {
    release()
    throw error
  }
}

function findAttemptState(
  directory: string,
  upgrade: Envelope<Manifest>,
  parents: readonly Envelope<Manifest>[]
): FoundState {
  const log = logEndingWith(upgrade.content.fleet, parents, upgrade)
  const [object, ...others] = listChangedObjects(log, upgrade)
  if (object === undefined || others.length > 0)
    throw new Refusal(
      'Usage',
      'the upgrade changes several classes, and the directory does not record which class its state belongs to',
      { fix: 'pass the data directory of a stopped peer' }
    )
  // An attempt directory does not record its version, so assume the last version before the upgrade.
  const { version } = log.schema.versions(object).findLast((one) => one.version < upgrade.content.version)!
  return { log, held: [{ directory, object, version, futures: [] }], ...NO_PEER }
}

function logEndingWith(fleet: string, entries: readonly Envelope<Manifest>[], upgrade: Envelope<Manifest>): UpgradeLog {
  if (upgrade.content.fleet !== fleet)
    throw new Refusal(
      'WrongFleet',
      `the upgrade is for fleet ${upgrade.content.fleet.slice(0, 16)}, but the state is from fleet ${fleet.slice(0, 16)}`,
      { fix: 'pack the upgrade with the root.json of the fleet that the state came from' }
    )
  const earlier = entries.filter((one) => one.hash !== upgrade.hash && one.content.version < upgrade.content.version)
  const log = buildLog(fleet, earlier)
  try {
    log.check(toLogEntry(upgrade))
  } catch (cause) {
    const text = `version ${upgrade.content.version} does not follow version ${log.head.version}, the newest known version`
    throw new Refusal('StaleParent', text, {
      fix: 'pass the upgrade files of the intermediate versions as --parent',
      cause
    })
  }
  log.add(toLogEntry(upgrade))
  return log
}

/** Lists the objects whose classes the upgrade changes, by lineage name. */
const listChangedObjects = (log: UpgradeLog, upgrade: Envelope<Manifest>): string[] =>
  upgrade.content.classes.flatMap(({ from, to }) =>
    from === null ? [] : [log.schemaOf(upgrade.hash).lineageOf(to) ?? to]
  )

function checkVersion(
  log: UpgradeLog,
  { object, version, entry }: HeldState & { entry: string },
  { hash, content }: Envelope<Manifest>
): void {
  const schema = log.schemaOf(hash)
  const target = schema.at(object, content.version)
  if (version < content.version && target !== undefined && findWay(schema, object, target, { version, entry })) return
  const before = schema.versions(object).findLast((one) => one.version < content.version)?.version
  throw new Refusal(
    'StaleParent',
    `the given state of ${object} is at version ${version}, but the upgrade needs version ${before}`,
    { fix: `pass a copy of the state at version ${before}` }
  )
}

/**
 * Opens a read transaction on the store, which keeps the peer from starting. Returns a function that releases it.
 * @throws Refusal Locked if the peer is running
 */
function keepStopped(data: string): () => void {
  const fix = [
    option('repair', null, step('stop the peer')),
    option('repair', 'to keep it running', step('make a copy to pass instead', upstart`backup DIR --data ${data}`))
  ]
  const running = (cause?: unknown): Refusal => new Refusal('Locked', `${data}: the peer is running`, { fix, cause })
  if (isDirectoryLocked(data)) throw running()
  const database = new DatabaseSync(storeFile(data), { readOnly: true, timeout: 0 })
  try {
    database.exec('BEGIN')
    database.prepare('SELECT count(*) FROM sqlite_schema').get()
  } catch (cause) {
    database.close()
    if (sqliteCodeOf(cause) === SQLITE_BUSY) throw running(cause)
    // The peer was killed and left a journal, which a read-only connection cannot roll back. The journal is copied with the
    // store, and SQLite rolls it back when the copy is opened.
    return () => undefined
  }
  return () => database.close()
}

export async function freshDirectory(parent: string, name: string): Promise<string> {
  const directory = join(parent, name)
  await mkdir(directory, { recursive: true })
  return directory
}
