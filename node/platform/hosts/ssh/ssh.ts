/**
 * Runs shell scripts as root on other hosts with the system's `ssh`, so that the user's configuration, agent and known hosts
 * apply (SPEC C64). All scripts for one host share a connection.
 *
 * Nothing is known about the remote login. Its shell may be csh or fish, which quote differently from sh, so the command line is
 * a constant that all shells read alike, and the script is sent on stdin. Its startup files may print anything, so the script's
 * output is enclosed in a random marker, and everything outside the markers is discarded.
 */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { Duplex, PassThrough, type Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { Refusal } from '../../../../src/errors.ts'
import { type RemedyCommand, system } from '../../../../src/remedy.ts'
import { quoteWords } from '../../../../src/shell-words.ts'
import { MarkedOutput } from './marked-output.ts'
import { type SshClient, SshConnection } from './ssh-connection.ts'

/** The exit code with which ssh reports its own failures, as opposed to those of the remote command. */
const SSH_FAILED = 255
/** Like scp, this overrides the settings that are meant for interactive logins. */
const SETTINGS = [
  'RemoteCommand=none',
  'RequestTTY=no',
  'ForwardX11=no',
  'ClearAllForwardings=yes',
  'PermitLocalCommand=no',
  'ConnectTimeout=15',
  'ServerAliveInterval=15'
]
const MAX_OUTPUT_CHARACTERS = 1_000_000
const SHOWN_LINES = 8
const CHANGED_KEY = /^Host key for .* has changed/m
/** Extends PATH, because non-interactive shells and sudo may omit the directories of `runuser` and of our own programs. */
const PREAMBLE = 'PATH=/usr/local/bin:$PATH:/usr/sbin:/sbin; cd /; umask 022'
/** Runs one base64-encoded line from stdin. `read` consumes nothing after the line, so the rest is the input of that code. */
const LOADER = ['sh', '-c', 'read -r code && eval "$(echo "$code" | base64 -d)"']

/** A program whose output is read while it runs. */
export interface Source {
  output: Readable
  /** Rejects if the program fails. */
  ended: Promise<unknown>
  stop(): void
}

/** A script that reads and writes while it runs. */
export interface Dialogue extends Omit<Source, 'output'> {
  stream: Duplex
}

/**
 * Starts an ssh that survives the signals of a terminal, so that the caller can pass them on. ssh and its `ProxyJump` leave a signal
 * alone that they find ignored. The client of a master does not, so it has to be detached from the terminal.
 */
const spawnIgnoringSignals = (args: readonly string[], detached = false): ChildProcessWithoutNullStreams =>
  spawn('/bin/sh', ['-c', 'trap "" INT QUIT TERM HUP; exec ssh "$@"', 'ssh', ...args], { detached })

/** A master keeps the streams of a killed client open until the remote command ends. */
function kill(child: ChildProcessWithoutNullStreams, signal?: NodeJS.Signals): void {
  child.kill(signal)
  for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy()
}

export type Input = Readable | Uint8Array | string

/** Returns the two lines that precede a script's input. The first line becomes root, and the second line runs the script. */
function encodeScript(step: string, script: string, marker: string): string {
  // The step is an argument only so that sudo's log says what was done.
  const asRoot = `set -- ${quoteWords([...LOADER, 'upstart', step])}; [ "$(id -u)" -eq 0 ] || set -- sudo -n "$@"; exec "$@"`
  const marked = `set -e --; ${PREAMBLE}; printf ${marker}; printf ${marker} >&2\n(\n${script}\n)\nprintf ${marker}`
  return [asRoot, marked].map((code) => `${Buffer.from(code).toString('base64')}\n`).join('')
}

function collect(stream: Readable): () => string {
  let text = ''
  stream.setEncoding('utf8').on('data', (part: string) => {
    text = (text + part).slice(-MAX_OUTPUT_CHARACTERS)
  })
  return () => text
}

/**
 * Waits for a program to exit, and throws if it fails.
 * @param refuse Builds the error from the exit code and the last lines of stderr.
 * @param marker If stderr contains this string, only what follows it is reported.
 */
export async function awaitProgram(
  child: ChildProcessWithoutNullStreams,
  refuse: (code: number | null, message: string) => Refusal,
  marker?: string
): Promise<void> {
  const errors = collect(child.stderr)
  const [code] = (await once(child, 'close').catch((cause: Error) => {
    throw new Refusal('Usage', `${child.spawnfile} cannot be started: ${cause.message}`, { fix: 'install it', cause })
  })) as [number | null]
  if (code === 0) return
  const own = marker === undefined ? errors() : errors().split(marker).at(-1)!
  // The client of a master says nothing when the connection breaks.
  const isCut = code === SSH_FAILED && marker !== undefined
  const silence = isCut ? 'the connection was lost' : `exit code ${code}`
  throw refuse(code, own.trim().split('\n').slice(-SHOWN_LINES).join('\n') || silence)
}

export class Ssh {
  readonly destination: string
  readonly #settings: readonly string[]
  readonly #connection: SshConnection

  /**
   * @param destination `[user@]host` or `ssh://[user@]host[:port]`. A user other than root needs sudo without a password.
   * @param isBatch whether to fail instead of asking for a password or about an unknown host key
   */
  constructor(destination: string, isBatch = false) {
    // A destination that starts with a dash would be read as an ssh option, and some options run commands.
    if (!/^[\w[][\w@.:/%[\]-]*$/.test(destination))
      throw new Refusal('Usage', `${destination} is not a valid ssh destination`, { fix: 'write it like root@shop-1' })
    this.destination = destination
    this.#settings = isBatch ? [...SETTINGS, 'BatchMode=yes'] : SETTINGS
    this.#connection = SshConnection.to(destination)
  }

  /** The host part of the destination, which may be an alias from the user's ssh configuration. */
  get alias(): string {
    const host = this.destination.replace(/^.*@|^ssh:\/\//, '')
    return (this.destination.startsWith('ssh://') ? host.replace(/:\d+$/, '') : host).replace(/^\[|\]$/g, '')
  }

  /** Returns a command line with which the user can run a short script as root on the host. @param script It must not contain quotes. */
  commandFor(script: string): RemedyCommand {
    const remote = /^(ssh:\/\/)?root@/.test(this.destination) ? script : `sudo sh -c "${script}"`
    return system`ssh ${this.destination} ${remote}`
  }

  /** Returns the host name or IP address that ssh connects to after applying the user's configuration. */
  async resolveHost(): Promise<string> {
    return (await this.#readSettings()).get('hostname') ?? this.alias
  }

  /** Call this between the attempts to reach a host that is down, so that they stay below the rate limit of its firewall. */
  awaitRetry(): Promise<void> {
    return this.#connection.awaitRetry()
  }

  /**
   * Runs a script as root on the host.
   * @param step What the script does, such as "starting the peer". It is used in error messages.
   * @returns The script's stdout.
   * @throws Refusal `Unreachable` if ssh fails, and `HostFailed` if the script fails.
   */
  async run(step: string, script: string, input: Input = ''): Promise<string> {
    const { stdin, output, ended, stop } = this.#start(step, script)
    const text = collect(output)
    let unreadInput: Error | undefined
    if (typeof input === 'string' || input instanceof Uint8Array) stdin.end(input)
    else {
      input.pipe(stdin)
      input.on('error', (error) => {
        unreadInput = error
        stop()
      })
    }
    await ended.catch((error: unknown) => {
      throw unreadInput ?? error
    })
    await finished(output)
    return text()
  }

  /** Starts a script and streams its output, which may be large or endless. */
  stream(step: string, script: string): Source {
    const { stdin, ...source } = this.#start(step, script)
    stdin.end()
    return source
  }

  /** Starts a script whose stdin and stdout carry a protocol with its own flow control. Other output may follow its last message. */
  connect(step: string, script: string): Dialogue {
    const { stdin, output, ended, stop: stopScript } = this.#start(step, script, true)
    const stream = new Duplex({
      allowHalfOpen: false,
      read: () => undefined,
      write: (chunk, _, done) => void stdin.write(chunk, () => done()),
      destroy: (error, done) => {
        stdin.end()
        done(error)
      }
    })
    output.on('data', (chunk) => stream.push(chunk)).on('end', () => stream.push(null))
    const stop = (): void => {
      stopScript()
      stream.destroy()
    }
    return { stream, ended, stop }
  }

  /** The streams can be used at once, although the script starts only when the connection is open. */
  #start(step: string, script: string, isDialogue = false): Source & { stdin: PassThrough } {
    const marker = `@${randomUUID()}@`
    const stdin = new PassThrough()
    const output = new MarkedOutput(marker, !isDialogue)
    let child: ChildProcessWithoutNullStreams | undefined
    let isStopped = false
    const stop = (): void => {
      isStopped = true
      if (child !== undefined) kill(child, isDialogue ? 'SIGKILL' : 'SIGTERM')
      output.destroy()
    }
    const failed = (message: string): Refusal =>
      new Refusal('HostFailed', `${this.destination}: ${step} failed: ${message}`, {
        fix: output.hasBegun
          ? 'fix the cause, and run this command again'
          : 'log in as root or as a user with passwordless sudo, with an account that may run commands'
      })
    const refuse = (code: number | null, message: string): Refusal => {
      if (code !== SSH_FAILED) return failed(message)
      if (!isStopped) this.#connection.noteFailure()
      return this.#unreachable(message)
    }
    const execute = async (): Promise<void> => {
      const shared = await this.#connection.open(this.#clientFor(isDialogue)).catch((error: unknown) => {
        this.#connection.noteFailure()
        output.end()
        throw error
      })
      if (isStopped) throw failed('it was stopped before it began')
      const args = [...this.#argumentsWith(shared ?? []), quoteWords(LOADER)]
      child = isDialogue ? spawnIgnoringSignals(args, shared !== null) : spawn('ssh', args)
      // A script that exits early breaks this pipe. The error is ignored, because the exit code is more informative.
      child.stdin.on('error', () => child!.stdin.destroy())
      child.stdin.write(encodeScript(step, script, marker))
      stdin.pipe(child.stdin)
      child.stdout.pipe(output)
      await awaitProgram(child, refuse, marker)
      // A forced command, or a login script that exits, can succeed without running anything.
      if (!output.hasBegun) throw failed('the login ended without running the command')
    }
    return { stdin, output, ended: execute(), stop }
  }

  #argumentsWith(settings: readonly string[]): string[] {
    return [...[...this.#settings, ...settings].flatMap((setting) => ['-o', setting]), '--', this.destination]
  }

  #clientFor(isDialogue: boolean): SshClient {
    return {
      readSettings: () => this.#readSettings(),
      hasMaster: async () => {
        // With "ControlMaster yes", ssh would ignore the request, and log in.
        const check = spawn('ssh', ['-O', 'check', ...this.#argumentsWith(['ControlMaster=no'])], { stdio: 'ignore' })
        return (await once(check, 'exit'))[0] === 0
      },
      logIn: async (settings) => {
        const args = [...this.#argumentsWith(settings), 'exit']
        await this.#readOutput(isDialogue ? spawnIgnoringSignals(args) : spawn('ssh', args))
      }
    }
  }

  async #readSettings(): Promise<Map<string, string>> {
    const output = await this.#readOutput(spawn('ssh', ['-G', ...this.#argumentsWith([])]))
    return new Map([...output.matchAll(/^(\w+) (.+)$/gm)].map(([, name, value]) => [name!, value!]))
  }

  /** Throws only if ssh itself fails. An account that cannot run commands is reported by the first step, which can name the fix. */
  async #readOutput(child: ChildProcessWithoutNullStreams): Promise<string> {
    const output = collect(child.stdout)
    child.stdin.end()
    await awaitProgram(child, (_, message) => this.#unreachable(message)).catch((error: unknown) => {
      const hasLoggedIn = child.pid !== undefined && child.exitCode !== null && child.exitCode !== SSH_FAILED
      if (!hasLoggedIn) throw error
    })
    return output()
  }

  #unreachable(message: string): Refusal {
    // The last lines of ssh's long warning make no sense without the first ones.
    if (CHANGED_KEY.test(message))
      return new Refusal('Unreachable', `${this.destination} cannot be reached, because its host key has changed`, {
        fix: `if you have reinstalled the host, run "ssh ${this.destination}", which says how to remove the old key, and then run this command again`
      })
    return new Refusal('Unreachable', `${this.destination} cannot be reached: ${message}`, {
      fix: `check that "ssh ${this.destination}" works, and run this command again`
    })
  }
}

export const toSource = (child: ChildProcessWithoutNullStreams, ended: Promise<unknown>): Source => ({
  output: child.stdout,
  ended,
  stop: () => kill(child)
})
