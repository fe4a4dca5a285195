/**
 * Accepts HTTP connections for clients of a version that is served by a simulation object rather than by the program (SPEC Y8).
 * Each request becomes a call on the object's chain, so refusals, faults and retired versions are handled as for any other
 * call.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import type { Value } from '../../../src/versions/author-api.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import type { HttpRequest } from '../../base/http/message.ts'
import { RequestConnection, type Respond } from '../../base/http/request-connection.ts'
import { forward, type Step } from '../../base/http/tunnel.ts'

/** Calls the `http` method of the version. */
type CallHttp = (step: Step) => Promise<Value>

export class RequestService {
  readonly #call: CallHttp
  readonly #server: Server
  /** The path of a Unix socket that only this user can access. It is relative, because socket paths are limited to about 100 bytes. */
  readonly #path = relative('', join(tmpdir(), `http-${randomUUID().slice(0, 8)}.sock`))
  #listening: Promise<unknown> | undefined
  /** Whether the version's code handles a whole request in one call. Code packed by earlier releases needs several calls per request. */
  #takesRequests: boolean | undefined

  constructor(call: CallHttp) {
    this.#call = call
    this.#server = createServer({ allowHalfOpen: true }, (socket) => {
      new RequestConnection(socket, (request, respond) => this.#answer(request, respond))
    })
  }

  /** Opens a new connection and returns it paused, so that nothing has been read from it. */
  async connect(): Promise<Socket> {
    this.#listening ??= once(this.#server.listen(this.#path), 'listening')
    await this.#listening
    const socket = connect(this.#path)
    socket.pause()
    await once(socket, 'connect')
    return socket
  }

  close(): void {
    this.#server.close()
    removeFile(this.#path)
  }

  #answer(request: HttpRequest, respond: Respond): Promise<unknown> {
    if (this.#takesRequests === true) return this.#call({ step: 'answer', request, respond })
    return this.#answerByCalls(request, respond)
  }

  async #answerByCalls(request: HttpRequest, respond: Respond): Promise<void> {
    this.#takesRequests ??= (await this.#call({ step: 'accepts' }).catch(() => false)) === true
    if (this.#takesRequests) await this.#answer(request, respond)
    else await respond(await forward(request, (step) => this.#call(step)))
  }
}
