/**
 * Follows a page that was written for real hosts on a practice fleet. Only `fleet new`, `host add`, `ssh` and the names of the
 * hosts are translated, and every other command runs as the page shows it.
 */
import { join } from 'node:path'
import { FleetContext } from '../../node/fleet/context-file.ts'
import { LocalPeer } from '../../node/fleet/local-peer.ts'
import { freePort } from '../harness/free-port.ts'
import { type Block, commandsOf } from './pages.ts'
import type { Reader } from './reader.ts'

export class PracticeHosts {
  readonly #reader: Reader
  readonly #hosts: readonly string[]
  /** The `--set` options of all `host add` commands so far. */
  readonly #settings: { flag: string; value: string }[] = []
  /** Maps each `HOST:PORT` of the page to a free port of the loopback interface. */
  readonly #ports = new Map<string, number>()

  constructor(reader: Reader, hosts: readonly string[]) {
    this.#reader = reader
    this.#hosts = hosts
  }

  /** Returns the port that stands for a port of one of the page's hosts. */
  async portOf(host: string, port: string): Promise<number> {
    const address = `${host}:${port}`
    if (!this.#ports.has(address)) this.#ports.set(address, await freePort())
    return this.#ports.get(address)!
  }

  /** @param onHost translates a command that the page runs over ssh */
  async follow(blocks: readonly Block[], onHost = (command: string) => command): Promise<void> {
    for (const block of blocks) {
      if (block.language !== 'sh') {
        await this.#reader.write(block)
        continue
      }
      for (const { command, output } of commandsOf(block)) {
        if (command.startsWith('upstart host add ')) await this.#configure(command)
        else await this.#reader.run({ ...block, text: `$ ${this.#translate(command, onHost)}\n${output}`.trimEnd() })
      }
    }
  }

  #translate(command: string, onHost: (command: string) => string): string {
    if (command.startsWith('upstart fleet new ')) return `${command} --local ${this.#hosts.length}`
    const [, remote] = /^ssh \S+ sudo (.+)$/.exec(command) ?? []
    if (remote !== undefined) return onHost(remote)
    return [...this.#ports].reduce((text, [address, port]) => text.replaceAll(address, `127.0.0.1:${port}`), command)
  }

  /** Restarts the peers with the settings of a `host add` command, which a practice fleet does not accept. */
  async #configure(command: string): Promise<void> {
    for (const [, flag, value] of command.matchAll(/--set ([\w-]+)\+?=(\S+)/g))
      this.#settings.push({ flag: flag!, value: value! })
    const context = await FleetContext.read(join(this.#reader.directory, 'upstart-fleet.yaml'))
    const group = context.name
    const peers = this.#hosts.map((_, index) => new LocalPeer(context.pathOf(`${group}-${index + 1}`)))
    await Promise.all(peers.map((peer) => peer.stop()))
    const bootstrap: string[] = []
    for (const [index, peer] of peers.entries()) {
      const name = `${group}-${index + 1}`
      const flags = ['--name', name, '--group', group, ...bootstrap]
      for (const { flag, value } of this.#settings) {
        const [, service, port] = /^(.+)=0\.0\.0\.0:(\d+)$/.exec(value) ?? []
        const local = port && `${service}=127.0.0.1:${await this.portOf(this.#hosts[index]!, port)}`
        flags.push(`--${flag}`, local ?? value)
      }
      await peer.start(context.root, flags)
      const address = await peer.readAddress()
      bootstrap.push('--bootstrap', address)
      await context.saveHosts({ name, address, group })
    }
    await this.#reader.run({ language: 'sh', info: '', line: 0, text: `$ upstart wait --peers ${peers.length}\n…` })
  }
}
