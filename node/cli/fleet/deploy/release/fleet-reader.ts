/** Reads the upgrades of a fleet for a release from a service file, without writing them to files. */
import type { Trust } from '../../../../../src/trust/trust.ts'
import type { FleetUpgrades } from '../../../../authoring/application/release-history.ts'
import type { RemoteUpgrade } from '../../../../bundles/remote-upgrade.ts'
import { FleetCode } from '../../../authoring/fleet-code.ts'
import { fetchEntries } from '../../../authoring/fleet-parents.ts'
import { listDisputed, splitFork } from '../../../authoring/fleet-upgrades.ts'
import { replacementFor } from '../../../authoring/init-history.ts'
import type { Steps } from '../../steps.ts'

export class FleetReader implements AsyncDisposable {
  readonly #steps: Steps
  #code: FleetCode | undefined

  constructor(steps: Steps) {
    this.#steps = steps
  }

  read(name: string): Promise<FleetUpgrades & { trust: Trust }> {
    const { connect, options } = this.#steps
    return this.#steps.connected(options.peer, async (connection) => {
      const status = await connection.status()
      const trust = await connection.trust()
      const disputed = await listDisputed(connection, status)
      const { branch, rivals } = splitFork(disputed, disputed.at(-1))
      const code = new FleetCode(connect, options, status)
      this.#code = code
      const open = (envelope: RemoteUpgrade['envelope']): RemoteUpgrade => {
        const remote = code.open(envelope)
        const piece = async (index: number): Promise<Uint8Array> => {
          // The code of the previous version goes into the rollback, so it must have been signed.
          trust.openEntry(envelope.bytes)
          return await remote.piece(index)
        }
        return { ...remote, piece }
      }
      const load = async (heads: readonly { hash: string }[]): Promise<RemoteUpgrade[]> =>
        (await fetchEntries(connection, heads)).map(open)
      const chain = await load([...status.log, ...branch])
      return {
        status,
        readStatus: () => this.#steps.connected(options.peer, (again) => again.status()),
        trust,
        chain,
        rivals: await load(rivals),
        firstFaulty: replacementFor(status, [name], true)?.version
      }
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#code?.[Symbol.asyncDispose]()
  }
}
