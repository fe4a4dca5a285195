/** Listens for `upstart run` and `upstart tasks` (SPEC Y40). A peer opens the socket only once it has an application. */
import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { dirname } from 'node:path'
import { errorMessage } from '../../../../../src/error-codes.ts'
import { makeDirectories } from '../../../../base/files/directories.ts'
import { removeFile } from '../../../../base/files/removed-trees.ts'
import type { Resources } from '../../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../../peer/daemon/running-core.ts'
import type { StateUsers } from './state-users.ts'
import { TaskConnection } from './task-connection.ts'
import { holdSocketPath, socketFileOf } from './task-protocol.ts'

const RETRY_MS = 10_000

type TaskServerInit = Pick<Resources, 'options'> & Pick<RunningCore, 'upcalls'>

export class TaskServer {
  readonly #init: TaskServerInit
  readonly #users: StateUsers
  readonly #connections = new Set<TaskConnection>()
  readonly #opened = new DisposableStack()
  /** The earliest time at which the socket is opened, as a `performance.now` time. It is infinite while the socket is open. */
  #opensAt = 0

  constructor(init: TaskServerInit, users: StateUsers) {
    this.#init = init
    this.#users = users
    init.upcalls.on('settled', () => {
      if (performance.now() >= this.#opensAt && users.tasks.listApplications().length > 0) void this.#open()
    })
  }

  async #open(): Promise<void> {
    const { data, log } = this.#init.options
    this.#opensAt = Number.POSITIVE_INFINITY
    const server = createServer((socket) => {
      const connection = new TaskConnection(socket, this.#users)
      this.#connections.add(connection)
      socket.once('close', () => this.#connections.delete(connection))
    })
    try {
      await this.#listen(server, data)
      server.on('error', (error) => log.warn({ reason: error.message }, 'a connection of "upstart run" has failed'))
    } catch (error) {
      log.warn(
        { reason: errorMessage(error) },
        `${socketFileOf(data)} cannot be opened, so "upstart run" does not work`
      )
      if (!this.#opened.disposed) this.#opensAt = performance.now() + RETRY_MS
    }
  }

  async #listen(server: Server, data: string): Promise<void> {
    const file = socketFileOf(data)
    makeDirectories(dirname(file))
    // This process has the lock on the data directory, so the socket is that of a peer that was killed.
    removeFile(file)
    using opened = new DisposableStack()
    // The path must stay valid, because closing the server removes the socket by that path.
    const { path } = opened.use(holdSocketPath(data))
    opened.defer(() => server.close())
    await once(server.listen(path), 'listening')
    if (!this.#opened.disposed) this.#opened.use(opened.move())
  }

  /** Called once the tasks have ended, so that their callers get the results. */
  async close(): Promise<void> {
    this.#opensAt = Number.POSITIVE_INFINITY
    this.#opened.dispose()
    // The result of a task is queued a few promises after its end.
    if (this.#connections.size > 0) await new Promise(setImmediate)
    for (const connection of this.#connections) connection.close()
  }
}
