/**
 * Backs up a peer's data, even while the peer is running (SPEC D34). The files are first copied while the objects keep serving.
 * The objects are then paused just long enough to copy what has changed since.
 */

import { existsSync, mkdirSync, realpathSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { bytePath } from '../../files/byte-paths.ts'
import { CopiedFiles } from '../../files/copied-files.ts'
import { type Mirrored, Pass } from '../../files/copy-pass.ts'
import { moveDurably } from '../../files/directories.ts'
import { syncTree } from '../../files/file-sync.ts'
import { catchUp } from '../../files/mirror.ts'
import { removeTree } from '../../files/removed-trees.ts'
import { INPUT } from '../../files/state-files.ts'
import { withUnfinishedFile } from '../../files/temporary-directories.ts'
import { PARTIAL } from '../../files/whole-file.ts'
import { DatabaseTracker } from '../../sqlite/database-tracker.ts'
import { checkPeerExists } from '../../store/data-directory.ts'
import { readStoredPeer, type StoredPeer } from '../../store/stored-peer.ts'
import { copyConfiguration } from './configuration-files.ts'
import { type About, describe } from './contents.ts'
import { giveNotice } from './notices.ts'
import { hasObjects, pauseObjects } from './paused-objects.ts'
import { checkNothingDeleted } from './whole-state.ts'

/**
 * What a backup contains in addition to the store. Caches, the disk reserve and process records are omitted, because the peer
 * recreates them.
 */
const COPIED = ['objects', 'bundles', 'adoptions', 'logs', 'mounts', 'peer.key', 'delivered.ticket']
/** The maximum number of attempts. The copy is retried if an upgrade makes progress between two reads of the store. */
const MAX_TRIES = 20
const RETRY_MS = 100

/** Lets the pause of a server wait for its group's permit. */
export interface PauseTurn {
  /** Waits for the turn, unless a pause of this length needs none. Returns whether it has waited. */
  take(expectedMs: number): Promise<boolean>
  end(): void
}

export interface BackupInit {
  data: string
  /** The directory to write. It must not exist. */
  to: string
  release: string
  /** The longest acceptable pause of the objects, in milliseconds. */
  atMostMs: number
  turn?: PauseTurn
  say(text: string): void
}

export interface Backup extends About {
  /** How long the objects were paused, in milliseconds, or 0 if none were running. */
  pauseMs: number
  bytes: number
  /** Sockets, FIFOs and devices, which are not copied. */
  leftOut: string[]
  /** Descriptions of the metadata that could not be preserved. */
  unkept: string[]
  /** Notes on configuration files that are missing from the backup, and on databases that lengthened the pause. */
  notes: string[]
  /** Descriptions of deleted files that may hold data. */
  unjudged: string[]
}

/** @throws Refusal */
export async function backUp(init: BackupInit): Promise<Backup> {
  const { data, to } = init
  checkPlace(data, to)
  const draft = to + PARTIAL
  return await withUnfinishedFile(draft, async () => {
    try {
      await removeTree(draft)
      mkdirSync(draft, { mode: 0o700 })
      const made = await copyData(init, draft)
      await syncTree(draft)
      moveDurably(draft, to)
      return made
    } catch (error) {
      await removeTree(draft)
      throw error
    }
  })
}

/** Checks that a copy of the peer's data can be written to the new directory `to`. @throws Refusal if it cannot */
export function checkPlace(data: string, to: string): void {
  checkPeerExists(data)
  if (existsSync(to))
    throw new Refusal('Usage', `${to} already exists and will not be replaced`, { fix: 'choose another path' })
  if (!existsSync(dirname(resolve(to))))
    throw new Refusal('Usage', `${to}: there is no directory ${dirname(resolve(to))}`, {
      fix: 'create that directory, or choose another path'
    })
  if (relative(realpathSync(data), realpathSync(dirname(resolve(to)))).split('/')[0] !== '..')
    throw new Refusal('Usage', `${to} is in the data directory itself`, {
      fix: 'choose a path outside the data directory, preferably on another disk'
    })
}

async function copyData(init: BackupInit, draft: string): Promise<Backup> {
  const { data, release, say } = init
  await using databases = new DatabaseTracker()
  const copier = new DataCopier(data, draft, await CopiedFiles.in(data), databases)
  say('copying while the objects keep serving')
  const spareBundles = await copier.leaveOutSpareBundles()
  const first = await copier.copy(COPIED)
  // Notify the objects only after the long first pass, because their WALs keep growing while the notice is in effect.
  const endNotice = giveNotice(data)
  const { at, pauseMs, store, objects, compared } = await copyInstant(init, copier, first).finally(() => {
    endNotice()
    init.turn?.end()
  })
  await databases.close()
  const doubts = await checkNothingDeleted(data, store)
  const { bytes, leftOut, unkept } = await copier.copy(COPIED.filter((name) => name !== 'objects'))
  const { paths, notes } = copyConfiguration(data, draft, store.hints)
  const about = {
    at,
    release,
    data: resolve(data),
    peer: store.peer,
    fleet: store.fleet,
    objects: describeObjects(store, draft),
    ...(Object.keys(paths).length === 0 ? {} : { configuration: paths }),
    ...(spareBundles.length === 0 ? {} : { spareBundles })
  }
  say('computing checksums')
  await describe(draft, about)
  return {
    ...{ format: 1, ...about, pauseMs, bytes: bytes + objects.bytes },
    unjudged: doubts.unjudged,
    notes: [...notes, ...doubts.notes, ...(pauseMs === 0 ? [] : compared)],
    leftOut: [...leftOut, ...objects.leftOut],
    unkept: [...new Set([...unkept, ...objects.unkept])]
  }
}

interface Instant {
  at: string
  pauseMs: number
  store: StoredPeer
  /** The result of the last pass over the objects before the pause. */
  objects: Mirrored
  /** The reasons why large databases were compared in full during the pause. */
  compared: string[]
}

/** Takes a consistent snapshot. It repeats the copy while the changes keep shrinking, and then copies the rest with the objects paused. */
async function copyInstant(
  { data, atMostMs, turn, say }: BackupInit,
  copier: DataCopier,
  first: Mirrored
): Promise<Instant> {
  await catchUp(first, () => copier.copy(COPIED))
  for (let tries = 1; tries <= MAX_TRIES; tries++) {
    const known = await copier.copyStore()
    const before = upgradeFingerprint(known)
    // The duration of this pass predicts the length of the pause.
    const objects = await copier.copy(['objects'])
    if (objects.ms > atMostMs && (await hasObjects(data)))
      throw new Refusal(
        'Usage',
        [
          `the objects would be paused for about ${Math.ceil(objects.ms / 1000)} s while the backup compares their data`,
          ...objects.compared
        ].join('. '),
        { fix: 'allow a longer pause with --at-most, or stop the peer first' }
      )
    const hasServer = known.installed.some((one) => isRunByPeer(known.findClass(one)?.upgrade))
    if (hasServer && (await hasObjects(data)) && (await turn?.take(objects.ms))) {
      await catchUp(await copier.copy(COPIED), () => copier.copy(COPIED))
      continue
    }
    say('copying what has changed')
    const pause = await pauseObjects(data)
    const begun = performance.now()
    const at = new Date().toISOString()
    let isWhole = false
    let isOver = false
    let store: StoredPeer
    let compared: string[]
    try {
      compared = (await copier.copy(['objects'], 'paused')).compared
      store = await copier.copyStore()
      isWhole = upgradeFingerprint(store) === before && (await pause.isWhole())
      isOver = pause.isOver()
    } finally {
      await pause.end()
    }
    if (isOver)
      throw new Refusal('DiskFailure', `${data}: the disk is too slow to copy the objects while they are stopped`, {
        fix: 'stop the peer first'
      })
    if (isWhole) return { at, pauseMs: pause.isEmpty ? 0 : performance.now() - begun, store, objects, compared }
    await delay(RETRY_MS)
  }
  throw new Refusal('Usage', `${data}: an upgrade is in progress`, {
    fix: 'run the backup again when the upgrade has finished'
  })
}

/** Brings the draft of a backup up to date with a data directory. The pass during the pause does not sync. */
class DataCopier {
  readonly #data: string
  readonly #draft: string
  /** Tracks the copied files, so that unchanged files are not read again. This matters most while the objects are paused. */
  readonly #copied: CopiedFiles | undefined
  readonly #databases: DatabaseTracker
  /** Maps each object to the attempt that holds its state, according to the latest copy of the store. */
  #attempts = new Map<string, string>()
  #spareBundles: ReadonlySet<string> = new Set()

  constructor(data: string, draft: string, copied: CopiedFiles | undefined, databases: DatabaseTracker) {
    this.#data = data
    this.#draft = draft
    this.#copied = copied
    this.#databases = databases
  }

  async copyStore(): Promise<StoredPeer> {
    const store = await readStoredPeer(this.#data, this.#draft)
    this.#attempts = new Map(store.installed.map(({ object, current }) => [object, `${current.attempt}`]))
    return store
  }

  /**
   * Excludes the bundles that this peer does not need and that other peers hold, and returns their hashes. Only a running peer
   * can identify these bundles, so the backup of a stopped peer includes all bundles.
   */
  async leaveOutSpareBundles(): Promise<string[]> {
    const { hints, incarnation } = await this.copyStore()
    const spare = hints?.spare
    const isCurrent = spare?.incarnation === incarnation && (await hasObjects(this.#data))
    this.#spareBundles = new Set(isCurrent ? spare.bundles : [])
    return [...this.#spareBundles]
  }

  async copy(names: readonly string[], objects: 'serving' | 'paused' = 'serving'): Promise<Mirrored> {
    const below = bytePath(resolve(this.#draft)).length + 1
    const pass = new Pass({
      owner: 'original',
      copied: this.#copied,
      tracker: this.#databases,
      replacesFiles: true,
      isFollowed: (path) => isPeerPath(path.slice(below)),
      isLeftOut: (path) => this.#isUpgradeCopy(path.slice(below)) || this.#isSpare(path.slice(below)),
      ...(objects === 'paused' ? { isLast: true } : { isBesideObject: true })
    })
    for (const name of names) await pass.copy(join(this.#data, name), join(this.#draft, name))
    const { result } = pass
    // Unsynced data would be written during the pause or right after it, and the objects' commits would have to wait for it.
    if (objects === 'serving') await pass.sync()
    return result
  }

  /** All files of a bundle have names that begin with its hash. */
  #isSpare(path: string): boolean {
    const [top, name = ''] = path.split('/', 2)
    return top === 'bundles' && this.#spareBundles.has(name.split('.', 1)[0]!)
  }

  /**
   * Returns whether a path belongs to a working copy for an upgrade. Such copies are large, change constantly, and are deleted
   * when a peer starts.
   */
  #isUpgradeCopy(path: string): boolean {
    const [top, object = '', attempt, name] = path.split('/', 4)
    const current = top === 'objects' ? this.#attempts.get(object) : undefined
    if (current === undefined || attempt === undefined) return false
    return attempt === current ? name === INPUT : /^\d+(\.trial)?$/.test(attempt)
  }
}

/**
 * Returns whether the peer itself created this path in the data directory. A symlink at one of the peer's paths is followed,
 * because an operator may have moved the contents to a larger disk. Deeper paths are the objects' own files.
 */
const isPeerPath = (path: string): boolean => /^([^/]+|objects\/[^/]+(\/[^/]+)?)$/.test(path)

/**
 * Returns a fingerprint of each object's version, directory and upgrade phase. The directory alone is not enough, because a
 * server can be upgraded in place.
 */
const upgradeFingerprint = ({ objects }: StoredPeer): string =>
  JSON.stringify(objects.map(({ object, current, phase }) => [object, current, phase]))

/** Whether a class is a server whose process and data belong to the peer. */
function isRunByPeer(upgrade: ClassUpgrade | undefined): boolean {
  const facts = decodeVersion(upgrade)
  return facts?.server !== undefined && facts.unit === undefined
}

function describeObjects(store: StoredPeer, draft: string): About['objects'] {
  const versions: About['objects'] = {}
  for (const one of store.installed) {
    const { version, attempt } = one.current
    if (!existsSync(join(draft, 'objects', one.object, String(attempt))))
      throw new Refusal('DamagedStore', `the state of ${one.object} is missing from the data directory`, {
        fix: 'restore an earlier backup'
      })
    const upgrade = store.findClass(one)?.upgrade
    const unit = decodeVersion(upgrade)?.unit?.name
    versions[one.object] = {
      version,
      attempt,
      ...(isRunByPeer(upgrade) ? { server: true } : {}),
      ...(unit === undefined ? {} : { unit })
    }
  }
  return versions
}
