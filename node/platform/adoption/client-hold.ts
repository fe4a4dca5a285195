/**
 * Holds back clients during the handover of a port. An nftables rule drops their packets, so they retransmit and wait
 * instead of being refused by a closed port. The rules are owned by an `nft` child process that exits with this process, so a
 * crash leaves no rules behind.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { connectionsOn, isPortTaken } from '../../base/os/listening-ports.ts'
import { pollUntil } from '../../base/os/polling.ts'

const POLL_MS = 10
/** These directories are often missing from the PATH of non-root users. */
const SYSTEM_PATH = '/usr/sbin:/sbin'

export class ClientHold {
  readonly #port: number
  readonly #table: string
  readonly #nft: ChildProcessWithoutNullStreams
  readonly #ended: Promise<void>
  /** Resolves with the reason if nft fails or exits. */
  readonly #failure: Promise<string>
  #said = ''
  #isReleased = false

  private constructor(port: number) {
    this.#port = port
    this.#table = `inet upstart_adopt_${process.pid}`
    // Omit HOME, so that nft writes no history file. Run nft in a separate session to protect it from Ctrl-C.
    const env = { PATH: `${process.env['PATH']}:${SYSTEM_PATH}`, HOME: '/nonexistent' }
    const nft = spawn('nft', ['--interactive'], { env, detached: true })
    this.#nft = nft
    this.#ended = new Promise((resolve) => nft.once('close', () => resolve()))
    this.#failure = new Promise((resolve) => {
      nft.once('error', ({ message }) => resolve(message))
      nft.stderr.once('data', (text: Buffer) => resolve(text.toString().split('\n')[0]!))
      nft.once('close', () => resolve('nft has exited'))
    })
    // Ignore write errors. If nft has exited, the next command reports that.
    nft.stdin.on('error', () => undefined)
    nft.stdout.on('data', (text: Buffer) => {
      this.#said += text
    })
  }

  /** Creates the nftables table without holding any clients yet. @throws Refusal if this host or user cannot use nftables */
  static async prepare(port: number): Promise<ClientHold> {
    const hold = new ClientHold(port)
    const table = hold.#table
    await hold.#command(
      `add table ${table} { flags owner; }; add chain ${table} held { type filter hook input priority 0; }`,
      'hook input'
    )
    return hold
  }

  /** Holds new connections. Established connections are not affected. */
  async holdNew(): Promise<void> {
    await this.#drop('new', 'tcp flags & (syn | ack) == syn')
  }

  /**
   * Holds all requests, so that the service can finish its responses and writes. Established connections first get `ms` to
   * close. Requests on the remaining connections are then held for another `ms`. ACKs still pass, so that responses can be
   * delivered.
   * @returns the number of connections that are still open
   */
  async holdAll(ms: number): Promise<number> {
    await this.holdNew()
    await pollUntil(() => connectionsOn(this.#port) === 0, POLL_MS, ms)
    await this.#drop('open', 'tcp flags & psh == psh')
    await pause(ms)
    return connectionsOn(this.#port)
  }

  /** Releases the clients as soon as a program listens on the port, or after `boundMs`. */
  async releaseWhenOpen(boundMs: number): Promise<void> {
    await pollUntil(() => this.#isReleased || isPortTaken(this.#port), POLL_MS, boundMs)
    await this.release()
  }

  async release(): Promise<void> {
    this.#isReleased = true
    this.#nft.stdin.end()
    await this.#ended
  }

  async #drop(name: string, packets: string): Promise<void> {
    const comment = `comment "${name} connections"`
    await this.#command(`add rule ${this.#table} held tcp dport ${this.#port} ${packets} drop ${comment}`, comment)
  }

  /**
   * Runs an nft command. nft prints nothing on success, so the table is listed afterwards.
   * @param expected a string that must appear in the listing
   */
  async #command(line: string, expected: string): Promise<void> {
    const { stdin, stdout } = this.#nft
    const listed = Promise.withResolvers<undefined>()
    const look = (): void => {
      if (this.#said.includes(expected)) listed.resolve(undefined)
    }
    stdout.on('data', look)
    stdin.write(`${line}\nlist table ${this.#table}\n`)
    const failure = await Promise.race([listed.promise, this.#failure])
    stdout.off('data', look)
    if (failure === undefined) return
    await this.release()
    throw new Refusal('Usage', `--hold: nft cannot hold the clients of port ${this.#port} (${failure})`, {
      fix: 'run as root with nftables on Linux 5.12 or later, or omit --hold'
    })
  }
}
