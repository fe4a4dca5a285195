/**
 * Lets commands on a peer's host run without options. They take the data directory, the root and the peer's address from
 * the peer's configuration file. Flags, variables and a context file all take precedence.
 */

import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Command } from 'commander'
import { attempt, Refusal } from '../../src/errors.ts'
import { unreadable } from '../base/os/system-errors.ts'
import type { Credentials } from '../client.ts'
import type { InstalledPeer } from '../platform/hosts/installed-peer.ts'
import { definitionOf } from './command.ts'
import { printMessage, type Terminal } from './command-output.ts'
import { hasOption } from './options.ts'

const asksAnyPeer = (command: Command): boolean => definitionOf(command)?.asksAnyPeer === true

/** Returns the path of the configuration file of this host's peer, or undefined if there is none. */
export function findConfigurationFile(): string | undefined {
  const file = resolve(process.env['UPSTART_PEER_CONFIG'] || '/etc/upstart-peer/peer.yaml')
  return existsSync(file) ? file : undefined
}

export class HostDefaults {
  readonly #terminal: Terminal
  #installed: InstalledPeer | undefined
  /** The options that this class has set. Commander changes the source of an option if a flag or a variable overrides it. */
  readonly #offered = new Set<string>()
  /** The identity with which programs on this host read the status of their peer. It is set only if that peer was selected. */
  credentials: Credentials | undefined

  constructor(terminal: Terminal) {
    this.#terminal = terminal
  }

  /** Must be called after the hooks of the context file have been attached. */
  attach(program: Command): void {
    // Commander checks required options before it runs `preAction`.
    program.hook('preSubcommand', (_, command) => this.#offerRequired(command))
    program.hook('preAction', (_, command) => this.#complete(command))
  }

  async #offerRequired(command: Command): Promise<void> {
    const file = asksAnyPeer(command) || hasOption(command, '--data') ? findConfigurationFile() : undefined
    if (file === undefined) return
    // The YAML parser is loaded only if there is a file to read.
    const { readInstalledPeer } = await import('../platform/hosts/installed-peer.ts')
    const installed = attempt(() => readInstalledPeer(file))
    // The command may have been given everything that it needs.
    if (installed instanceof Refusal) return printMessage(this.#terminal, `note: ${installed.problem}`)
    this.#installed = installed
    for (const name of ['data', 'root'] as const)
      if (command.options.some(({ long, mandatory }) => mandatory && long === `--${name}`))
        this.#offer(command, name, installed[name])
  }

  #offer(command: Command, name: string, value: unknown): void {
    if (!hasOption(command, `--${name}`) || command.getOptionValue(name) !== undefined) return
    command.setOptionValueWithSource(name, value, 'config')
    this.#offered.add(name)
  }

  async #complete(command: Command): Promise<void> {
    const installed = this.#installed
    const isGiven = (name: string): boolean =>
      command.getOptionValue(name) !== undefined &&
      !(this.#offered.has(name) && command.getOptionValueSource(name) === 'config')
    if (installed === undefined || isGiven('data')) return
    // These commands also work without `--data`, and then mean another peer.
    const isAboutThisHost = command.name() === 'leave' ? isGiven('export') : !isGiven('peer') && !isGiven('host')
    if (isAboutThisHost) this.#offer(command, 'data', installed.data)
    if (!asksAnyPeer(command) || (isGiven('root') && resolve(command.getOptionValue('root')) !== installed.root)) return
    this.#offer(command, 'root', installed.root)
    if (!isGiven('peer')) await this.#selectPeer(command, installed)
  }

  async #selectPeer(command: Command, installed: InstalledPeer): Promise<void> {
    const [{ readPeerKey }, { listLocalAddresses }] = await Promise.all([
      import('../peer/keys/peer-key.ts'),
      import('../platform/hosts/installed-peer.ts')
    ])
    const path = join(installed.data, 'peer.key')
    const key = await readPeerKey(path).catch((error: unknown) => {
      // If the key is missing or damaged, `doctor` says so in its examination of the data directory.
      if (error instanceof Refusal && command.name() === 'doctor') return undefined
      if (error instanceof Refusal) throw error
      return unreadable(path, 'to ask the peer on this host, run the command as root')(error)
    })
    const addresses = key === undefined ? [] : listLocalAddresses(installed, key.peer)
    if (addresses.length === 0) return
    this.#offer(command, 'peer', addresses)
    this.credentials = { ticket: new Uint8Array(), key: path }
  }
}
