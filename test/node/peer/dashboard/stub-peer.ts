/** Serves the real page and the real event stream for a status that a test controls, and can hang or drop its connections. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { ClassMatrix } from '../../../../node/peer/dashboard/matrix-endpoint.ts'
import type { PageFile } from '../../../../node/peer/dashboard/page-files.ts'
import type { ObservedPeer } from '../../../../node/peer/dashboard/readiness.ts'
import { Events } from '../../../../node/peer/dashboard/server-sent-events.ts'
import type { FleetEvent } from '../../../../node/peer/status/report/history.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { countsOf } from '../../../../node/peer/status/rollout/rollout-timeline.ts'

/** The core of a peer that has received nothing. */
export const EMPTY_CORE = {
  log: { head: {}, fork: [], entries: () => [], schema: { versions: () => [] } },
  statements: { all: () => [] },
  acceptances: [],
  directives: [],
  roots: { trust: { root: {}, roots: [] } },
  history: { upgrades: [] }
}

export class StubPeer {
  status: Status
  readonly events: FleetEvent[] = []
  matrices: ClassMatrix[] = []
  /** What becomes of a new request for the stream. */
  mode: 'serves' | 'hangs' | 'drops' | 'refuses' = 'serves'
  readonly streams = new Set<ServerResponse>()
  readonly #files: ReadonlyMap<string, PageFile>
  readonly #stream: Events
  readonly #server = createServer((request, response) => this.#respond(request, response))

  constructor(files: ReadonlyMap<string, PageFile>, status: Status) {
    this.status = status
    this.#files = files
    const timeline = { samples: [{ at: Date.parse(status.at) - 60_000, objects: countsOf(status.tally) }] }
    const peer = { core: EMPTY_CORE, timeline, status: () => this.status, events: () => this.events }
    this.#stream = new Events(peer as unknown as ObservedPeer, { intervalMs: 20, heartbeatMs: 100 })
  }

  /** @returns the address of the page */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`
  }

  /** The open streams stay open, and never deliver anything again. */
  hang(): void {
    this.mode = 'hangs'
    for (const stream of this.streams) stream.cork()
  }

  disconnect(mode: 'drops' | 'refuses'): void {
    this.mode = mode
    for (const stream of this.streams) stream.destroy()
  }

  close(): void {
    this.#stream.close()
    this.#server.close().closeAllConnections()
  }

  #respond(request: IncomingMessage, response: ServerResponse): void {
    const file = this.#files.get(request.url!)
    if (file !== undefined) response.setHeader('content-type', file.type).end(file.bytes)
    else if (request.url === '/api/matrix') response.end(JSON.stringify(this.matrices))
    else if (this.mode === 'drops') response.destroy()
    else if (this.mode === 'refuses') response.writeHead(401).end()
    else if (this.mode === 'serves') this.#subscribe(request, response)
  }

  #subscribe(request: IncomingMessage, response: ServerResponse): void {
    this.streams.add(response)
    response.once('close', () => this.streams.delete(response))
    this.#stream.add(request, response, () => true)
  }
}
