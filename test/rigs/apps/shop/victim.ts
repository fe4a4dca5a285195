/** The host that the scenario kills or cuts off. */
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { FleetContext, peerOfHost } from '../../../../node/cli/context/context-file.ts'
import { unlessCode } from '../../../../src/error-codes.ts'
import { listDescendants } from '../fleet.ts'
import { checkExit, type Shop, START_FLEET, waitFor } from './shop.ts'

/** All peers use one address, so the firewall recognizes the sockets of the victim by this group. */
const GROUP = '64999'

const portOf = (address: string): string => /\/tcp\/(\d+)/.exec(address)![1]!

export class Victim {
  readonly name: string
  readonly #shop: Shop
  readonly #hasOwnNetwork: boolean
  #hasOwnGroup = false
  #isCutOff = false

  private constructor(shop: Shop, hasOwnNetwork: boolean, { hosts }: FleetContext) {
    this.#shop = shop
    this.#hasOwnNetwork = hasOwnNetwork
    // Commands connect to the first host.
    this.name = hosts.at(-1)!.name
  }

  /** @param hasOwnNetwork whether this process has a network namespace of its own */
  static async choose(shop: Shop, hasOwnNetwork: boolean): Promise<Victim> {
    return new Victim(shop, hasOwnNetwork, await FleetContext.read(shop.project.path('upstart-fleet.yaml')))
  }

  #readContext(): Promise<FleetContext> {
    return FleetContext.read(this.#shop.project.path('upstart-fleet.yaml'))
  }

  /** Sends SIGKILL to the peer and to everything that it runs. */
  async kill(): Promise<void> {
    const data = resolve((await this.#readContext()).pathOf(this.name))
    const { pid: peer } = JSON.parse(readFileSync(`${data}.process`, 'utf8')) as { pid: number }
    const pids = [peer, ...listDescendants(peer)]
    this.#shop.project.shell.record(`$ kill -9 ${pids.join(' ')}`)
    for (const pid of pids) unlessCode(() => process.kill(pid, 'SIGKILL'), true, 'ESRCH')
  }

  /** Restarts the peer in its own group, unless it runs in that group already. @throws without a network namespace */
  async prepareCut(): Promise<void> {
    if (!this.#hasOwnNetwork) throw new Error('a partition needs a network namespace, so run this as root')
    await this.#shop.project.require('nft --version', 'run "apt-get install nftables"')
    if (this.#hasOwnGroup) return
    await this.kill()
    await this.restore()
    await this.#shop.awaitRelease(this.#shop.release)
  }

  /** Drops the packets between the victim and the other peers. It still reaches the database, and nginx still reaches it. */
  async cut(): Promise<void> {
    const ports = (await this.#readContext()).hosts.map(({ address }) => portOf(address))
    const own = ports.pop()!
    const rules = [`tcp dport ${own}`, `tcp sport ${own}`, `meta skgid ${GROUP} tcp dport { ${ports.join(', ')} }`]
    const chain = `type filter hook output priority 0; ${rules.map((rule) => `${rule} drop;`).join(' ')}`
    await this.#shop.project.run('nft', `table inet partition { chain output { ${chain} }; }`)
    this.#isCutOff = true
  }

  /** Ends the partition or starts the peer again, and waits until the first host has heard from it. */
  async restore(): Promise<void> {
    const { project, fleet } = this.#shop
    if (this.#isCutOff) await project.run('nft', 'delete table inet partition')
    else {
      const launcher = this.#hasOwnNetwork ? ['setpriv', '--regid', GROUP, '--clear-groups'] : []
      checkExit(await fleet.attemptUnder(launcher, ...START_FLEET), 0)
      this.#hasOwnGroup = this.#hasOwnNetwork
    }
    this.#isCutOff = false
    const id = peerOfHost((await this.#readContext()).hosts.at(-1)!)
    const isBack = async () => (await fleet.readStatus()).peers.some(({ peer, missed }) => peer === id && !missed)
    await waitFor(`${this.name} is back`, isBack, 2_000)
  }
}
