/**
 * Reads and changes the secrets files and the permissions of one host (SPEC C68). A real host is reached over ssh, and a practice peer
 * on this machine. Both run the steps in `scripts/deploy/secrets.sh`. The contents of a file are only ever sent on stdin.
 */
import { spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { isSystemError } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { OrderMark } from '../../../../src/overlay/protocol/turn.ts'
import { missingPermissions } from '../../../../src/upgrade/permissions.ts'
import { writeWhole } from '../../../base/files/whole-file.ts'
import { listInvalidVariables, locateSecrets, parseVariables } from '../../../library/program/host-variables.ts'
import type { Configuration } from '../../../peer/config/settings.ts'
import { editConfiguration } from '../../../platform/hosts/host-settings.ts'
import { Facts, RemoteHost, scriptOf } from '../../../platform/hosts/remote-host.ts'
import { awaitProgram, Ssh } from '../../../platform/hosts/ssh/ssh.ts'
import { type FleetContext, type FleetHost, peerOfHost } from '../../context/context-file.ts'
import { LocalPeer } from '../../practice/local-peer.ts'

/** A file, and the variables that it must set. */
export interface WantedSecrets {
  file: string
  names: readonly string[]
}

/** What a host has of the things that a service needs. */
export interface Provisions {
  settings: Pick<Configuration, 'allow' | 'sandbox'>
  /** What is wrong with the secrets file, as a clause. */
  fault: string | undefined
}

export interface SecretsState {
  /** Why writing the file could change another one. The other fields are then unknown. */
  hazard: string | undefined
  /** The service for which the file was written last. A file that was copied by hand has none. */
  owner: string | undefined
  checksum: string | undefined
  hasPrevious: boolean
  /** Whether the file has changed, and the service may still run with the earlier one. */
  isPending: boolean
  /** Whether the file is pending, and the service worked until it got that file. */
  isOnTrial: boolean
  /** Whether the file is pending, and its restart has been ordered and is not known to have failed. */
  isOrdered: boolean
  /** Whether the file equals the previous one, because the last change has been taken back. */
  isRestored: boolean
}

const toState = (facts: Facts): SecretsState => ({
  hazard: facts.text('unsafe')?.replaceAll('\n', ', and '),
  owner: facts.text('owner'),
  checksum: facts.text('checksum'),
  hasPrevious: facts.has('previous'),
  isPending: facts.has('pending'),
  isOnTrial: facts.has('trial'),
  isOrdered: facts.has('ordered'),
  isRestored: facts.has('restored')
})

/** Returns the names to which an environment file gives no value that a peer can use. */
export function listUnset(contents: Buffer, names: readonly string[]): string[] {
  const found = parseVariables(contents.toString())
  const invalid = listInvalidVariables(contents)
  return names.filter((name) => !Object.hasOwn(found, name) || invalid.includes(name))
}

const describeAbsence = (file: string): string => `${file} is missing`
const describeUnreadable = (file: string): string => `the peer cannot read ${file}`
const describeUnset = (file: string, unset: readonly string[]): string | undefined =>
  unset.length === 0 ? undefined : `${file} does not set ${unset.join(', ')}`

/** The methods take the path that the service file names. They throw a Refusal if the host cannot be reached or a step fails. */
export abstract class SecretsHost {
  readonly listed: FleetHost
  /** The group that may read the files, or an empty string if the peer runs as their owner. */
  readonly #group: string

  protected constructor(listed: FleetHost, group: string) {
    this.listed = listed
    this.#group = group
  }

  /** Returns whether the host's peer is running. @throws Refusal if the host has another peer than the listed one */
  abstract identify(): Promise<{ isRunning: boolean }>
  /** Changes nothing, and asks the operator nothing. */
  abstract readProvisions(secrets: WantedSecrets | undefined): Promise<Provisions>
  /** Returns what is wrong with the previous file. */
  abstract findPreviousFault(secrets: WantedSecrets): Promise<string | undefined>
  /** Lets the peer's services read a file. The peer reloads that setting by itself. */
  abstract allow(file: string): Promise<void>
  /** Returns where the host has a file. */
  protected abstract locate(file: string): string
  protected abstract run(step: string, script: string, input?: Uint8Array): Promise<string>

  protected async call(step: string, words: readonly string[], input?: Uint8Array): Promise<Facts> {
    return new Facts(await this.run(step, scriptOf(words, 'secrets.sh'), input))
  }

  async inspect(file: string): Promise<SecretsState> {
    return toState(await this.call(`examining ${file}`, ['inspect_secrets', this.locate(file)]))
  }

  /** Returns the numbers, from 1, of the lines that the host's file has too. The host compares them, so no value leaves it. */
  async findLines(file: string, lines: readonly string[]): Promise<Set<number>> {
    const facts = await this.call(
      `comparing ${file}`,
      ['find_lines', this.locate(file)],
      Buffer.from(`${lines.join('\n')}\n`)
    )
    return new Set(facts.text('lines')?.match(/\d+/g)?.map(Number))
  }

  /** Keeps the file from becoming the previous one. @param hasWorked whether the service worked until it got the file */
  async distrust(file: string, hasWorked: boolean): Promise<void> {
    await this.call(`marking ${file}`, ['distrust_secrets', this.locate(file), hasWorked ? 'trial' : ''])
  }

  /** @param isWorking whether the service has just been seen to work with its present file */
  async write(file: string, service: string, contents: Uint8Array, isWorking = false): Promise<SecretsState> {
    const words = ['write_secrets', this.locate(file), this.#group, service, String(contents.length)]
    if (isWorking) words.push('works')
    return toState(await this.call(`writing ${file}`, words, contents))
  }

  async restorePrevious(file: string): Promise<SecretsState> {
    return toState(
      await this.call(`restoring ${file}`, ['restore_secrets', this.locate(file), this.#group, 'previous'])
    )
  }

  /** Reverses `restorePrevious`, unless that has been confirmed. */
  async restoreDisplaced(file: string): Promise<void> {
    await this.call(`restoring ${file}`, ['restore_secrets', this.locate(file), this.#group, 'displaced'])
  }

  async noteRestart(file: string): Promise<void> {
    await this.call('preparing the restart', ['note_restart', this.locate(file)])
  }

  /** Lets one restart order pass offline members (S53). The peer reads the mark when that order arrives. */
  async markOrder(file: string, { run, sequence }: Pick<OrderMark, 'run' | 'sequence'>): Promise<void> {
    await this.call('preparing the restart', ['mark_order', this.locate(file), this.#group, `${run} ${sequence}`])
  }

  /** Records that no process of the service has older secrets. */
  async confirm(file: string): Promise<void> {
    await this.call(`confirming ${file}`, ['confirm_secrets', this.locate(file)])
  }
}

const isAllowed = (file: string, allowed: readonly string[]): boolean =>
  missingPermissions({ files: [file] }, allowed).length === 0

class SshSecrets extends SecretsHost {
  readonly #remote: RemoteHost
  /** The peer's permissions, once `identify` has read them. A reinstalled host has none, and gets them with its backup. */
  #allowed: readonly string[] | undefined

  constructor(listed: FleetHost, destination: string) {
    super(listed, 'upstart-peer')
    this.#remote = new RemoteHost(destination)
  }

  async identify(): Promise<{ isRunning: boolean }> {
    const { peer, isActive, configuration } = await this.#remote.inspect()
    // A host that has lost its disk has no peer until `host replace` has restored it.
    if (peer !== undefined && peer !== peerOfHost(this.listed))
      throw new Refusal('HostFailed', `${this.listed.ssh} no longer has the peer ${this.listed.name}`)
    this.#allowed = configuration?.allow
    return { isRunning: isActive && peer !== undefined }
  }

  override async write(...given: Parameters<SecretsHost['write']>): Promise<SecretsState> {
    if (this.#allowed === undefined) await this.call('creating the account of the peer', ['prepare_empty_host'])
    return await super.write(...given)
  }

  readProvisions(secrets: WantedSecrets | undefined): Promise<Provisions> {
    return readOverSsh(new Ssh(this.#remote.ssh.destination, true), secrets)
  }

  async findPreviousFault({ file, names }: WantedSecrets): Promise<string | undefined> {
    return (await readOverSsh(this.#remote.ssh, { file: `${file}.previous`, names })).fault
  }

  async allow(file: string): Promise<void> {
    if (this.#allowed === undefined || isAllowed(file, this.#allowed)) return
    // The list is read again, because the restarts on other hosts may have taken long.
    const { allow } = (await readOverSsh(this.#remote.ssh, undefined)).settings
    const contents = editConfiguration(await this.#remote.readConfiguration(), {
      allow: [...new Set([...allow, file])]
    })
    if (contents !== undefined) await this.#remote.writeConfiguration(contents, false)
  }

  protected locate(file: string): string {
    return file
  }

  protected run(step: string, script: string, input?: Uint8Array): Promise<string> {
    return this.#remote.ssh.run(step, script, input)
  }
}

export async function readOverSsh(ssh: Ssh, secrets: WantedSecrets | undefined): Promise<Provisions> {
  const words = ['inspect_needs', ...(secrets === undefined ? [] : [secrets.file, ...secrets.names])]
  const facts = new Facts(await ssh.run('reading its permissions', scriptOf(words, 'secrets.sh')))
  return { settings: facts.configuration!, fault: secrets && findFault(facts, secrets.file) }
}

function findFault(facts: Facts, file: string): string | undefined {
  if (facts.has('absent')) return describeAbsence(file)
  if (facts.has('unreadable')) return describeUnreadable(file)
  return describeUnset(file, facts.text('unset')!.match(/\w+/g) ?? [])
}

class PracticeSecrets extends SecretsHost {
  readonly #peer: LocalPeer

  constructor(listed: FleetHost, peer: LocalPeer) {
    super(listed, '')
    this.#peer = peer
  }

  async identify(): Promise<{ isRunning: boolean }> {
    return { isRunning: await this.#peer.isRunning() }
  }

  async readProvisions(secrets: WantedSecrets | undefined): Promise<Provisions> {
    const fault = secrets && findLocalFault(locateSecrets(secrets.file, this.#peer.secrets), secrets)
    return { settings: await this.#peer.readSettings(), fault }
  }

  async findPreviousFault({ file, names }: WantedSecrets): Promise<string | undefined> {
    return findLocalFault(`${this.locate(file)}.previous`, { file: `${file}.previous`, names })
  }

  async allow(file: string): Promise<void> {
    const { allow } = await this.#peer.readSettings()
    if (isAllowed(file, allow)) return
    await writeWhole(
      this.#peer.file,
      Buffer.from(editConfiguration(this.#peer.readFile(), { allow: [...allow, file] })!)
    )
  }

  protected locate(file: string): string {
    return join(this.#peer.secrets, basename(file))
  }

  protected async run(step: string, script: string, input?: Uint8Array): Promise<string> {
    const child = spawn('/bin/sh', ['-ec', script])
    // A script that exits early breaks this pipe, and its exit code tells why.
    child.stdin.on('error', () => child.stdin.destroy()).end(input)
    const refuse = (_: unknown, message: string) => new Refusal('HostFailed', `${step} failed: ${message}`)
    const [output] = await Promise.all([text(child.stdout), awaitProgram(child, refuse)])
    return output
  }
}

function findLocalFault(path: string, { file, names }: WantedSecrets): string | undefined {
  if (!existsSync(path)) return describeAbsence(file)
  try {
    return describeUnset(file, listUnset(readFileSync(path), names))
  } catch (error) {
    if (isSystemError(error)) return describeUnreadable(file)
    throw error
  }
}

/** Returns undefined if the context file does not say how to reach the host. */
export function openSecretsHost(context: FleetContext, listed: FleetHost): SecretsHost | undefined {
  if (listed.ssh !== undefined) return new SshSecrets(listed, listed.ssh)
  const peer = new LocalPeer(context.pathOf(listed.name))
  return existsSync(peer.data) ? new PracticeSecrets(listed, peer) : undefined
}
