/** Reads the bundles of a fleet from whichever peer has them, and tells whether no reachable peer has one (SPEC B12). */
import { Refusal, toRefusal } from '../../../src/errors.ts'
import type { Remedy } from '../../../src/remedy.ts'
import { listSharedEntries } from '../../../src/upgrade/application/shared-code.ts'
import type { RemoteUpgrade } from '../../peer/bundles/remote-upgrade.ts'
import { adviseOnLostCode } from '../../peer/status/remedies/lost-code.ts'
import { listOtherHolders, listOtherReachable } from '../../peer/status/report/code-holders.ts'
import { listLoggedAfter } from '../../peer/status/report/logged-versions.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { askEach, type Connect, type Connection, type ConnectionOptions } from '../connection.ts'
import { readRoot } from '../options.ts'
import { readFromAnyPeer } from './fleet-upgrades.ts'

type Signed = RemoteUpgrade['envelope']

/** Pieces are read over connections of their own, which are opened on demand, because a build may take long. */
export class FleetCode implements AsyncDisposable {
  readonly #connect: Connect
  readonly #options: ConnectionOptions
  readonly #status: Status
  readonly #connections = new Map<string, Promise<Connection | Refusal>>()
  /** The statuses of other peers, which are asked at most once. */
  #others: Promise<Status[]> | undefined

  constructor(connect: Connect, options: ConnectionOptions, status: Status) {
    this.#connect = connect
    this.#options = options
    this.#status = status
  }

  /** @param fix what to do if no peer provides a piece */
  open(envelope: Signed, fix?: Remedy): Required<RemoteUpgrade> {
    const piece = async (index: number): Promise<Uint8Array> => {
      const found = await this.#readPiece(envelope, index, fix)
      if (found instanceof Refusal) throw found
      return found
    }
    // The status says nothing about the bundles on the branches of a fork.
    const isDisputed = this.#status.log.every(({ hash }) => hash !== envelope.hash)
    const isLost = async (): Promise<boolean> => {
      const lacksOwn = isDisputed
        ? (await this.#readPiece(envelope, 0)) instanceof Refusal
        : await this.isLost(envelope.hash)
      return lacksOwn || (await this.#lacksShared(envelope))
    }
    return { envelope, piece, isLost }
  }

  /** Whether a bundle is lost that this version needs. A host that has yet to install it may be waiting for the code of its rollback. */
  async #lacksShared({ content: { version, classes } }: Signed): Promise<boolean> {
    const { log } = this.#status
    const isAwaited = this.#status.peers.some(
      (peer) => !isGone(peer) && Object.values(peer.objects).some(({ target }) => target === version)
    )
    for (const upgrade of classes) {
      const isNewest = !listLoggedAfter({ log }, version).some((later) =>
        later.classes.some(({ name }) => name === upgrade.to)
      )
      for (const hash of listSharedEntries(upgrade, isNewest && isAwaited))
        if (log.some((one) => one.hash === hash) && (await this.isLost(hash))) return true
    }
    return false
  }

  /** Whether neither the records of the reachable peers nor the peers that were asked show the bundle of a version. */
  async isLost(hash: string): Promise<boolean> {
    const status = this.#status
    const upgrade = status.log.find((one) => one.hash === hash)!
    if (upgrade.available === true || listOtherHolders(status, upgrade).length > 0) return false
    this.#others ??= this.#askOthers()
    return !(await this.#others).some(({ log }) => log.some((one) => one.hash === hash && one.available === true))
  }

  async #askOthers(): Promise<Status[]> {
    const root = await readRoot(this.#options.root)
    return await askEach(this.#connect, root, listOtherReachable(this.#status), (one) => one.status())
  }

  #readPiece({ hash, content: { version } }: Signed, index: number, fix?: Remedy): Promise<Uint8Array | Refusal> {
    const wanted = { version, fix: fix ?? adviseOnLostCode(this.#status, version) }
    return readFromAnyPeer(this.#status, wanted, async (addresses) => {
      const connection = await this.#connectTo(addresses ?? this.#options.peer ?? [])
      if (connection instanceof Refusal) throw connection
      return await (await connection.upgrade(hash)).piece(index)
    })
  }

  #connectTo(addresses: readonly string[]): Promise<Connection | Refusal> {
    const open = async () => await this.#connect(await readRoot(this.#options.root), addresses)
    return this.#connections.getOrInsertComputed(addresses.join(), () => open().catch(toRefusal))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const connection of await Promise.all(this.#connections.values()))
      if (!(connection instanceof Refusal)) await connection.close()
    this.#connections.clear()
  }
}
