/**
 * Lets all steps of a command share one ssh connection to a host (SPEC C64). A firewall such as `ufw limit ssh` refuses the sixth
 * connection in 30 seconds, and a password or a security key would be asked for at each one.
 *
 * The connection is an OpenSSH master. If the user's configuration provides one, that master is used and left alone. Otherwise the
 * master has its socket in a private directory, and both are removed when this process ends, even by SIGKILL.
 */

import { spawn, spawnSync } from 'node:child_process'
import { accessSync, constants, mkdtempSync } from 'node:fs'
import type { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { type Refusal, toRefusal } from '../../../../src/errors.ts'

/**
 * The path of a socket has at most 103 bytes, of which ssh needs 17 for a temporary suffix. In an option, ssh also gives a meaning
 * to spaces, quotes and `%`.
 */
const USABLE_PARENT = /^\/[\w./-]{0,55}$/
/** An idle master exits by itself after this time, in case its watchdog has been killed too. */
const MAX_IDLE = '1h'
const CLOSE_TIMEOUT_MS = 5000
/** `ufw limit` counts refused attempts too, so it would never admit a client that keeps trying more than five times in 30 seconds. */
const RECONNECT_MS = 8000

/** Stops the masters whose sockets are in the directory `$1`, and removes it. */
const CLOSE = `for socket in "$1"/*; do [ -S "$socket" ] && ssh -F /dev/null -S "$socket" -O exit -- host & done; wait; rm -rf "$1"`

function isUsableParent(path: string): boolean {
  try {
    accessSync(path, constants.W_OK)
    return USABLE_PARENT.test(path)
  } catch {
    // The next candidate is tried.
    return false
  }
}

/** @returns null if this machine has no place for sockets, so that each step has to connect by itself */
function makeSocketDirectory(): string | null {
  const parent = [tmpdir(), '/tmp'].find(isUsableParent)
  if (parent === undefined) return null
  const directory = mkdtempSync(join(parent, 'upstart-ssh-'))
  // The watchdog reads the end of its input when this process has gone. It needs no signal handlers here, which would change how
  // each command reacts to an interruption.
  const watchdog = spawn('/bin/sh', ['-c', `read -r _; ${CLOSE}`, 'sh', directory], {
    cwd: '/',
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore']
  })
  watchdog.unref()
  ;(watchdog.stdin as Socket).unref()
  process.once('exit', () => {
    const { status } = spawnSync('/bin/sh', ['-c', CLOSE, 'sh', directory], {
      stdio: 'ignore',
      timeout: CLOSE_TIMEOUT_MS
    })
    if (status === 0) watchdog.kill()
  })
  return directory
}

/** What a connection needs from the system's `ssh`. */
export interface SshClient {
  /** Returns the user's settings for the destination, by their names in lower case. */
  readSettings(): Promise<ReadonlyMap<string, string>>
  /** Whether a master listens at the user's `ControlPath`. */
  hasMaster(): Promise<boolean>
  /** Logs in with these settings, and runs nothing. @throws Refusal `Unreachable` */
  logIn(settings: readonly string[]): Promise<void>
}

/** The connection of this process to one destination. Steps that begin at the same time wait for the same login. */
export class SshConnection {
  static readonly #all = new Map<string, SshConnection>()
  static #directory: string | null | undefined

  readonly #socketName = String(SshConnection.#all.size)
  #opened: Promise<string[] | null> | undefined
  #failedAt = Number.NEGATIVE_INFINITY
  /** The failures behind a proxy since the last login, by what ssh itself has said. */
  readonly #explained = new Map<string, Promise<Refusal>>()

  static to(destination: string): SshConnection {
    return SshConnection.#all.getOrInsertComputed(destination, () => new SshConnection())
  }

  /** @returns The settings with which ssh uses the connection, or null if it cannot be shared. */
  open(client: SshClient): Promise<string[] | null> {
    this.#opened ??= this.#connect(client)
    return this.#opened
  }

  /** Makes the next step connect again, as it must after a reboot of the host. */
  noteFailure(): void {
    this.#opened = undefined
    this.#failedAt = performance.now()
  }

  /** Waits until a failed connection may be tried again. */
  async awaitRetry(): Promise<void> {
    const remainingMs = this.#failedAt + RECONNECT_MS - performance.now()
    if (remainingMs > 0) await delay(remainingMs)
  }

  async #connect(client: SshClient): Promise<string[] | null> {
    const user = await client.readSettings()
    const hasPath = user.has('controlpath')
    // With "ControlMaster yes", ssh would ignore the master that is running.
    if (hasPath && (await client.hasMaster())) return ['ControlMaster=no']
    const persists = hasPath && user.get('controlmaster') === 'auto' && user.get('controlpersist') !== 'no'
    const settings = persists ? [] : this.#chooseOwnSettings()
    if (settings === null) return null
    const hasProxy = user.has('proxyjump') || user.has('proxycommand')
    await client.logIn(settings).catch(async (failure: Refusal) => {
      throw hasProxy ? await this.#explain(client, failure) : failure
    })
    this.#explained.clear()
    return settings
  }

  /**
   * With `ControlPersist`, ssh discards the stderr of a jump host or a `ProxyCommand`, so a plain login has to show the cause. That
   * happens once for each failure, because a command that waits for a reboot must stay below the rate limit.
   */
  #explain(client: SshClient, failure: Refusal): Promise<Refusal> {
    const logInPlainly = () => client.logIn(['ControlPath=none', 'BatchMode=yes']).then(() => failure, toRefusal)
    return this.#explained.getOrInsertComputed(failure.problem, logInPlainly)
  }

  /** With `auto`, a step that finds the master gone starts the next one. */
  #chooseOwnSettings(): string[] | null {
    SshConnection.#directory ??= makeSocketDirectory()
    if (SshConnection.#directory === null) return null
    const socket = join(SshConnection.#directory, this.#socketName)
    return ['ControlMaster=auto', `ControlPath=${socket}`, `ControlPersist=${MAX_IDLE}`]
  }
}
