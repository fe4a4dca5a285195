/** The daemon's handle on a command that runs in the environment of an application's version (SPEC Y37). */
import type { Socket } from 'node:net'
import { constants } from 'node:os'
import { z } from 'zod'
import type { AttachedCommand, Attachment, CommandExit, WindowSize } from '../process-protocol/command.ts'
import { within } from '../process-protocol/deadlines.ts'
import { type Handlers, MAX_ERROR_LENGTH } from '../process-protocol/ipc.ts'
import type { HostedProcess } from './hosted-process.ts'

/** The time that the hosted process gets, beyond the command's own, to report a stop. */
const STOP_MARGIN_MS = 3_000

const exitSchema = z.object({
  code: z.int().min(0).max(255).nullable(),
  signal: z.enum(Object.keys(constants.signals) as NodeJS.Signals[]).nullable(),
  reason: z.string().transform((text) => text.slice(0, MAX_ERROR_LENGTH)),
  isInterrupted: z.boolean(),
  ranMs: z.number().min(0).optional(),
  lacksCode: z.boolean().optional()
})
const outputSchema = z.tuple([z.enum(['stdout', 'stderr']), z.instanceof(Uint8Array)])

/** Returns the handler for the output of an attached command. */
export const outputHandlers = (attachment: Attachment | undefined): Handlers =>
  attachment === undefined ? {} : { output: (args) => attachment.output(...outputSchema.parse(args)) }

/** Takes the place of each line that may quote a row, everywhere but in the object's log file (SPEC Q42). */
export const withholdOutput = (): string => 'its output may quote rows, so only "upstart logs" shows it'

const describeWithoutOutput = ({ code, signal }: CommandExit): string =>
  `it ${code === null ? `was killed by ${signal ?? 'a signal'}` : `exited with code ${code}`}; ${withholdOutput()}`

/** A command that has started. Its hosted process is killed when it exits, and takes all remaining descendants along. */
export class ChildCommand implements AttachedCommand {
  readonly ended: Promise<CommandExit>
  readonly mask: AttachedCommand['mask']
  readonly #hosted: HostedProcess
  readonly #mayQuoteRows: boolean
  #isOver = false
  #stopped: Promise<{ isKilled: boolean }> | undefined

  constructor(hosted: HostedProcess, mayQuoteRows = false) {
    this.#mayQuoteRows = mayQuoteRows
    this.#hosted = hosted
    this.mask = hosted.mask
    this.ended = this.#watch()
  }

  async #watch(): Promise<CommandExit> {
    const hosted = this.#hosted
    // The request fails only if the hosted process has exited, which is reported by its `ended`.
    const reported = await this.#ask('wait').catch(() => undefined)
    this.#isOver = true
    const exit = exitSchema.safeParse(reported).data
    // The processes that a stopping command has left behind get the rest of its time.
    if (exit !== undefined) await this.#stopped
    await hosted.kill('its command has exited')
    // A command that has not run has no output, and its reason is the peer's own.
    if (exit?.ranMs !== undefined && this.#mayQuoteRows) return { ...exit, reason: describeWithoutOutput(exit) }
    if (exit !== undefined) return { ...exit, reason: hosted.mask(exit.reason) }
    return { code: null, signal: null, reason: await hosted.ended, isInterrupted: hosted.interrupted }
  }

  #ask(method: string, ...args: unknown[]): Promise<unknown> {
    return this.#hosted.conversation.request('command', method, ...args)
  }

  #tell(method: string, ...args: unknown[]): void {
    this.#hosted.conversation.notify('command', method, ...args)
  }

  async stop(graceMs: number, signal: NodeJS.Signals = 'SIGTERM'): Promise<{ isKilled: boolean }> {
    this.#stopped ??= this.#stop(graceMs, signal)
    await this.ended
    return await this.#stopped
  }

  async #stop(graceMs: number, signal: NodeJS.Signals): Promise<{ isKilled: boolean }> {
    const late = new Error('it did not stop in time')
    try {
      const stopped = await within(this.#ask('stop', graceMs, signal), graceMs + STOP_MARGIN_MS, () => late)
      return z.object({ isKilled: z.boolean() }).parse(stopped)
    } catch (error) {
      await this.#hosted.kill((error as Error).message)
      return { isKilled: error === late }
    }
  }

  async kill(reason: string): Promise<void> {
    await this.#hosted.kill(reason)
    await this.ended
  }

  pids(): Promise<number[]> {
    return this.#hosted.pids()
  }

  accept(): Promise<Socket | undefined> {
    return this.#hosted.connect(0).catch((error: unknown) => (this.#isOver ? undefined : Promise.reject(error)))
  }

  /** A command that has exited reads no more input. */
  write(bytes: Uint8Array): Promise<boolean> {
    return this.#ask('write', bytes).then(
      (isWritten) => isWritten === true,
      () => false
    )
  }

  endInput(): void {
    this.#tell('endInput')
  }

  resize(size: WindowSize): void {
    this.#tell('resize', size)
  }

  signal(name: NodeJS.Signals): void {
    this.#tell('signal', name)
  }
}
