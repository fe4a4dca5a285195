/** Lets a hosted program call other objects. The program sends each call as an HTTP request to a Unix socket. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Server } from 'node:http'
import type { CallRequest, ObjectContext } from '../../../src/versions/author-api.ts'
import { createServer } from '../../base/http/node-http.ts'
import { HttpError, refusedProblem, sendProblem } from '../../base/http/problem.ts'
import { disconnectSignal, performCall, readBody } from './http-call.ts'

/** Runs a function in the async context of a call that the program is handling. */
type InContext = <T>(code: () => T) => T

/**
 * The server behind that socket. It tracks the incoming calls that the program is handling, so that each outgoing call runs in
 * the context of the incoming call that caused it.
 */
export class OutgoingCalls {
  readonly #context: ObjectContext
  readonly #calls: Readonly<Record<string, number>>
  /** The contexts of the calls that the program is currently handling, by call id, oldest first. */
  readonly #running = new Map<string, InContext>()
  #server: Server | null = null

  constructor(context: ObjectContext, calls: Readonly<Record<string, number>>) {
    this.#context = context
    this.#calls = calls
  }

  async listen(path: string): Promise<void> {
    const server = createServer((request, response) => {
      const [, className = '', method] = /^\/call\/(\w+)\/(\w+)$/.exec(request.url ?? '') ?? []
      const version = this.#calls[className]
      const isKnown = method !== undefined && version !== undefined
      if (request.method !== 'POST' || !isKnown) {
        const known = Object.keys(this.#calls).join(', ')
        const detail = `send POST /call/SERVICE/METHOD, where SERVICE is listed under "calls" in upgrade.ts (${known})`
        if (isKnown) return sendProblem(response, { status: 405, title: 'Usage', detail }, { allow: 'POST' })
        return sendProblem(response, { status: 404, title: 'NoSuchMethod', detail })
      }
      const inContext = this.#contextOf(request.headers['upstart-within'])
      const called = { class: className, version, method }
      const answer = async () => {
        const asked = { headers: request.headers, body: await readBody(request), signal: disconnectSignal(response) }
        const call = ({ class: _, args, ...target }: CallRequest) =>
          inContext(() => this.#context.call(className, method, args, target))
        const { type, body } = await performCall(called, call, asked)
        response.writeHead(200, { 'content-type': type }).end(body)
      }
      answer().catch((error: Error) => {
        if (error instanceof HttpError) return sendProblem(response, error.problem)
        const named = error.name === 'Error' ? {} : { title: error.name }
        sendProblem(response, refusedProblem(error) ?? { status: 500, ...named, detail: error.message })
      })
    })
    this.#server = server
    await new Promise<void>((resolve, reject) => server.once('error', reject).listen(path, resolve))
  }

  close(): void {
    this.#server?.close()
    this.#server?.closeAllConnections()
  }

  /** Runs `serve` for an incoming call. Outgoing calls that the program makes in the meantime inherit that call's id, deadline and lock. */
  async during<T>(callId: string, serve: () => Promise<T>): Promise<T> {
    const inContext = AsyncLocalStorage.snapshot()
    this.#running.set(callId, inContext)
    try {
      return await serve()
    } finally {
      if (this.#running.get(callId) === inContext) this.#running.delete(callId)
    }
  }

  /**
   * Finds the incoming call named by the `upstart-within` header. Without the header, the most recent call is assumed, since it
   * may hold the object's lock (SPEC V6).
   */
  #contextOf(within: string | string[] | undefined): InContext {
    const known = within === undefined ? [...this.#running.values()].at(-1) : this.#running.get(String(within))
    return known ?? ((code) => code())
  }
}
