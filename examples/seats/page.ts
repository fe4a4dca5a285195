/** Streams the state of the hall to any number of browsers, while polling the group only once per second. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Declared } from 'upstart-peer/node'
import type Seats from './v1/seats.ts'
import type { Seat } from './v1/seats.ts'

const event = (name: string, value: unknown): string => `event: ${name}\ndata: ${JSON.stringify(value)}\n\n`

export class Hall {
  readonly #group: Declared<typeof Seats>
  readonly #browsers = new Set<ServerResponse>()
  seats = new Map<string, Seat>()
  #after: string | undefined

  constructor(group: Declared<typeof Seats>) {
    this.#group = group
  }

  /** Serves `new EventSource('/hall')`. It sends all seats first, and then each change. */
  connect(request: IncomingMessage, response: ServerResponse): void {
    response.writeHead(200, { 'content-type': 'text/event-stream' })
    response.write(event('all', Object.fromEntries(this.seats)))
    this.#browsers.add(response)
    request.on('close', () => this.#browsers.delete(response))
  }

  /** Fetches the changes and sends them to the browsers. Call this method once per second. */
  async update(): Promise<void> {
    const news = await this.#group.news(this.#after)
    if (news.listAgain) this.seats = await this.#list()
    for (const [seat, booking] of news.changed) this.seats.set(seat, booking)
    for (const seat of news.deleted) this.seats.delete(seat)
    this.#after = news.after
    if (news.listAgain) this.#send(event('all', Object.fromEntries(this.seats)))
    else if (news.changed.length + news.deleted.length > 0)
      this.#send(event('changed', { booked: Object.fromEntries(news.changed), free: news.deleted }))
    if (news.more) await this.update()
  }

  async #list(): Promise<Map<string, Seat>> {
    const seats = new Map<string, Seat>()
    for (let page = await this.#group.hall(); page.length > 0; page = await this.#group.hall(page.at(-1)![0]))
      for (const [seat, booking] of page) seats.set(seat, booking)
    return seats
  }

  #send(text: string): void {
    for (const browser of this.#browsers) browser.write(text)
  }
}
