/**
 * Follows a page that was written for real hosts on a practice fleet. Only `fleet new`, `host add`, `host set`, `ssh` and the
 * names of the hosts are translated, and every other command runs as the page shows it.
 */
import { freePort } from '../harness/free-port.ts'
import { type Block, commandsOf } from './pages.ts'
import type { Reader } from './reader.ts'

export class PracticeHosts {
  readonly #reader: Reader
  readonly #hosts: readonly string[]
  /** The name of the fleet, after which its peers are named. */
  #fleet = ''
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
        if (/^upstart host (add|set) /.test(command)) await this.#configure(command)
        else await this.#reader.run({ ...block, text: `$ ${this.#translate(command, onHost)}\n${output}`.trimEnd() })
      }
    }
  }

  #translate(command: string, onHost: (command: string) => string): string {
    const [, fleet] = /^upstart fleet new (\S+)$/.exec(command) ?? []
    if (fleet !== undefined) {
      this.#fleet = fleet
      return `${command} --local ${this.#hosts.length}`
    }
    const [, remote] = /^ssh \S+ sudo (.+)$/.exec(command) ?? []
    if (remote !== undefined) return onHost(remote)
    return [...this.#ports].reduce((text, [address, port]) => text.replaceAll(address, `127.0.0.1:${port}`), command)
  }

  /** Gives the settings of a `host` command to each peer separately, because the test needs ports that are free. */
  async #configure(command: string): Promise<void> {
    for (const [index, host] of this.#hosts.entries()) {
      let settings = command.match(/\S+=\S*/g)!.join(' ')
      for (const [address, port] of settings.matchAll(/(?:0\.0\.0\.0|127\.0\.0\.1):(\d+)/g))
        settings = settings.replace(address, `127.0.0.1:${await this.portOf(host, port!)}`)
      const text = `$ upstart host set ${this.#fleet}-${index + 1} ${settings}\n…`
      await this.#reader.run({ language: 'sh', info: '', line: 0, text })
    }
  }
}
