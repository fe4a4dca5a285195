/**
 * Replays recorded HTTP requests against an object during a rehearsal (SPEC Q34). Requests are sent one at a time, each to the
 * version that its client used. Credentials come from a file or from earlier responses, because the rehearsed copy of the
 * service issues its own sessions and tokens.
 */
import { request } from 'node:http'
import { buffer } from 'node:stream/consumers'
import type { ObjectProcess } from '../../host-protocol/host.ts'
import { filledIn, placeholdersIn, type RecordedRequest, readBody, valueIn } from '../../http1/recorded-request.ts'

/** The HTTP status that each request got in one replay. */
export type Statuses = ReadonlyMap<RecordedRequest, number>

interface Answer {
  status: number
  cookies: readonly string[]
  body: Buffer
}

const TIMEOUT_MS = 30_000
/** The status that is recorded when there was no response. */
const NO_ANSWER = 0

/**
 * Replays the same list of requests any number of times. Credentials that are taken from responses last for only one replay,
 * whereas `lacking` accumulates across all replays.
 */
export class RequestPlayer {
  readonly #requests: readonly RecordedRequest[]
  readonly #credentials: Readonly<Record<string, string | undefined>>
  /** The ids of the requests whose responses gave clients their credentials. */
  readonly #sources: ReadonlySet<string>
  /** The credentials that neither the file nor a response supplied. Requests that need them were skipped. */
  readonly lacking = new Set<string>()

  constructor(requests: readonly RecordedRequest[], credentials: Readonly<Record<string, string | undefined>>) {
    this.#requests = requests
    this.#credentials = credentials
    this.#sources = new Set(requests.flatMap(({ given }) => Object.values(given).map(({ answer }) => answer)))
  }

  /**
   * Sends the requests for the served versions, and returns their statuses.
   * @param served the class and version of each link in the process
   */
  async play(
    process: ObjectProcess,
    served: readonly { className: string; version: number }[],
    progress: (share: number) => void
  ): Promise<Statuses> {
    process.serve()
    const statuses = new Map<RecordedRequest, number>()
    const answers = new Map<string, Answer>()
    for (const [at, one] of this.#requests.entries()) {
      if (!served.some(({ className, version }) => className === one.class && version === one.version)) continue
      const headers = this.#headersOf(one, answers)
      if (headers === undefined) continue
      const answer = await send(process, one, headers).catch(() => ({
        status: NO_ANSWER,
        cookies: [],
        body: Buffer.of()
      }))
      statuses.set(one, answer.status)
      if (this.#sources.has(one.id)) answers.set(one.id, answer)
      progress((at + 1) / this.#requests.length)
    }
    return statuses
  }

  #headersOf({ headers, given }: RecordedRequest, answers: ReadonlyMap<string, Answer>): string[] | undefined {
    const valueFor = (name: string): string | undefined => {
      const source = given[name]
      const answer = source && answers.get(source.answer)
      return this.#credentials[name] ?? (answer && valueIn(source, answer))
    }
    // Drop Accept-Encoding, so that responses are uncompressed and credentials can be read from them.
    const sent = headers.filter(([name]) => !/^accept-encoding$/i.test(name))
    const filled = sent.map(([name, value]) => [name, filledIn(value, valueFor)] as const)
    if (filled.every(([, value]) => value !== undefined)) return filled.flat() as string[]
    for (const [, value] of sent)
      for (const name of placeholdersIn(value)) if (valueFor(name) === undefined) this.lacking.add(name)
    return undefined
  }
}

async function send(
  process: ObjectProcess,
  { version, method, target, body }: RecordedRequest,
  headers: string[]
): Promise<Answer> {
  const socket = await process.connect(version)
  try {
    const bytes = readBody(body)
    const length = bytes === undefined ? [] : ['content-length', String(bytes.length)]
    const answered = Promise.withResolvers<Answer>()
    const sent = request({
      createConnection: () => socket,
      method,
      path: target,
      headers: [...headers, ...length, 'connection', 'close'],
      signal: AbortSignal.timeout(TIMEOUT_MS)
    })
    sent.once('error', answered.reject)
    sent.once('response', (response) => {
      const { statusCode = NO_ANSWER, headers: received } = response
      buffer(response).then(
        (found) => answered.resolve({ status: statusCode, cookies: received['set-cookie'] ?? [], body: found }),
        answered.reject
      )
    })
    sent.end(bytes)
    return await answered.promise
  } finally {
    socket.destroy()
  }
}

export interface PlayedRequests {
  played: number
  /** The number of replayed requests that succeeded before and fail now. */
  refused: number
  /** A description of one such request, or null if there is none. */
  example: string | null
}

const isRefused = (status: number): boolean => status < 100 || status >= 400

/** Counts the requests that succeeded before and fail now. A request that is missing from `before` is compared with its recorded status. */
export function compareStatuses(before: Statuses, after: Statuses): PlayedRequests {
  const wrong: string[] = []
  for (const [one, status] of after) {
    const was = before.get(one) ?? one.status
    if (!isRefused(status) || isRefused(was)) continue
    const how = status === NO_ANSWER ? 'no response' : status
    wrong.push(`${one.method} ${one.target} at version ${one.version}: ${how} instead of ${was}`)
  }
  return { played: after.size, refused: wrong.length, example: wrong[0] ?? null }
}
