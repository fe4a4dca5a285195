/** The peer's end of one connection from `upstart run` or `upstart tasks` (SPEC Y40). A task never outlives its connection. */
import type { Socket } from 'node:net'
import { Refusal } from '../../../../../src/errors.ts'
import type { AttachedCommand } from '../../../../peer/process-protocol/command.ts'
import type { IpcChannel } from '../../../../peer/process-protocol/ipc.ts'
import type { StateUsers } from './state-users.ts'
import {
  bytesSchema,
  endRequestSchema,
  type Listing,
  MISSED_PINGS,
  openChannel,
  type RunRequest,
  type RunResult,
  runRequestSchema,
  serviceRequestSchema,
  signalSchema,
  windowSizeSchema
} from './task-protocol.ts'

export class TaskConnection {
  readonly #socket: Socket
  readonly #users: StateUsers
  readonly #channel: IpcChannel
  readonly #closed = new AbortController()
  #hasRun = false
  #command: AttachedCommand | undefined

  constructor(socket: Socket, users: StateUsers) {
    this.#socket = socket
    this.#users = users
    const objectOf = (request: unknown): string => users.tasks.resolve(serviceRequestSchema.parse(request).service)
    const handlers = {
      list: ([request]: unknown[]) => users.list(objectOf(request)),
      end: ([request]: unknown[]) => this.#end(objectOf(request), endRequestSchema.parse(request).number),
      'ignore-open': ([request]: unknown[]) => {
        users.ignoreHolders(objectOf(request))
        return users.list(objectOf(request))
      },
      run: ([request]: unknown[]) => this.#run(runRequestSchema.parse(request)),
      write: ([bytes]: unknown[]) => this.#command?.write(bytesSchema.parse(bytes)) ?? false,
      'end-input': () => this.#command?.endInput(),
      resize: ([size]: unknown[]) => this.#command?.resize(windowSizeSchema.parse(size)),
      signal: ([name]: unknown[]) => this.#command?.signal(signalSchema.parse(name)),
      ping: () => undefined
    }
    this.#channel = openChannel(socket, handlers, () => this.#closed.abort())
  }

  /** Sends the responses that are queued, and closes the connection. */
  close(): void {
    this.#channel.finish()
    this.#socket.unref()
  }

  async #end(object: string, number: number): Promise<Listing> {
    const task = this.#users.tasks.of(object).find(({ facts }) => facts.number === number)
    await task?.end('an operator has run "upstart tasks --end"')
    return { ...this.#users.list(object), hasEnded: task !== undefined }
  }

  async #run(request: RunRequest): Promise<RunResult> {
    if (this.#hasRun) throw new Refusal('Malformed', 'a connection can run only one task')
    this.#hasRun = true
    if (request.pingMs !== undefined) this.#expectPings(request.pingMs)
    const channel = this.#channel
    const closed = this.#closed.signal
    // Output can overtake the report of the start, but the caller must first take over its terminal and its signals.
    const announced = Promise.withResolvers<void>()
    const task = await this.#users.tasks.start(request, {
      closed,
      onWaiting: (reason) => channel.notify('waiting', reason),
      output: async (name, bytes) => {
        await announced.promise
        return await channel.request('output', name, bytes).then(
          (isWritten) => isWritten === true,
          () => false
        )
      }
    })
    const hangUp = (): void => void task.end('its connection has closed', 'SIGHUP')
    if (closed.aborted) hangUp()
    else closed.addEventListener('abort', hangUp)
    try {
      this.#command = await task.started
      channel.notify('started')
    } finally {
      announced.resolve()
    }
    return await task.result
  }

  /** sshd may need hours to notice that its client has vanished. Ticks are counted, so that a stall of this process is no silence. */
  #expectPings(pingMs: number): void {
    let missed = 0
    this.#socket.on('data', () => {
      missed = 0
    })
    const timer = setInterval(() => {
      missed += 1
      if (missed >= MISSED_PINGS) this.#channel.end('the caller has stopped sending pings')
    }, pingMs).unref()
    this.#closed.signal.addEventListener('abort', () => clearInterval(timer))
  }
}
