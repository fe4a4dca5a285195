/** Reads the upgrades of a fleet for a release from a service file, without writing them to files. */
import type { Trust } from '../../../../src/trust/trust.ts'
import { hasNeededAdapter } from '../../../authoring/application/lost-releases.ts'
import { type FleetUpgrades, isLost, ReleaseHistory } from '../../../authoring/application/release-history.ts'
import type { RemoteUpgrade } from '../../../peer/bundles/remote-upgrade.ts'
import type { Status } from '../../../peer/status/report/status.ts'
import { FleetCode } from '../../authoring/fleet-code.ts'
import { fetchEntries } from '../../authoring/fleet-parents.ts'
import { listDisputed, splitFork } from '../../authoring/fleet-upgrades.ts'
import { replacementFor } from '../../authoring/init-history.ts'
import type { Steps } from '../../fleet/steps.ts'

async function hasLostCode(fleet: FleetUpgrades, name: string): Promise<boolean> {
  const history = new ReleaseHistory(fleet, name)
  const needed = history.versions.filter((one) => one === history.newest || hasNeededAdapter(history, one))
  return (await Promise.all(needed.map(isLost))).includes(true)
}

export class FleetReader implements AsyncDisposable {
  readonly #steps: Steps
  #code: FleetCode | undefined

  constructor(steps: Steps) {
    this.#steps = steps
  }

  /** The status is abridged, unless code is lost. `deploy` then goes back to earlier versions, which that status may omit. */
  async read(name: string): Promise<FleetUpgrades & { trust: Trust }> {
    const fleet = await this.#read(name)
    if (fleet.status.omittedVersions === undefined || !(await hasLostCode(fleet, name))) return fleet
    await this.#code?.[Symbol.asyncDispose]()
    this.#steps.abridgesStatus = false
    return await this.#read(name)
  }

  #read(name: string): Promise<FleetUpgrades & { trust: Trust }> {
    const { connect, options, abridgesStatus: abridged } = this.#steps
    return this.#steps.connected(options.peer, async (connection) => {
      const status = await connection.status({ abridged })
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
      // The chain of hashes does not tie the entries before a gap to the later ones.
      for (const [at, { envelope }] of chain.slice(0, -1).entries())
        if (chain[at + 1]!.envelope.content.parent !== envelope.hash) trust.openEntry(envelope.bytes)
      return {
        status,
        readStatus: () => this.#steps.connected(options.peer, (again) => again.status({ abridged })),
        readWholeLog: async () => (status.omittedVersions === undefined ? status : await this.#readWholeStatus()).log,
        trust,
        chain,
        rivals: await load(rivals),
        firstFaulty: replacementFor(status, [name], true)?.version
      }
    })
  }

  #readWholeStatus(): Promise<Status> {
    return this.#steps.connected(this.#steps.options.peer, (connection) => connection.status({ abridged: false }))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#code?.[Symbol.asyncDispose]()
  }
}
