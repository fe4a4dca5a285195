/** Reads the upgrades of a fleet for a release from a service file, without writing them to files. */
import { getOrInsert } from '../../../src/caches.ts'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { RemoteUpgrade } from '../../authoring/application/packed-release.ts'
import type { FleetUpgrades } from '../../authoring/application/release-history.ts'
import type { Status } from '../../operator/status.ts'
import { fetchEntries } from '../authoring/fleet-parents.ts'
import { listDisputed, readFromAnyPeer, splitFork } from '../authoring/fleet-upgrades.ts'
import { replacementFor } from '../authoring/init-history.ts'
import type { Connection } from '../connection.ts'
import { readRoot } from '../options.ts'
import type { Steps } from './steps.ts'

/** Pieces are read over connections of their own, which are opened on demand, because a build may take long. */
export class FleetReader implements AsyncDisposable {
  readonly #steps: Steps
  readonly #connections = new Map<string, Promise<Connection | Refusal>>()

  constructor(steps: Steps) {
    this.#steps = steps
  }

  read(name: string): Promise<FleetUpgrades & { trust: Trust }> {
    return this.#steps.connected(this.#steps.options.peer, async (connection) => {
      const [status, trust] = [await connection.status(), await connection.trust()]
      const disputed = await listDisputed(connection, status)
      const { branch, rivals } = splitFork(disputed, disputed.at(-1))
      const load = async (heads: readonly { hash: string }[]): Promise<RemoteUpgrade[]> =>
        (await fetchEntries(connection, heads)).map((envelope) => ({
          envelope,
          piece: (index) => this.#readPiece(envelope, index, status, trust)
        }))
      const chain = await load([...status.log, ...branch])
      return {
        status,
        trust,
        chain,
        rivals: await load(rivals),
        firstFaulty: replacementFor(status, [name], true)?.version
      }
    })
  }

  async #readPiece(envelope: RemoteUpgrade['envelope'], index: number, status: Status, trust: Trust) {
    // The code of the previous version goes into the rollback, so it must have been signed.
    trust.openEntry(envelope.bytes)
    const fix = 'deploy again when a peer that runs that version can be reached'
    const piece = await readFromAnyPeer(status, { version: envelope.content.version, fix }, async (addresses) => {
      const connection = await this.#connect(addresses ?? this.#steps.options.peer ?? [])
      return connection instanceof Refusal ? connection : await (await connection.upgrade(envelope.hash)).piece(index)
    })
    if (piece instanceof Refusal) throw piece
    return piece
  }

  #connect(addresses: readonly string[]): Promise<Connection | Refusal> {
    const open = async () => await this.#steps.connect(await readRoot(this.#steps.options.root), addresses)
    return getOrInsert(this.#connections, addresses.join(), () => open().catch(toRefusal))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const connection of await Promise.all(this.#connections.values()))
      if (!(connection instanceof Refusal)) await connection.close()
    this.#connections.clear()
  }
}
