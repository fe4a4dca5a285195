/**
 * Keeps a service's code out of the pause of a backup (SPEC D34). An entry is quiet if it is not data, and if nothing in it is
 * expected to change. Quiet entries are stamped before they are read, and are compared with their stamps after the pause. One that
 * has not changed in between was the same during the pause. All paths are byte paths, relative to the directory of an attempt.
 */

import type { Stats } from 'node:fs'
import { dirname } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { withoutCompanionSuffix } from '../../../src/upgrade/application/application-paths.ts'
import { bytePath } from '../../base/files/byte-paths.ts'
import { formatStamp } from '../../base/files/copied-files.ts'
import { HeldDirectory } from '../../base/files/held-directory.ts'
import { parentsOf } from '../../library/program/installation-record.ts'
import { waitForTick } from '../applications/sandbox/change-watch.ts'
import { OWN, type StateRoles, toOwnPath } from './state-roles.ts'

/** A file that the service has written this recently, such as a log, is expected to change again. */
const RECENT_MS = 60_000

/** The status of each entry that may be code, and null for the outermost other entries. A directory comes before its entries. */
type Listing = Map<string, Stats | null>

export class QuietFiles {
  readonly #state: string
  readonly #roles: StateRoles
  readonly #busy: ReadonlySet<string>
  readonly #listing: Listing
  readonly #quiet = new Set<string>()

  /** @param busy the entries that have changed during earlier attempts, and are therefore treated like data */
  static async stamp(state: string, roles: StateRoles, busy: ReadonlySet<string>): Promise<QuietFiles> {
    const files = new QuietFiles(state, roles, busy)
    await waitForTick([...files.#listing.values()].filter((status) => status !== null))
    return files
  }

  private constructor(state: string, roles: StateRoles, busy: ReadonlySet<string>) {
    this.#state = state
    this.#roles = roles
    this.#busy = new Set(busy)
    this.#listing = this.#list()
  }

  #list(): Listing {
    const listing: Listing = new Map()
    const visit = (open: () => HeldDirectory, prefix: string): void => {
      // A running service may remove a directory at any time.
      using directory = unlessCode(open, undefined, 'ENOENT', 'ENOTDIR')
      for (const name of unlessCode(() => directory?.names() ?? [], [], 'ENOENT', 'EACCES')) {
        const path = prefix + name
        const isStamped = !this.#busy.has(path) && this.#roles.mayBeCode(path)
        const status = isStamped ? directory!.statusOf(name) : undefined
        listing.set(path, status ?? null)
        const leadsToCode = path === dirname(OWN) || path === OWN
        if (leadsToCode || status?.isDirectory() === true) visit(() => directory!.openChild(name), `${path}/`)
      }
    }
    visit(() => HeldDirectory.open(bytePath(this.#state)), '')
    return listing
  }

  /**
   * Decides which entries are quiet.
   * @param omitted the outermost entries that the backup leaves out
   * @param device the file system whose timestamps show every write, if there is one
   */
  choose(omitted: ReadonlySet<string>, device: number | undefined): void {
    for (const path of omitted) this.#quiet.add(path)
    const restless = new Set<string>()
    for (const [path, status] of this.#listing) {
      if (this.#quiet.has(path) || this.#quiet.has(dirname(path))) this.#quiet.add(path)
      else if (!this.#isAtRest(path, status, device)) for (const one of [path, ...parentsOf(path)]) restless.add(one)
    }
    for (const path of this.#listing.keys()) if (!restless.has(path)) this.#quiet.add(path)
  }

  #isAtRest(path: string, status: Stats | null, device: number | undefined): boolean {
    if (status === null || status.dev !== device) return false
    if (status.isDirectory()) return this.#roles.application?.containsData(toOwnPath(path) ?? '') !== true
    // A database and its WAL have to be copied at the same instant.
    if (this.#listing.has(`${withoutCompanionSuffix(path)}-wal`)) return false
    // The copier keeps a hard link only if it sees both names in one pass.
    return status.nlink === 1 && status.ctimeMs < Date.now() - RECENT_MS
  }

  get paths(): ReadonlySet<string> {
    return this.#quiet
  }

  /** Returns the status with which an entry was stamped. */
  statusOf(path: string): Stats | undefined {
    return this.#listing.get(path) ?? undefined
  }

  /** Returns the quiet entries that have changed or gone, and the files that quiet directories have gained. */
  findChanges(): string[] {
    if (this.#quiet.size === 0) return []
    const now = this.#list()
    const changed = [...this.#quiet].filter(
      (path) => this.#toStamp(now.get(path)) !== this.#toStamp(this.#listing.get(path))
    )
    const added = [...now.keys()].filter((path) => !this.#listing.has(path) && now.get(path)?.isDirectory() !== true)
    return [...changed, ...added.filter((path) => parentsOf(path).some((parent) => this.#quiet.has(parent)))]
  }

  /** Has an entry copied during the pause after all. */
  release(path: string): void {
    for (const one of [path, ...parentsOf(path)]) this.#quiet.delete(one)
  }

  /**
   * The entries of a directory are compared one by one, so its times do not matter in an application. A program declares no data, so
   * a file may have passed through any of its directories during the pause.
   */
  #toStamp(status: Stats | null | undefined): string | undefined {
    if (status == null) return undefined
    const ignoresTimes = status.isDirectory() && this.#roles.application !== undefined
    return ignoresTimes ? `${status.ino} ${status.mode}` : formatStamp(status)
  }
}
