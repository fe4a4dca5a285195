/**
 * Manages a peer on a systemd host over ssh (SPEC C64). Each method runs one or two functions of `scripts/deploy/remote.sh`, and is
 * safe to interrupt and call again. All state is kept on the host, in the same locations that `scripts/deploy/install` and the
 * Ansible role use.
 */

import { createReadStream, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { attempt, Refusal } from '../../../src/errors.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { encodeRoots, openTrust, type Trust } from '../../../src/trust/trust.ts'
import { PACKAGE_DIRECTORY } from '../../base/startup/package.ts'
import type { Configuration } from '../../peer/config/settings.ts'
import { type Input, type Source, Ssh } from './ssh/ssh.ts'
import { findOwnPackages, parseCandidates } from './unit-packages.ts'

export const CONFIGURATION_FILE = '/etc/upstart-peer/peer.yaml'
export const TICKET_FILE = '/etc/upstart-peer/peer.ticket'
export const INSTALLER = '/opt/upstart-peer/install'

const readDeployFile = (name: string): Buffer => readFileSync(join(PACKAGE_DIRECTORY, 'scripts/deploy', name))

/** Returns a script that calls one function of `remote.sh`, or of the files that extend it. */
export const scriptOf = (call: readonly string[], ...files: string[]): string =>
  [...['remote.sh', ...files].map(readDeployFile), quoteWords(call)].join('\n')

/** The values that a step has reported, by name. */
export class Facts extends Map<string, Buffer> {
  constructor(output: string) {
    const lines = [...output.matchAll(/^upstart-fact (\w+) (\S*)$/gm)]
    super(lines.map(([, name, value]) => [name!, Buffer.from(value!, 'base64')]))
  }

  text(name: string): string | undefined {
    return this.get(name)?.toString().trim()
  }

  get release(): string | undefined {
    return (tryParseJson(this.text('package') ?? '') as { version?: string } | undefined)?.version
  }

  get configuration(): Configuration | undefined {
    const printed = this.text('configuration')
    return printed === undefined ? undefined : (parse(printed) as Configuration)
  }
}

export interface HostState {
  /** The output of `uname -m`. */
  machine: string
  /** The kernel's boot ID, which shows whether two destinations are the same machine. */
  bootId: string | undefined
  hasSystemd: boolean
  isActive: boolean
  isEnabled: boolean
  needsRestart: boolean
  /** Whether a peer has ever started in the data directory. */
  hasStore: boolean
  /** The checksum of the installed archive, if it is known. */
  checksum: string | undefined
  /** The number of the installed release, such as 0.13.0, if it is known. The peer may still be running another release. */
  release: string | undefined
  root: string | undefined
  /** The peer's configuration, or undefined if no release is installed. It lacks the settings that the release does not know. */
  configuration: Configuration | undefined
  peer: string | undefined
  /** The configured ticket and the ticket delivered through the fleet, if they exist. They are not verified. */
  tickets: string[]
  ticketFile: string
}

export interface Installed extends Pick<HostState, 'release'> {
  /** The output of `upstart-peer --version`. */
  name: string
  /** The last lines of the package manager's output, if it failed. */
  packageError: string | undefined
}

/** What a host knows about one of its systemd units. */
export interface UnitFacts {
  /** The contents of root's list of managed units, if that file exists. */
  grants: string | undefined
  /** The unit's main name, which differs from the given name if that name is an alias. */
  id: string
  loadState: string
  /** The user id and the group ids of the account for hooks. The list is empty if there is no such account. */
  accountIds: number[]
  /** `isDynamic` is set if that account is the `User` of a unit with `DynamicUser`, and `hasSudo` if sudo gives it a root shell. */
  account?: { groups: string[]; isDynamic: boolean; hasSudo: boolean }
  /** The TCP ports on which the unit's processes can be reached at 127.0.0.1, in ascending order. */
  ports: number[]
  /** The file names of the shared objects that the unit's processes have mapped. */
  libraries: string[]
  /** The version of every installed package. */
  installed: ReadonlyMap<string, string>
  /** The installed packages that make up the unit's server, without general libraries. */
  ownPackages: string[]
}

export interface PackageOffer {
  /** The version that apt would install of each package that it knows. */
  candidates: ReadonlyMap<string, string>
  /** The error with which `apt-get update` failed, if it did. */
  refreshFailure: string | undefined
}

/** What a host does in its turn. */
export type TurnAction = 'restart' | 'disable' | 'reboot' | 'wait'

/** The result of `upstart maintain --json`. */
export interface TurnResult {
  outcome?: string
  exitCode?: number
  /** Why the host was allowed to stop. `down` means that its services were not running. */
  basis?: string
  /** The server whose leader the host has. */
  service?: string
  reason?: string
  error?: { name: string; message: string }
}

export interface ReceivedBackup {
  /** The peer that the backup belongs to. */
  peer: string | undefined
  /** The configuration that the peer will have after the restore. */
  configuration: Configuration
}

export class RemoteHost {
  readonly ssh: Ssh

  constructor(destination: string) {
    this.ssh = new Ssh(destination)
  }

  async #run(step: string, call: readonly string[], input?: Input): Promise<Facts> {
    return new Facts(await this.ssh.run(step, scriptOf(call), input))
  }

  async inspect(): Promise<HostState> {
    const host = await this.#run('reading its state', ['inspect_host'])
    const { configuration } = host
    const ticketFile = configuration?.ticket ?? TICKET_FILE
    const peer =
      configuration === undefined
        ? new Facts('')
        : await this.#run('reading the state of its peer', ['inspect_peer', configuration.data, ticketFile])
    return {
      machine: host.text('machine') ?? '',
      bootId: host.text('boot'),
      hasSystemd: host.has('systemd'),
      isActive: host.has('active'),
      isEnabled: host.has('enabled'),
      needsRestart: host.has('restart'),
      hasStore: peer.has('store'),
      checksum: host.text('checksum')?.split(' ')[0],
      release: host.release,
      root: host.text('root'),
      configuration,
      peer: peer.text('peer'),
      tickets: ['configured', 'delivered'].flatMap((name) => peer.text(name) || []),
      ticketFile
    }
  }

  async inspectAgent(): Promise<Pick<UnitFacts, 'grants'>> {
    const facts = await this.#run('reading its managed units', ['inspect_agent'])
    return { grants: facts.text('grants') }
  }

  /** @param account The account for hooks. By default, it is the unit's user. */
  async inspectUnit(unit: string, account = ''): Promise<UnitFacts> {
    const facts = await this.#run(`reading ${unit}`, ['inspect_unit', unit, account])
    const numbers = (name: string): number[] => (facts.text(name)?.match(/\d+/g) ?? []).map(Number)
    const lines = (name: string): string[] => facts.text(name)?.match(/.+/g) ?? []
    const installed = lines('installed')
    return {
      grants: facts.text('grants'),
      id: facts.text('id') ?? '',
      loadState: facts.text('load') ?? '',
      accountIds: numbers('ids'),
      account: {
        groups: facts.text('groups')?.match(/\S+/g) ?? [],
        isDynamic: facts.text('dynamic') === 'yes',
        hasSudo: facts.text('sudo') === 'yes'
      },
      ports: [...new Set(numbers('ports'))].sort((a, b) => a - b),
      libraries: lines('libraries'),
      installed: new Map(installed.map((line) => line.split(' ')).map(([, name, version]) => [name!, version!])),
      ownPackages: findOwnPackages({
        installed,
        owner: lines('owner'),
        runners: lines('runners'),
        listeners: lines('listeners'),
        mapped: lines('mapped'),
        relations: lines('relations')
      })
    }
  }

  async findCandidates(packages: readonly string[]): Promise<PackageOffer> {
    const facts = await this.#run('looking for newer packages', ['find_candidates', ...packages])
    return { candidates: parseCandidates(facts.text('policy') ?? ''), refreshFailure: facts.text('stale') }
  }

  async writeGrants(text: string): Promise<void> {
    await this.#run('listing its managed units', ['write_grants', String(Buffer.byteLength(text))], text)
  }

  async enableAgent(): Promise<void> {
    await this.#run('enabling the agent', ['enable_agent'])
  }

  async readBootId(): Promise<string | undefined> {
    return (await this.#run('reading its boot ID', ['identify_boot'])).text('boot')
  }

  /** Replaces a file atomically. */
  async writeFile(path: string, input: Uint8Array | string): Promise<void> {
    await this.#run(`writing ${path}`, ['write_file', path, String(Buffer.byteLength(input))], input)
  }

  /** Writes a ticket, and before it the roots that verify it, because the peer may have missed a key rotation (SPEC A10). */
  async writeTicket(state: HostState, ticket: Uint8Array | string, trust: Trust): Promise<void> {
    const present = attempt(() => openTrust(Buffer.from(state.root ?? '')))
    const version = present instanceof Refusal || present.fleet !== trust.fleet ? 1 : present.root.version
    if (version < trust.root.version) await this.writeFile(state.configuration!.root, encodeRoots(trust))
    await this.writeFile(state.ticketFile, ticket)
  }

  /** Installs a release alongside the one that is running. */
  async install(archive: string, checksum: string): Promise<Installed> {
    await this.writeFile(INSTALLER, readDeployFile('install'))
    const input = createReadStream(archive)
    const facts = await this.#run('installing the archive', ['install_release', checksum], input)
    return { name: facts.text('name')!, release: facts.release, packageError: facts.text('packages') }
  }

  /** Generates the peer's key on the host. The key never leaves the host, except in a backup. @returns The ID of the peer. */
  async createKey(ticketFile: string): Promise<string> {
    return (await this.#run("creating the peer's key", ['create_key', ticketFile])).text('peer')!
  }

  async readConfiguration(): Promise<Buffer> {
    return (await this.#run('reading the configuration', ['read_configuration'])).get('file')!
  }

  /** Replaces the configuration file, unless the installed release rejects the new contents. */
  async writeConfiguration(input: Uint8Array | string, needsRestart: boolean): Promise<void> {
    const call = ['write_configuration', String(Buffer.byteLength(input)), ...(needsRestart ? ['restart'] : [])]
    await this.#run('configuring the peer', call, input)
  }

  /** Starts the peer and enables it at boot. A running peer is restarted if its release or configuration has changed. */
  async start(): Promise<void> {
    await this.#run('starting the peer', ['start_peer'])
  }

  /** Stops the peer until `start` is called or the host boots. */
  async stop(): Promise<void> {
    await this.#run('stopping the peer', ['stop_peer'])
  }

  /** Stops the peer and its backup timer, and disables both at boot. */
  async disable(): Promise<void> {
    await this.#run('stopping the peer', ['disable_peer'])
  }

  /** Reverses `disable`. Unlike `start`, it never restarts a running peer. */
  async enable(): Promise<void> {
    await this.#run('starting the peer', ['enable_peer'])
  }

  /** Reboots the host without waiting for its turn. */
  async reboot(): Promise<void> {
    await this.#run('rebooting', ['reboot_host'])
  }

  /** Performs an action in the turn of the host's group. @param flags The options of `upstart maintain`. */
  async maintain(action: TurnAction, flags: readonly string[], done: readonly string[] = []): Promise<TurnResult> {
    const prefix = done.length === 0 ? [] : ['with_done', done.join(' ')]
    const facts = await this.#run('taking its turn', [...prefix, `${action}_in_turn`, ...flags])
    return JSON.parse(facts.text('turn')!) as TurnResult
  }

  /**
   * Lets a peer that has left the fleet rejoin it.
   * @returns The reason for the refusal, if there is one. For example, the peer may never have left.
   */
  async returnToFleet(data: string): Promise<string | undefined> {
    return (await this.#run('returning the peer to the fleet', ['return_peer', data])).text('refusal')
  }

  async enableBackups(): Promise<void> {
    await this.#run('enabling backups', ['enable_backups'])
  }

  /** Runs the nightly backup now, unless the host already has a backup. */
  async makeFirstBackup(): Promise<void> {
    await this.#run('making the first backup', ['make_first_backup'])
  }

  /** Backs up a stopped peer, for `sendBackup`. */
  async backUp(data: string): Promise<void> {
    await this.#run('backing up the peer', ['back_up', data])
  }

  /** Streams a backup as a tar archive. @param path The directory of the backup. By default, it is the one that `backUp` made. */
  sendBackup(path?: string): Source {
    return this.ssh.stream('reading the backup', scriptOf(['send_directory', ...(path === undefined ? [] : [path])]))
  }

  /** Unpacks a backup, for `restore`. */
  async receiveBackup(source: Source): Promise<ReceivedBackup> {
    const receiving = this.#run('receiving the backup', ['receive_backup'], source.output)
    let isSourceStopped = false
    const stopSource = (): void => {
      // If the source failed first, the receiver's failure is only a consequence, so report the source's error instead.
      isSourceStopped = !source.output.readableEnded
      source.stop()
    }
    const [sent, received] = await Promise.allSettled([source.ended, receiving.finally(stopSource)])
    if (sent.status === 'rejected' && !isSourceStopped) throw sent.reason
    if (received.status === 'rejected') throw received.reason
    const about = tryParseJson(received.value.text('about')!) as { peer?: string } | undefined
    return { peer: about?.peer, configuration: received.value.configuration! }
  }

  /**
   * Restores the received backup, including its configuration if it has one.
   * @param isFinal Whether the peer had stopped for good before the backup was made, so that no write is lost.
   * @returns The output of `upstart restore`.
   */
  async restore(data: string, isFinal: boolean, acceptsDamagedCode = false): Promise<string> {
    const call = ['restore_backup', data]
    if (isFinal) call.push('final')
    else if (acceptsDamagedCode) call.push('damaged')
    return (await this.#run('restoring the backup', call)).text('report')!
  }

  /** Renames the key of a peer that has moved, so that the old copy can never start. */
  async retireKey(data: string): Promise<void> {
    await this.#run('retiring the old peer', ['retire_key', data])
  }
}
