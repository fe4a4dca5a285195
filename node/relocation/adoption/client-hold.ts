/**
 * Keeps clients away from a port while it changes hands (SPEC Z4). The kernel drops their packets, and they send them again: they wait,
 * where a closed port would refuse them. The rules belong to a process of nft, which ends with this one, so a crash leaves none behind.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { connectionsOn, isPortTaken } from '../../os/listening-ports.ts'

const POLL_MS = 10
/** Users other than root often lack these in their PATH. */
const SYSTEM_PATH = '/usr/sbin:/sbin'

export class ClientHold {
  readonly #port: number
  readonly #table: string
  readonly #nft: ChildProcessWithoutNullStreams
  readonly #ended: Promise<void>
  /** Why nft has not done what it was told. */
  readonly #failure: Promise<string>
  #said = ''
  #isReleased = false

  private constructor(port: number) {
    this.#port = port
    this.#table = `inet upstart_adopt_${process.pid}`
    // Without a home it writes no history, and in a session of its own Ctrl-C does not reach it.
    const env = { PATH: `${process.env['PATH']}:${SYSTEM_PATH}`, HOME: '/nonexistent' }
    const nft = spawn('nft', ['--interactive'], { env, detached: true })
    this.#nft = nft
    this.#ended = new Promise((resolve) => nft.once('close', () => resolve()))
    this.#failure = new Promise((resolve) => {
      nft.once('error', ({ message }) => resolve(message))
      nft.stderr.once('data', (text: Buffer) => resolve(text.toString().split('\n')[0]!))
      nft.once('close', () => resolve('it has ended'))
    })
    // Its end is reported by the next command.
    nft.stdin.on('error', () => undefined)
    nft.stdout.on('data', (text: Buffer) => {
      this.#said += text
    })
  }

  /** Holds nobody yet. @throws Refusal if this host or user cannot hold clients */
  static async prepare(port: number): Promise<ClientHold> {
    const hold = new ClientHold(port)
    const table = hold.#table
    await hold.#command(
      `add table ${table} { flags owner; }; add chain ${table} held { type filter hook input priority 0; }`,
      'hook input'
    )
    return hold
  }

  /** Connections that are open go on. */
  async holdNew(): Promise<void> {
    await this.#drop('new', 'tcp flags & (syn | ack) == syn')
  }

  /**
   * Leaves the service without requests for a time, in which it can answer and write. Open connections get that time first, to end by
   * themselves. Of those that stay, requests are held, too; acknowledgements pass, so that answers arrive.
   *
   * @returns how many connections have stayed
   */
  async holdAll(ms: number): Promise<number> {
    await this.holdNew()
    for (const end = performance.now() + ms; performance.now() < end && connectionsOn(this.#port) > 0; )
      await pause(POLL_MS)
    await this.#drop('open', 'tcp flags & psh == psh')
    await pause(ms)
    return connectionsOn(this.#port)
  }

  /** Releases the clients when a program listens for them, or when the time is over. */
  async releaseWhenOpen(boundMs: number): Promise<void> {
    const end = performance.now() + boundMs
    while (!this.#isReleased && performance.now() < end && !(await isPortTaken(this.#port))) await pause(POLL_MS)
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

  /** nft says nothing of a success, so the table is listed after it. @param expected in that list */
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
      fix: 'it needs root, nftables and Linux 5.12; or leave it out'
    })
  }
}
