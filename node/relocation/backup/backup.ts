/**
 * Copies the data of a peer, also while it runs (SPEC D34). Files are copied while the objects go on; then these stand still for as
 * long as it takes to copy what has changed since.
 */
import { existsSync, mkdirSync, readdirSync, realpathSync, renameSync, rmSync } from 'node:fs'
import { copyFile } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import type { ObjectState } from '../../../src/overlay/protocol/lifecycle.ts'
import { findServer } from '../../../src/upgrade/server.ts'
import { bytePath } from '../../files/byte-paths.ts'
import { CopiedFiles } from '../../files/copied-files.ts'
import { syncNow, syncTree } from '../../files/file-sync.ts'
import { type Mirrored, Pass } from '../../files/mirror.ts'
import { INPUT, removeTree } from '../../files/state-files.ts'
import { withUnfinishedFile } from '../../files/temporary-directories.ts'
import { storeFile } from '../../store/data-directory.ts'
import { readCopy } from '../../store/store.ts'
import { type About, describe } from './contents.ts'
import { giveNotice } from './notices.ts'
import { hasObjects, pauseObjects } from './paused-objects.ts'
import { findStoredClass } from './stored-class.ts'

/** What a backup has beside the store. The rest is made again: caches, the disk reserve, records of processes. */
const COPIED = ['objects', 'bundles', 'adoptions', 'logs', 'peer.key']
/** Passes while the objects go on: each finds less to copy than the one before, until that ends. */
const MAX_PASSES = 5
/** An upgrade may begin or end between two looks at the store. */
const MAX_TRIES = 20
const RETRY_MS = 100
/** A commit of the store takes some milliseconds. */
const STORE_TRIES = 50
const STORE_POLL_MS = 20

export interface BackupInit {
  data: string
  /** The directory to write. It must not exist. */
  to: string
  release: string
  /** The longest time that the objects may stand still, ms. */
  atMostMs: number
  say(text: string): void
}

export interface Backup extends About {
  /** How long the objects stood still, ms; 0 if none ran. */
  pauseMs: number
  bytes: number
  /** Sockets, FIFOs and devices, which are not copied. */
  leftOut: string[]
  /** What the system did not let the copy have, as sentences. */
  unkept: string[]
}

/** @throws Refusal */
export async function backUp(init: BackupInit): Promise<Backup> {
  const { data, to } = init
  checkPlace(data, to)
  const draft = `${to}.partial`
  let made: Backup | undefined
  await withUnfinishedFile(draft, async () => {
    try {
      await removeTree(draft)
      mkdirSync(draft, { mode: 0o700 })
      made = await copyData(init, draft)
      await syncTree(draft)
      renameSync(draft, to)
      syncNow(dirname(resolve(to)))
    } catch (error) {
      await removeTree(draft)
      throw error
    }
  })
  return made!
}

/** @param to directory for data of a peer, which is written @throws Refusal unless it can be made */
export function checkPlace(data: string, to: string): void {
  if (!existsSync(storeFile(data)))
    throw new Refusal('Usage', `no peer was ever started in ${data}`, { fix: 'name the --data directory of the peer' })
  if (existsSync(to))
    throw new Refusal('Usage', `${to} exists already, and is not replaced`, { fix: 'give another name' })
  if (!existsSync(dirname(resolve(to))))
    throw new Refusal('Usage', `${to}: there is no directory ${dirname(resolve(to))}`, {
      fix: 'create it, or give another name'
    })
  if (!relative(realpathSync(data), realpathSync(dirname(resolve(to)))).startsWith('..'))
    throw new Refusal('Usage', `${to} is in the data directory itself`, {
      fix: 'choose a place elsewhere, best on another disk'
    })
}

async function copyData(init: BackupInit, draft: string): Promise<Backup> {
  const { data, release, say } = init
  const copier = new DataCopier(data, draft, await CopiedFiles.in(data))
  say('copying while the objects serve')
  await copier.copyStore()
  await copier.copy(COPIED)
  // Not before the first pass, which takes longest: SQLite's logs grow from now on.
  const endNotice = giveNotice(data)
  const { at, pauseMs, store, objects } = await copyInstant(init, copier).finally(endNotice)
  const { bytes, leftOut, unkept } = await copier.copy(COPIED.filter((name) => name !== 'objects'))
  const about = { at, release, data: resolve(data), ...identityOf(store), objects: versionsOf(store, draft) }
  say('computing checksums')
  await describe(draft, about)
  return {
    ...{ format: 1, ...about, pauseMs, bytes: bytes + objects.bytes },
    leftOut: [...leftOut, ...objects.leftOut],
    unkept: [...new Set([...unkept, ...objects.unkept])]
  }
}

interface Instant {
  at: string
  pauseMs: number
  store: ReadonlyMap<string, unknown>
  /** The pass over the objects before the pause. */
  objects: Mirrored
}

/** Copies changes while they get fewer, and the rest while the objects stand still. */
async function copyInstant({ data, atMostMs, say }: BackupInit, copier: DataCopier): Promise<Instant> {
  for (let pass = 1, before = Number.POSITIVE_INFINITY; pass < MAX_PASSES && before > 0; pass++) {
    const { changedBytes } = await copier.copy(COPIED)
    if (changedBytes >= before) break
    before = changedBytes
  }
  for (let tries = 1; tries <= MAX_TRIES; tries++) {
    const before = stepsOf(await copier.copyStore())
    // What it takes while nothing stands still is what the pause will take.
    const objects = await copier.copy(['objects'])
    if (objects.ms > atMostMs && (await hasObjects(data)))
      throw new Refusal(
        'Usage',
        `the objects would be stopped for about ${Math.ceil(objects.ms / 1000)} s to compare all data`,
        { fix: 'accept that with --at-most, or stop the peer first' }
      )
    say('copying what has changed')
    const pause = await pauseObjects(data)
    const [begun, at] = [performance.now(), new Date().toISOString()]
    let [isWhole, isOver] = [false, false]
    let store: ReadonlyMap<string, unknown>
    try {
      await copier.copy(['objects'], 'paused')
      store = await copier.copyStore()
      isWhole = stepsOf(store) === before && (await pause.isWhole())
      isOver = pause.isOver()
    } finally {
      await pause.end()
    }
    if (isOver)
      throw new Refusal('Usage', `${data}: the disk is too slow to copy the objects while they are stopped`, {
        fix: 'stop the peer first'
      })
    if (isWhole) return { at, pauseMs: pause.isEmpty ? 0 : performance.now() - begun, store, objects }
    await delay(RETRY_MS)
  }
  throw new Refusal('Usage', `${data}: an upgrade is under way`, { fix: 'make the backup when it has ended' })
}

/** Brings a draft up to date with a data directory. The whole draft is synced at the end, when no object waits for that. */
class DataCopier {
  readonly #data: string
  readonly #draft: string
  /** What has not changed since is not read again, least of all while the objects stand still. */
  readonly #copied: CopiedFiles | undefined
  /** Object → the attempt with its state, by the last copy of the store. */
  #attempts = new Map<string, string>()

  constructor(data: string, draft: string, copied: CopiedFiles | undefined) {
    this.#data = data
    this.#draft = draft
    this.#copied = copied
  }

  async copyStore(): Promise<ReadonlyMap<string, unknown>> {
    const store = await copyStore(this.#data, this.#draft)
    this.#attempts = new Map(
      objectsOf(store).flatMap(({ object, current }) => (current === null ? [] : [[object, `${current.attempt}`]]))
    )
    return store
  }

  async copy(names: readonly string[], objects: 'serving' | 'paused' = 'serving'): Promise<Mirrored> {
    const begun = performance.now()
    const below = bytePath(resolve(this.#draft)).length + 1
    const pass = new Pass({
      owner: 'original',
      copied: this.#copied,
      replacesFiles: true,
      isFollowed: (path) => isPlace(path.slice(below)),
      isLeftOut: (path) => this.#isOfUpgrade(path.slice(below)),
      ...(objects === 'paused' ? { isLast: true } : { isBesideObject: true })
    })
    for (const name of names) await pass.copy(join(this.#data, name), join(this.#draft, name))
    return { ...pass.result, ms: performance.now() - begun }
  }

  /** Copies of a state for its next version are as large as it is and change all the time, and a peer that starts removes them. */
  #isOfUpgrade(path: string): boolean {
    const [top, object = '', attempt, name] = path.split('/', 4)
    const current = top === 'objects' ? this.#attempts.get(object) : undefined
    if (current === undefined || attempt === undefined) return false
    return attempt === current ? name === INPUT : /^\d+$/.test(attempt)
  }
}

/**
 * Whether a path in a data directory is one that the peer itself has made. An operator may have put a link there, since another disk
 * has more room. All below are files of objects.
 */
const isPlace = (path: string): boolean => /^([^/]+|objects\/[^/]+(\/[^/]+)?)$/.test(path)

const objectsOf = (store: ReadonlyMap<string, unknown>): ObjectState[] =>
  [...store].flatMap(([key, value]) => (key.startsWith('object/') ? [value as ObjectState] : []))

/** Which versions and directories the objects have, and where each is in its upgrade. A server can change its version in one directory. */
const stepsOf = (store: ReadonlyMap<string, unknown>): string =>
  JSON.stringify(objectsOf(store).map(({ object, current, phase }) => [object, current, phase]))

const identityOf = (store: ReadonlyMap<string, unknown>): Pick<About, 'peer' | 'fleet'> => ({
  peer: String(store.get('identity') ?? ''),
  fleet: String(store.get('fleet') ?? '')
})

function versionsOf(store: ReadonlyMap<string, unknown>, draft: string): About['objects'] {
  const running = objectsOf(store).flatMap(({ object, current }) =>
    current === null ? [] : [[object, current] as const]
  )
  for (const [object, { attempt }] of running)
    if (!existsSync(join(draft, 'objects', object, String(attempt))))
      throw new Refusal('DamagedStore', `the state of ${object} is missing from the data directory`, {
        fix: 'restore an earlier backup'
      })
  return Object.fromEntries(
    running.map(([object, current]) => {
      const isServer = findServer(findStoredClass(store, object, current)?.upgrade) !== undefined
      return [object, { version: current.version, attempt: current.attempt, ...(isServer ? { server: true } : {}) }]
    })
  )
}

/**
 * Copies the store of a peer that may write to it meanwhile. Its checksums tell whether the copy is one commit: of each value, and
 * of all together.
 */
export async function copyStore(data: string, draft: string): Promise<ReadonlyMap<string, unknown>> {
  const directory = join(draft, 'store')
  try {
    for (let tries = 1; ; tries++) {
      rmSync(directory, { recursive: true, force: true })
      mkdirSync(directory, { mode: 0o700 })
      for (const name of readdirSync(data))
        if (/^peer\.sqlite(-journal)?$/.test(name)) await copyFile(join(data, name), join(directory, name))
      try {
        const found = readCopy(directory)
        renameSync(storeFile(directory), storeFile(draft))
        return found
      } catch (error) {
        if (!(error instanceof Refusal) || error.code !== 'DamagedStore' || tries === STORE_TRIES) throw error
        await delay(STORE_POLL_MS)
      }
    }
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}
