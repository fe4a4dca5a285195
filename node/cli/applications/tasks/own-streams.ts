/** Connects the standard streams, the terminal and the signals of this process to a task (SPEC Y40). */
import { spawnSync } from 'node:child_process'
import { fstatSync } from 'node:fs'
import type { Readable } from 'node:stream'
import { openStandardInput } from '../../../base/os/shared-descriptors.ts'
import { forwardStream, type OutputName, type WindowSize } from '../../../peer/process-protocol/command.ts'
import type { IpcChannel } from '../../../peer/process-protocol/ipc.ts'
import type { RunRequest } from '../../../platform/applications/daemon/tasks/task-protocol.ts'

const FORWARDED: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2']

const readSize = (): WindowSize => ({ rows: process.stdout.rows ?? 0, columns: process.stdout.columns ?? 0 })

function isSameFile(one: number, other: number): boolean {
  const a = fstatSync(one, { bigint: true })
  const b = fstatSync(other, { bigint: true })
  return a.dev === b.dev && a.ino === b.ino
}

export interface OwnStreamsInit {
  /** Whether stdout is reserved for the result, so that all output of the task goes to stderr. */
  isJson: boolean
  /** Called if the task must not go on: after a signal before its start, a hangup of the terminal, or an error of stdin. */
  giveUp(cause: NodeJS.Signals | Error): void
}

/** Disposing it restores the terminal. */
export class OwnStreams implements Disposable {
  readonly setting: Pick<RunRequest, 'terminal' | 'terminalType' | 'isMerged'>
  readonly #init: OwnStreamsInit
  readonly #changes = new DisposableStack()
  /** Undefined until the task has started. */
  #task: IpcChannel | undefined

  constructor(init: OwnStreamsInit) {
    this.#init = init
    // A terminal changes line ends, so a command whose output is redirected must not get one.
    const hasTerminal = !init.isJson && process.stdin.isTTY && process.stdout.isTTY
    const type = /^[\w.+-]{1,64}$/.exec(process.env['TERM'] ?? '')?.[0]
    this.setting = {
      isMerged: init.isJson || isSameFile(1, 2),
      ...(hasTerminal && { terminal: readSize(), terminalType: type })
    }
    for (const name of FORWARDED)
      this.#listen(process, name, () =>
        this.#task === undefined ? init.giveUp(name) : this.#task.notify('signal', name)
      )
  }

  #listen(emitter: NodeJS.EventEmitter, event: string, listener: () => void): void {
    emitter.on(event, listener)
    this.#changes.defer(() => emitter.off(event, listener))
  }

  /** Resolves with false if nobody reads the stream anymore. */
  write(name: OutputName, bytes: Uint8Array): Promise<boolean> {
    const stream = this.#init.isJson ? process.stderr : process[name]
    return new Promise((resolve) => stream.write(bytes, (error) => resolve(error == null)))
  }

  /** Until now, stdin has been left alone, because ssh may have had questions. */
  attach(task: IpcChannel): void {
    this.#task = task
    if (this.setting.terminal !== undefined) this.#takeTerminal(task)
    const input = openStandardInput()
    this.#changes.defer(() => input.destroy())
    this.#forwardInput(input, task).catch((error: Error) => {
      // The task must not mistake input that was cut short for its end.
      if (!this.#changes.disposed) this.#init.giveUp(error)
    })
  }

  #takeTerminal(task: IpcChannel): void {
    process.stdin.setRawMode(true)
    // Node's raw mode still turns every "\n" into "\r\n", which the task's terminal has already done where it is wanted.
    spawnSync('stty', ['-opost'], { stdio: ['inherit', 'ignore', 'ignore'] })
    const resize = (): void => task.notify('resize', readSize())
    this.#listen(process.stdout, 'resize', resize)
    resize()
  }

  async #forwardInput(input: Readable, task: IpcChannel): Promise<void> {
    const send = (bytes: Uint8Array): Promise<boolean> =>
      task.request('write', bytes).then(
        (isWritten) => isWritten === true,
        () => false
      )
    await forwardStream(input, send)
    // In raw mode, Ctrl-D is a byte like any other, so the input ends only with a hangup.
    if (input.readableEnded && this.setting.terminal !== undefined) this.#init.giveUp('SIGHUP')
    else task.notify('end-input')
  }

  [Symbol.dispose](): void {
    // This also reverses `stty`, because Node restores the settings that it found.
    if (process.stdin.isRaw) process.stdin.on('error', () => undefined).setRawMode(false)
    this.#changes.dispose()
  }
}
