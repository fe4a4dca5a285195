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
import { CopiedFiles } from '../../base/files/copied-files.ts'
import type { Mirrored } from '../../base/files/copy-pass.ts'
import { moveDurably } from '../../base/files/directories.ts'
import { syncTree } from '../../base/files/file-sync.ts'
import { catchUp } from '../../base/files/mirror.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { withUnfinishedFile } from '../../base/files/temporary-directories.ts'
import { PARTIAL } from '../../base/files/whole-file.ts'
import { DatabaseTracker } from '../../base/sqlite/database-tracker.ts'
import { filesOf } from '../../base/sqlite/object-state.ts'
import { listVolumeLinks } from '../../library/program/volume-record.ts'
import { checkPeerExists } from '../../peer/store/data-directory.ts'
import type { StoredPeer } from '../../peer/store/stored-peer.ts'
import { copyConfiguration } from './configuration-files.ts'
import { type About, describe } from './contents.ts'
import { DraftCopier } from './draft-copier.ts'
import { EarlierBackups } from './earlier-backups.ts'
import { giveNotice } from './notices.ts'
import { hasObjects, pauseObjects } from './paused-objects.ts'
import { backUpSoleCopies } from './sole-copies.ts'
import { checkNothingDeleted } from './whole-state.ts'

/**
 * What a backup contains in addition to the store. Caches, the disk reserve and process records are omitted, because the peer
 * recreates them.
 */
const COPIED = ['objects', 'bundles', 'adoptions', 'logs', 'mounts', 'peer.key', 'local.token', 'delivered.ticket']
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
  /** How long the objects were paused in all attempts together, in milliseconds, or 0 if none were running. */
  pauseMs: number
  bytes: number
  /** The part of `bytes` that takes no further space, because an earlier backup has the same files. */
  sharedBytes: number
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
  const copier = new DraftCopier(data, draft, await CopiedFiles.in(data), databases)
  say('copying while the objects keep serving')
  const known = await copier.copyStore()
  const spareBundles = await copier.leaveOutSpareBundles(known)
  const earlier = new EarlierBackups(draft, known.peer)
  await copier.copyBundles(earlier)
  await copier.surveyCode(known)
  const first = await copier.copy(COPIED)
  // Notify the objects only after the long first pass, because their WALs keep growing while the notice is in effect.
  const endNotice = giveNotice(data)
  const { at, pauseMs, store, objects, compared } = await copyInstant(init, copier, first).finally(() => {
    endNotice()
    init.turn?.end()
  })
  await databases.close()
  const doubts = await checkNothingDeleted(data, store)
  const code = await copier.completeCode(earlier)
  await backUpSoleCopies(data, draft)
  const { leftOut, unkept } = await copier.copy(COPIED.filter((name) => name !== 'objects'))
  const { paths, notes } = copyConfiguration(data, draft, store.hints)
  const about = {
    at,
    release,
    data: resolve(data),
    peer: store.peer,
    fleet: store.fleet,
    objects: describeObjects(store, draft),
    ...(Object.keys(paths).length === 0 ? {} : { configuration: paths }),
    ...(spareBundles.length === 0 ? {} : { spareBundles }),
    ...code.about
  }
  say('computing checksums')
  const bytes = await describe(draft, about)
  return {
    ...{ format: 1, ...about, pauseMs, bytes, sharedBytes: earlier.sharedBytes },
    unjudged: doubts.unjudged,
    notes: [
      ...notes,
      ...code.notes,
      ...describeVolumes(data, about),
      ...doubts.notes,
      ...(pauseMs === 0 ? [] : compared)
    ],
    leftOut: [...leftOut, ...objects.leftOut],
    unkept: [...new Set([...unkept, ...objects.unkept])]
  }
}

interface Instant {
  at: string
  pauseMs: number
  store: StoredPeer
  /** The result of the last complete pass over the objects before the pause. */
  objects: Mirrored
  /** The reasons why large databases were compared in full during the pause. */
  compared: string[]
}

/** Takes a consistent snapshot. It repeats the copy while the changes keep shrinking, and then copies the rest with the objects paused. */
async function copyInstant(
  { data, atMostMs, turn, say }: BackupInit,
  copier: DraftCopier,
  first: Mirrored
): Promise<Instant> {
  await catchUp(first, () => copier.copy(COPIED))
  let pauseMs = 0
  for (let tries = 1; tries <= MAX_TRIES; tries++) {
    const known = await copier.copyStore()
    const before = upgradeFingerprint(known)
    const hasQuietFiles = await copier.surveyCode(known)
    const objects = await copier.copy(['objects'])
    // A change that is found now costs no pause.
    if (!copier.checkCode('before the pause')) continue
    // The duration of this pass predicts the length of the pause.
    const trial = hasQuietFiles ? await copier.copy(['objects'], 'trial') : objects
    if (trial.ms > atMostMs && (await hasObjects(data)))
      throw new Refusal(
        'Usage',
        [
          `the objects would be paused for about ${Math.ceil(trial.ms / 1000)} s while the backup compares their data`,
          ...trial.compared
        ].join('. '),
        { fix: 'allow a longer pause with --at-most, or stop the peer first' }
      )
    const hasServer = known.installed.some((one) => isRunByPeer(known.findClass(one)?.upgrade))
    if (hasServer && (await hasObjects(data)) && (await turn?.take(trial.ms))) {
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
    if (!pause.isEmpty) pauseMs += performance.now() - begun
    if (isWhole && copier.checkCode('after the pause')) return { at, pauseMs, store, objects, compared }
    await delay(RETRY_MS)
  }
  throw new Refusal('Usage', `${data}: an upgrade is in progress`, {
    fix: 'run the backup again when the upgrade has finished'
  })
}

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

/** A peer never copies a volume (SPEC Y60), so the operator has to. */
const describeVolumes = (data: string, { objects }: Pick<About, 'objects'>): string[] =>
  Object.entries(objects).flatMap(([object, { attempt }]) =>
    listVolumeLinks(filesOf(join(data, 'objects', object, String(attempt)), 'object')).map(
      (path) => `the backup does not contain the volume ${path} of ${object}; back it up where it is stored`
    )
  )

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
