/**
 * Restores the state of one service, and leaves the rest of the peer's data alone (SPEC D35). The state gets a directory with a
 * new attempt number, and a copy of the store that names this directory then replaces the store. Like the commit of an upgrade,
 * that one step makes the restore take effect, and the other directory becomes an earlier state at the peer's next start.
 */
import { existsSync, mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import type { ObjectState } from '../../../src/overlay/protocol/lifecycle.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import type { Move } from '../../base/files/copy-pass.ts'
import { moveDurably } from '../../base/files/directories.ts'
import { syncTree } from '../../base/files/file-sync.ts'
import type { Pair } from '../../base/files/mirror.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { markReplaced } from '../../peer/daemon/objects/replaced-states.ts'
import { storeFile } from '../../peer/store/data-directory.ts'
import { lossDirectory } from '../../peer/store/rescue-files.ts'
import { type InstalledObject, readStoredPeer, replaceObjectIn } from '../../peer/store/stored-peer.ts'
import { type About, BUNDLE } from './contents.ts'
import { moveInto } from './placed-files.ts'
import { listSoleCopyParts, restoreSoleCopies } from './sole-copies.ts'

const RESTORE_ALL = 'omit --service to restore the whole peer'

export interface ServiceRestoreInit {
  backup: string
  about: About
  data: string
  draft: string
  service: string
  /** Whether the backup may be that of another peer of the fleet, such as one whose key is lost. */
  isOfOtherPeer?: boolean | undefined
}

/** @throws Refusal if the backup has no data of the service, or if there is no peer to restore it to */
export function checkService({ objects }: About, backup: string, data: string, service: string): void {
  if (!Object.hasOwn(objects, service))
    throw new UsageRefusal('WrongBackup', `${backup} has no service named ${service}`, {
      fix: `choose another backup, or one of its services (${Object.keys(objects).join(', ') || 'it has none'})`
    })
  const { unit } = objects[service]!
  if (unit !== undefined)
    throw new UsageRefusal(
      'WrongBackup',
      `the data of ${service} belongs to ${unit}, so no backup of the peer contains it`,
      {
        fix: 'use the backup tools of that server'
      }
    )
  if (!existsSync(storeFile(data)))
    throw new Refusal('Usage', `no peer was ever started in ${data}`, { fix: `correct --data, or ${RESTORE_ALL}` })
}

export class ServiceRestore {
  readonly #init: ServiceRestoreInit
  /** What the store says about the service now. */
  readonly #present: ObjectState
  readonly #attempt: number
  /** The files of the bundles that an older version may need, and that the peer no longer has. */
  readonly #bundleFiles: string[]

  /**
   * Copies the peer's store into the draft. No peer can start while the draft exists.
   * @throws Refusal if the data directory is not that of the peer that made the backup, nor meant to replace it
   */
  static async begin(init: ServiceRestoreInit): Promise<ServiceRestore> {
    const { backup, about, data, draft, service } = init
    mkdirSync(presentIn(draft), { mode: 0o700 })
    const stored = await readStoredPeer(data, presentIn(draft))
    if (stored.fleet !== about.fleet)
      throw new Refusal('WrongFleet', `${backup} is a backup of a peer in another fleet`, {
        fix: 'choose a backup of this peer'
      })
    if (stored.peer !== about.peer && init.isOfOtherPeer !== true)
      throw new UsageRefusal(
        'WrongBackup',
        `${backup} is a backup of peer ${about.peer}, but ${data} belongs to another peer`,
        { fix: 'choose a backup of this peer. If this peer replaces that one for good, add --other-peer' }
      )
    const present = stored.installed.find(({ object }) => object === service)
    if (present === undefined)
      throw new Refusal('Usage', `the peer in ${data} does not run ${service}`, { fix: RESTORE_ALL })
    if (stored.adoptions.get(service)?.step === 'returned')
      throw new Refusal('Usage', `the data of ${service} is being returned to its original service`, {
        fix: advise('repair', 'first finish returning the data', upstart`adopt ${service} --data ${data} --undo`)
      })
    // This peer may have yet to hear of the version that has written the other one's data.
    const { version } = about.objects[service]!
    if (stored.peer !== about.peer && version > present.current.version)
      throw new Refusal(
        'Usage',
        `${backup} has version ${version} of ${service}, which the peer in ${data} does not run yet`,
        {
          fix: 'start that peer, wait until it has upgraded, and stop it again'
        }
      )
    return new ServiceRestore(init, present)
  }

  private constructor(init: ServiceRestoreInit, present: InstalledObject) {
    const { backup, about, data, service } = init
    const namesIn = (...path: string[]): string[] => (existsSync(join(...path)) ? readdirSync(join(...path)) : [])
    const numbers = namesIn(data, 'objects', service).map((name) => Number.parseInt(name, 10) || 0)
    this.#init = init
    this.#present = present
    this.#attempt = 1 + Math.max(present.attempts, present.current.attempt, ...numbers)
    const held = new Set(namesIn(data, 'bundles'))
    const saved = about.objects[service]!.version === present.current.version ? [] : namesIn(backup, 'bundles')
    const lacking = new Set(saved.filter((name) => BUNDLE.test(name) && !held.has(name)))
    // A bundle counts as unpacked once its directory is there, so that comes after its other files.
    const others = saved.filter((name) => !lacking.has(name) && lacking.has(name.split('.', 1)[0]!))
    this.#bundleFiles = [...others, ...lacking].map((name) => join('bundles', name))
  }

  /** The path of the state within the backup and the draft. */
  get #saved(): string {
    const { about, service } = this.#init
    return join('objects', service, String(about.objects[service]!.attempt))
  }
  get #target(): string {
    return join(this.#init.data, 'objects', this.#init.service, String(this.#attempt))
  }

  /** The parts of the backup that are needed. */
  get parts(): string[] {
    const { backup, about, service } = this.#init
    const soleCopies = listSoleCopyParts(service).filter((path) => existsSync(join(backup, path)))
    const code = (about.omittedCode?.[service]?.bundles ?? []).map((bundle) => join('bundles', bundle))
    return [...new Set([storeFile(''), this.#saved, ...soleCopies, ...this.#bundleFiles, ...code])]
  }
  /** Where the backup's parts are copied to. */
  get copy(): string {
    return join(this.#init.draft, 'backup')
  }
  get pairs(): Pair[] {
    return this.parts.map((path) => ({ from: join(this.#init.backup, path), to: join(this.copy, path) }))
  }
  /** Absolute symlinks follow the state to its new directory. */
  get move(): Move {
    const { about, data } = this.#init
    return { from: join(about.data ?? data, this.#saved), to: this.#target }
  }

  /** Makes the copy of the store name the restored state, with the version that wrote it. The peer then upgrades as a late one does. */
  async prepareStore(): Promise<void> {
    const { backup, draft, service } = this.#init
    const saved = (await readStoredPeer(this.copy, this.copy)).installed.find(({ object }) => object === service)
    if (saved === undefined)
      throw new Refusal('DamagedStore', `the store in ${backup} does not know ${service}`, {
        fix: 'use another backup'
      })
    const { current, failures, handedOver } = this.#present
    const { handedOver: _, ...restored } = saved
    replaceObjectIn(presentIn(draft), {
      ...restored,
      // Whether a server has handed over is a fact about its cluster, which does not go back in time.
      ...(handedOver && { handedOver }),
      current: { ...saved.current, attempt: this.#attempt },
      attempts: this.#attempt,
      phase: { name: 'idle' },
      interruptions: 0,
      // A version that has failed here is still not tried again without an operator (L5).
      failures: failures.filter(({ version }) => version > current!.version)
    })
  }

  /** Moves everything but the store into place. None of it has an effect yet. */
  async place(): Promise<void> {
    const { data, draft } = this.#init
    await syncTree(draft)
    await moveInto(join(this.copy, this.#saved), this.#target)
    await restoreSoleCopies(this.copy, data)
    for (const path of this.#bundleFiles.filter((one) => existsSync(join(this.copy, one))))
      await moveInto(join(this.copy, path), join(data, path))
  }

  /** The caller holds the lock on the store. */
  async commit(): Promise<void> {
    const { about, data, draft, service } = this.#init
    const { version, attempt } = this.#present.current!
    const replaced = join(data, 'objects', service, String(attempt))
    const { version: by, server } = about.objects[service]!
    // The state may be missing, which is a common reason to restore it.
    if (server !== true && existsSync(replaced)) await markReplaced(replaced, version, { by, at: Date.now() })
    moveDurably(storeFile(presentIn(draft)), storeFile(data))
    await removeTree(lossDirectory(data, service))
  }
}

const presentIn = (draft: string): string => join(draft, 'present')
