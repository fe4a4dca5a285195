/**
 * Runs the real command line, and holds every command to law 5. Commands run in this process, which saves a second of CPU time
 * each, unless they must be killed or need the environment of a host.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type * as Package from '../../../node/base/startup/package.ts'
import type * as CommandLine from '../../../node/cli/command-line.ts'
import type { Connect, Connection } from '../../../node/cli/connection.ts'
import type * as Client from '../../../node/client.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { CHECKOUT, importFromCheckout } from './checkout.ts'
import { type CommandResult, judgeCommand } from './command-law.ts'
import { NODE_FLAGS } from './episode.ts'
import { holdsWithin } from './patience.ts'
import type { Trace } from './trace.ts'

const { run } = await importFromCheckout<typeof CommandLine>('node/cli/command-line.ts')
const { createClient } = await importFromCheckout<typeof Client>('node/client.ts')
const { RELEASE } = await importFromCheckout<typeof Package>('node/base/startup/package.ts')

/** This is far more than the time limits that the operator passes with `--for`. */
const HANG_MS = 150_000

const connectAnew: Connect = (root, peers, credentials) => createClient({ root, peers, credentials })

/** Most announcements of steps come before `deploy` has changed anything, so a kill after them would show little. */
const countLines = (output: string): number => output.split('\n').filter((line) => !line.startsWith('> ')).length

export class Commands {
  readonly #trace: Trace
  /** The connection for polling the status, since a handshake costs more than the status itself. */
  #polling: { peers: string; connection: Connection; close(): Promise<void> } | undefined

  constructor(trace: Trace) {
    this.#trace = trace
  }

  run(...args: string[]): Promise<CommandResult> {
    return this.#run(args, connectAnew)
  }

  #run(args: string[], connect: Connect): Promise<CommandResult> {
    return this.#judge(args, (result) => {
      const out = (text: string | Uint8Array): void => {
        result.output += text
      }
      const onAnswer = ({ json }: Pick<CommandResult, 'json'>): void => {
        result.json = json
      }
      return run(args, { connect, release: RELEASE, terminal: { out, error: out, onAnswer } })
    })
  }

  /** Runs a command that the episode cannot do without. */
  async require(...args: string[]): Promise<void> {
    const { code, output } = await this.run(...args)
    if (code !== 0) throw new Error(`"upstart ${args.join(' ')}" has failed: ${output}`)
  }

  /** Runs a command as a process of its own. @param lines the number of lines of output after which the command is killed */
  spawn(args: string[], environment: NodeJS.ProcessEnv, lines = Number.POSITIVE_INFINITY): Promise<CommandResult> {
    return this.#judge(args, async (result) => {
      const program = join(CHECKOUT, 'node/bin/upstart.js')
      const child = spawn(process.execPath, [...NODE_FLAGS, program, ...args], {
        env: { ...process.env, ...environment },
        stdio: ['ignore', 'pipe', 'pipe']
      })
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', (text) => {
          result.output += text
          if (countLines(result.output) > lines) child.kill('SIGKILL')
        })
      const [code] = await once(child, 'close')
      return code ?? (child.killed ? 'killed' : 128)
    })
  }

  /** Returns undefined if no peer responds. */
  async status(): Promise<Status | undefined> {
    const { code, output } = await this.#run(['status', '--json'], this.#connectOnce)
    if (code !== 0) await this.#stopPolling()
    return code === 0 ? JSON.parse(output.trim().split('\n').at(-1)!) : undefined
  }

  /** Asks the peer that has given the last status. */
  async readManifest(hash: string): Promise<Manifest> {
    return (await this.#polling!.connection.upgrade(hash)).envelope.content
  }

  readonly #connectOnce: Connect = async (root, peers, credentials) => {
    if (this.#polling?.peers === String(peers)) return this.#polling.connection
    await this.#stopPolling()
    const connection = await connectAnew(root, peers, credentials)
    this.#polling = { peers: String(peers), connection, close: connection.close.bind(connection) }
    return Object.assign(connection, { close: async () => undefined })
  }

  async #stopPolling(): Promise<void> {
    await this.#polling?.close()
    this.#polling = undefined
  }

  async #judge(args: string[], start: (result: CommandResult) => Promise<number | 'killed'>): Promise<CommandResult> {
    const result: CommandResult = { args, code: 'hangs', output: '' }
    const isQuiet = args.includes('--json')
    if (!isQuiet) this.#trace.note(`$ upstart ${args.join(' ')}`)
    const hang = holdsWithin(HANG_MS, () => result.code !== 'hangs').then(() => 'hangs' as const)
    result.code = await Promise.race([start(result), hang])
    if (!isQuiet || result.code !== 0) this.#trace.note(`${args[0]} ends (${result.code}):\n${result.output}`)
    this.#trace.report(judgeCommand(result))
    return result
  }
}
