/**
 * Replaces a peer's data, or the state of one service, with a backup (SPEC D35). The backup is copied next to the current data
 * and verified, and then takes effect atomically.
 */

import { existsSync, lchownSync, lstatSync, mkdirSync, readdirSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { spaceOf } from '../../../src/versions/state-store.ts'
import type { Move } from '../../base/files/copy-pass.ts'
import { giveTree } from '../../base/files/directories.ts'
import { syncNow, syncTree } from '../../base/files/file-sync.ts'
import { mirror, type Pair } from '../../base/files/mirror.ts'
import { canReach, type Owner, takeRightsOf } from '../../base/files/owner-rights.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { withUnfinishedFile } from '../../base/files/temporary-directories.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { ObjectState, STATE_FILE } from '../../base/sqlite/object-state.ts'
import { SQLITE_BUSY, sqliteCodeOf } from '../../base/sqlite/sqlite.ts'
import { distrustCopy, mergeCopies } from '../../library/replicated/restored-copies.ts'
import { endSurvivors } from '../../peer/processes/orphans.ts'
import {
  enterRestored,
  isDirectoryLocked,
  lockRestore,
  noteRestore,
  noteServiceRestore,
  ownDirectory,
  PEER_FILES,
  restoreDraft,
  storeFile
} from '../../peer/store/data-directory.ts'
import { CONFIGURATION, planConfiguration, restoreConfiguration } from './configuration-files.ts'
import { type About, OWN_FILES, readAbout, verify } from './contents.ts'
import { type CodeDamage, lacksCode, recognizeCode, verifyAndRepair } from './damaged-code.ts'
import { restoreCode } from './omitted-code.ts'
import { checkService, ServiceRestore } from './one-service.ts'
import { forgetContentsOf } from './shortfall.ts'
import { restoreSoleCopies } from './sole-copies.ts'

export interface RestoreInit {
  backup: string
  data: string
  /** Whether existing peer data in the directory may be deleted. */
  replace: boolean
  /** Whether to do without the damaged files of code that have no intact copy. */
  acceptsDamagedCode?: boolean | undefined
  /** The only service to restore. By default the whole peer is restored. */
  service?: string | undefined
  /** Whether that service may come from the backup of another peer. */
  isOfOtherPeer?: boolean | undefined
  /** Backups of the other group members, which are used if every member has lost its state. */
  members: readonly string[]
  /** The owner of the data directory if it has to be created. By default it gets the owner of its parent. */
  owner?: Owner | undefined
  /** The directory to write the configuration file, the trust root and the ticket to. By default they are not restored. */
  configuration?: string | undefined
  say(text: string): void
}

export interface RestoredObject {
  object: string
  version: number
  /** The replica groups that the object must catch up from before it votes. If the list is empty, it simply uses the restored state. */
  groups: string[]
}

export interface Restored {
  about: About
  /** The user that owns the data. The peer must run as this user. */
  owner: number
  objects: RestoredObject[]
  /** The number of rows of replicated classes that were merged from the backups of other members. */
  merged: number
  damage: CodeDamage
  /** The configuration files that were written. */
  configuration: string[]
}

/** A restore that holds the lock, and whose draft is empty. */
interface Task extends RestoreInit, Pick<Preparation, 'draft' | 'asOwner'> {
  about: About
  /** Copies into the draft. @param moves are applied to absolute symlinks before any other */
  copy(pairs: Pair[], moves?: Move[]): Promise<unknown>
  /** Gives the completed draft to the owner of the data. */
  handOver(): void
}

type Prepared = Pick<Restored, 'objects' | 'merged' | 'damage'>

/** @throws Refusal */
export async function restore(init: RestoreInit): Promise<Restored> {
  const { backup, data, replace, service } = init
  const about = readAbout(backup)
  checkMembers(
    about,
    init.members.map((path) => ({ path, about: readAbout(path) }))
  )
  if (service !== undefined) checkService(about, backup, data, service)
  const files = init.configuration === undefined ? undefined : planConfiguration(backup, init.configuration, replace)
  const owner = makeDataDirectory(data, init.owner)
  const isReached = canReach(owner, data)
  const asOwner = async <Result>(use: () => Result | Promise<Result>): Promise<Result> => {
    using _rights = isReached ? takeRightsOf(owner) : undefined
    return await use()
  }
  const unlock = await asOwner(() => {
    checkReplaced(data, replace, service)
    ownDirectory(data, owner.uid)
    return lockRestore(data)
  })
  const draft = restoreDraft(data)
  const copy: Task['copy'] = (pairs, moves = []) =>
    mirror(pairs, { owner: isReached ? owner : ROOT, bases: [data], moves: [...moves, ...planRedirects(about, data)] })
  const handOver = (): void => (isReached ? undefined : giveTree(draft, owner))
  try {
    return await withUnfinishedFile(draft, async () => {
      await asOwner(() => removeTree(draft))
      // If the peer's user cannot reach the directory, root has to open the files by path. Keep the draft accessible only to
      // root until it is complete, so that nobody can plant a symlink in it.
      await asOwner(() => mkdirSync(draft, { mode: 0o700 }))
      const task = { ...init, about, draft, asOwner, copy, handOver }
      const prepared = await (service === undefined ? restorePeer(task) : restoreService(task, service))
      if (files !== undefined) await restoreConfiguration(init.configuration!, files)
      return { about, owner: owner.uid, ...prepared, configuration: [...(files?.keys() ?? [])] }
    })
  } finally {
    await asOwner(async () => {
      await removeTree(draft)
      unlock()
    })
  }
}

const ROOT: Owner = { uid: 0, gid: 0 }

async function restorePeer(task: Task): Promise<Prepared> {
  const { backup, about, data, draft, say, asOwner } = task
  say('copying')
  await task.copy(planCopy(backup, draft))
  say('comparing checksums')
  const damage = await verifyAndRepair(task, draft)
  // The configuration was copied only so that it could be verified.
  await asOwner(() => removeTree(join(draft, CONFIGURATION)))
  const prepared = await prepareObjects(about.objects, damage, task)
  await asOwner(async () => {
    noteRestore(draft, about.at)
    task.handOver()
    await syncTree(draft)
    await whileStopped(data, async () => {
      await restoreSoleCopies(draft, data)
      enterRestored(data)
    })
  })
  return prepared
}

async function restoreService(task: Task, service: string): Promise<Prepared> {
  const { about, data, say, asOwner } = task
  const one = await asOwner(() => {
    // A peer may have started before the draft was there to keep it out.
    lockStore(data)()
    return ServiceRestore.begin({ ...task, service })
  })
  say('copying')
  await task.copy(one.pairs, [one.move])
  say('comparing checksums')
  const damage = await verifyAndRepair(task, one.copy, one.parts)
  const prepared = await prepareObjects({ [service]: about.objects[service]! }, damage, { ...task, draft: one.copy })
  await asOwner(async () => {
    await one.prepareStore()
    task.handOver()
    await one.place()
    await whileStopped(data, async () => {
      // After a crash, a needless warning is better than a silent return to older data.
      noteServiceRestore(data, about.at, service)
      await one.commit()
    })
  })
  forgetContentsOf(data, service)
  return prepared
}

/** Makes a change while neither the peer nor any of its objects can run. */
async function whileStopped(data: string, change: () => void | Promise<void>): Promise<void> {
  // Lock the store again, because the peer may have been started in the meantime.
  const release = lockStore(data)
  try {
    // Kill leftover processes first. They would keep writing, and the peer could not find them at its next start, because the
    // restore deletes their records.
    const host = join(data, 'host')
    if (existsSync(host)) await endSurvivors(host, join(data, 'objects'))
    await change()
  } finally {
    release()
  }
}

/** If the backup is restored to a different directory, redirects the absolute symlinks that point into the old data directory. */
const planRedirects = ({ data: from }: About, to: string): Move[] =>
  from === undefined || from === to ? [] : [{ from, to }]

/**
 * Creates the data directory if it is missing, and returns its owner, who will run the peer.
 * @param wanted the owner, or undefined to use the owner of the directory or its parent
 * @throws Refusal if the directory belongs to another user
 */
function makeDataDirectory(data: string, wanted: Owner | undefined): Owner {
  const present = statSync(data, { throwIfNoEntry: false })
  const isRoot = process.geteuid?.() === 0
  const own = { uid: process.geteuid?.() ?? 0, gid: process.getegid?.() ?? 0 }
  if (present !== undefined && wanted !== undefined && present.uid !== wanted.uid)
    throw new Refusal('Usage', `${data} belongs to user ${present.uid}`, {
      fix: 'omit --owner, or choose another directory'
    })
  if (present !== undefined) return isRoot ? present : own
  if (!isRoot && wanted !== undefined && wanted.uid !== own.uid)
    throw new Refusal('Usage', '--owner: only root can assign files to another user', {
      fix: 'run the command as that user'
    })
  const owner = makeOwnedDirectory(data, isRoot ? wanted : own)
  syncNow(dirname(data))
  return owner
}

/**
 * Creates a directory and its parents. Only root can assign them to another user.
 * @param wanted the owner, or undefined to use the parent's owner
 */
function makeOwnedDirectory(directory: string, wanted: Owner | undefined): Owner {
  const parent = dirname(directory)
  const above = statSync(parent, { throwIfNoEntry: false }) ?? makeOwnedDirectory(parent, wanted)
  const { uid, gid } = wanted ?? above
  try {
    mkdirSync(directory, { mode: 0o700 })
  } catch (cause) {
    return unwritable(directory)(cause)
  }
  if (process.geteuid?.() === 0) lchownSync(directory, uid, gid)
  return { uid, gid }
}

function planCopy(backup: string, draft: string): Pair[] {
  const names = readdirSync(backup).filter((name) => !OWN_FILES.has(name))
  const stranger = names.find((name) => name !== CONFIGURATION && !PEER_FILES.includes(name))
  if (stranger !== undefined)
    throw new Refusal('DamagedStore', `${join(backup, stranger)} is not part of the backup`, {
      fix: 'remove that file, or copy the backup again'
    })
  return names.map((name) => ({ from: join(backup, name), to: join(draft, name) }))
}

function checkReplaced(data: string, replace: boolean, service: string | undefined): void {
  lockStore(data)()
  const held = PEER_FILES.filter((name) => lstatSync(join(data, name), { throwIfNoEntry: false }) !== undefined)
  if (held.length === 0 || replace) return
  if (service !== undefined)
    throw new UsageRefusal('NotConfirmed', `the restore would replace the current data of ${service}`, {
      fix: 'add --replace to overwrite that data'
    })
  throw new Refusal('Usage', `${data} already holds a peer's data, and the restore would delete that data`, {
    fix: 'add --replace to overwrite the data, or choose another directory with --data'
  })
}

/**
 * Locks the current store, so that no peer can start on it.
 * @returns a function that releases the lock
 * @throws Refusal Locked if the peer is running
 */
function lockStore(data: string): () => void {
  const file = storeFile(data)
  if (!existsSync(file)) return () => undefined
  const running = (cause?: unknown): Refusal =>
    new Refusal('Locked', `the peer of ${data} is running`, {
      fix: 'stop the peer before you restore the backup',
      cause
    })
  if (isDirectoryLocked(data)) throw running()
  // Use SQLite directly rather than `openStore`, because the store may be damaged, which is a common reason to restore.
  const database = new DatabaseSync(file, { timeout: 0 })
  try {
    database.exec('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE')
  } catch (cause) {
    if (sqliteCodeOf(cause) === SQLITE_BUSY) {
      database.close()
      throw running(cause)
    }
  }
  return () => database.close()
}

interface MemberCopy {
  path: string
  about: About
}

function checkMembers(own: About, members: readonly MemberCopy[]): void {
  const seen = new Set([own.peer])
  for (const { path, about } of members) {
    if (about.fleet !== own.fleet)
      throw new Refusal('WrongFleet', `${path} is a backup of a peer in another fleet`, {
        fix: 'specify backups of the other members of this group'
      })
    if (seen.has(about.peer))
      throw new Refusal('Usage', `${path} is a second backup of peer ${about.peer}`, {
        fix: 'specify only one backup per member'
      })
    seen.add(about.peer)
  }
}

interface Preparation {
  about: About
  draft: string
  members: readonly string[]
  copy(pairs: Pair[]): Promise<unknown>
  /** Runs `use` with the permissions of the data's owner. Databases must be opened this way. */
  asOwner<Result>(use: () => Result | Promise<Result>): Promise<Result>
}

/**
 * Gives applications their code back, and prepares the state of replicated classes. Those are recognized by their stored data, so
 * none of their code has to run.
 */
async function prepareObjects(
  objects: About['objects'],
  damage: CodeDamage,
  { about, draft, members, copy, asOwner }: Preparation
): Promise<Prepared> {
  for (const path of members) await verify(path, path, undefined, recognizeCode(path, readAbout(path)))
  const prepared: RestoredObject[] = []
  let merged = 0
  for (const [object, { version, attempt }] of Object.entries(objects)) {
    const path = join('objects', object, String(attempt))
    const directory = join(draft, path)
    const source = about.omittedCode?.[object]
    if (source !== undefined && !lacksCode(damage, path, source)) await asOwner(() => restoreCode(draft, path, source))
    const groups: string[] = []
    prepared.push({ object, version, groups })
    if (!(await asOwner(() => existsSync(join(directory, STATE_FILE))))) continue
    if (members.length === 0) groups.push(...(await asOwner(() => withState(directory, distrustCopy))))
    const scratch = join(draft, 'merging')
    for (const member of members) {
      const pairs = memberStorePairs(member, object, scratch)
      if (pairs.length === 0) continue
      await copy(pairs)
      merged += await asOwner(() => mergeMember(directory, scratch))
    }
  }
  return { objects: prepared, merged, damage }
}

/**
 * Returns the pairs for copying another member's store to `scratch`. Opening a store writes to it, so the backup is never
 * opened directly.
 */
function memberStorePairs(member: string, object: string, scratch: string): Pair[] {
  const held = readAbout(member).objects[object]
  const directory = held === undefined ? undefined : join(member, 'objects', object, String(held.attempt))
  if (directory === undefined || !existsSync(join(directory, STATE_FILE))) return []
  const names = readdirSync(directory).filter((name) => name.startsWith(STATE_FILE))
  return names.map((name) => ({ from: join(directory, name), to: join(scratch, name) }))
}

async function mergeMember(directory: string, scratch: string): Promise<number> {
  const merged = withState(directory, (own) => withState(scratch, (other) => mergeCopies(own, other)))
  await removeTree(scratch)
  return merged
}

function withState<Result>(directory: string, use: (state: ReturnType<ObjectState['space']>) => Result): Result {
  using state = new ObjectState(directory, { bulk: true })
  const result = use(state.space(spaceOf('current', 0)))
  state.close()
  return result
}
