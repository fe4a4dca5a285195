/** Debian hosts with systemd, installed by the commands of docs/tasks/installing.md. */

import { copyFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Status } from '../../../node/peer/status/report/status.ts'
import type { Member } from '../../harness/audit.ts'
import { Machine } from './machine.ts'
import { BRIDGE, commandsUnder, GROUP, idIn, PORT, type Site, type SiteInit } from './site.ts'

export class Hosts implements Site {
  readonly #init: SiteInit
  readonly machines: readonly Machine[]
  #addresses: string[] = []

  constructor(init: SiteInit) {
    this.#init = init
    const { peers, directory, image } = init
    this.machines = Array.from({ length: peers }, (_, at) => {
      const name = `host${at + 1}`
      const own = { name, address: `203.0.113.${at + 1}/24`, directory: join(directory, name) }
      // The last one has a newer systemd.
      const layers = at === peers - 1 ? image.newer : image.layers
      return new Machine({ ...own, layers, network: BRIDGE, group: basename(directory) })
    })
  }

  async start(): Promise<Member[]> {
    this.#init.say(`booting ${this.machines.length} hosts`)
    await Promise.all(this.machines.map((one) => one.boot()))
    const [first, ...others] = this.machines
    const member = await this.#install(first!, null)
    const members = [member, ...(await Promise.all(others.map((one) => this.#install(one, member.addresses[0]!))))]
    this.#addresses = members.flatMap(({ addresses }) => addresses)
    return members
  }

  /** Replaces the program of a peer, as the page says. @param file the archive of another release */
  async release(machine: Machine, file: string): Promise<void> {
    await copyFile(file, join(machine.disk, 'root', ARCHIVE))
    await machine.run(...commandsUnder('New releases of upstart-peer'))
  }

  async restart(at: number): Promise<void> {
    await this.machines[at]!.reboot()
  }

  /** One of them changes its release and goes back. Each time doctor finds nothing to fix on any, and each confines its code. */
  async check(): Promise<void> {
    for (const title of ['New releases of upstart-peer', 'Downgrade to the previous release']) {
      await this.machines.at(-1)!.run(...commandsUnder(title))
      for (const [at, machine] of this.machines.entries()) await this.#examine(machine, this.#addresses[at]!)
    }
  }

  /** The unit may keep bubblewrap from its work, depending on the release of systemd. */
  async #examine(machine: Machine, address: string): Promise<void> {
    await machine.run(...commandsUnder('Check a host'))
    const systemd = await machine.run('systemctl --version | head -n 1')
    const status = await machine.run(`upstart status --json --root /etc/upstart-peer/root.json --peer ${address}`)
    const { sandbox, unconfined } = JSON.parse(status) as Pick<Status, 'sandbox' | 'unconfined'>
    if (sandbox !== 'bwrap')
      throw new Error(`${machine.name}, ${systemd}: upgrade code runs without a sandbox: ${unconfined?.reason}`)
    this.#init.say(`${machine.name}, ${systemd}: upgrade code runs in a sandbox`)
  }

  async logs(): Promise<string> {
    const texts = this.machines.map(async (one) => {
      const journal = await one.run('journalctl --no-pager --lines 20 --unit upstart-peer').catch(String)
      return `${one.name}:\n${journal}\n`
    })
    return (await Promise.all(texts)).join('')
  }

  async #install(machine: Machine, bootstrap: string | null): Promise<Member> {
    const { directory, root, say, admit } = this.#init
    for (const file of [...INSTALLED.map((name) => join(directory, 'fleet', name)), root])
      await copyFile(file, join(machine.disk, 'root', basename(file)))
    const shown = commandsUnder('Hosts with systemd', { ADDRESS: machine.address, FIRST: bootstrap ?? '' })
    const commands = bootstrap === null ? shown.map((one) => one.replace(/ --bootstrap \S*/, '')) : shown
    if (admit === undefined) {
      say(commands.map((one) => `${machine.name}$ ${one}`).join('\n'))
      await machine.run(...commands)
    } else await this.#installAdmitted(machine, commands, admit)
    const peer = idIn(await machine.run('systemctl show --property StatusText upstart-peer'))
    const address = `/ip4/${machine.address}/tcp/${PORT}/p2p/${peer}`
    return { name: machine.name, group: GROUP, peer, addresses: [address] }
  }

  /** In a private fleet the peer's first attempt tells for whom the ticket has to be, and a later one finds it. */
  async #installAdmitted(
    machine: Machine,
    commands: string[],
    admit: (peer: string) => Promise<string>
  ): Promise<void> {
    const configured = commands.map((one) => one.replace('--write-config', `--ticket ${TICKET} --write-config`))
    const [start, ...before] = configured.toReversed()
    this.#init.say(configured.map((one) => `${machine.name}$ ${one}`).join('\n'))
    await machine.run(...before.toReversed(), `! ${start}`)
    const peer = idIn(await machine.run('journalctl --unit upstart-peer --output cat'))
    await copyFile(await admit(peer), join(machine.disk, 'root/peer.ticket'))
    await machine.run(`install -m 0644 peer.ticket ${TICKET}`, `timeout ${START_S} sh -c '${SERVES}'`)
  }
}

const ARCHIVE = 'upstart-peer.tar.gz'
/** In the directory that the page has operators make. */
export const INSTALLED = ['install', ARCHIVE]
const TICKET = '/etc/upstart-peer/peer.ticket'
const START_S = 120
const SERVES = 'until systemctl --quiet is-active upstart-peer; do sleep 0.2; done'
