/**
 * Sends recorded requests to an object in a rehearsal (SPEC Q34), as their clients did: one after another, on connections of their version.
 * Credentials come from a file, or from the answers of the copy, which has sessions and tokens of its own.
 */
import { request } from 'node:http'
import { buffer } from 'node:stream/consumers'
import type { ObjectProcess } from '../../host-protocol/host.ts'
import { filledIn, placeholdersIn, type RecordedRequest, readBody, valueIn } from '../../http1/recorded-request.ts'

/** What the requests made of one state of one version. */
export type Statuses = ReadonlyMap<RecordedRequest, number>

interface Answer {
  status: number
  cookies: readonly string[]
  body: Buffer
}

const TIMEOUT_MS = 30_000
/** For a connection that broke. */
const NO_ANSWER = 0

export class RequestPlayer {
  readonly #requests: readonly RecordedRequest[]
  readonly #credentials: Readonly<Record<string, string | undefined>>
  /** Answers that give clients their credentials. */
  readonly #sources: ReadonlySet<string>
  /** Credentials that neither the file nor an answer had. Requests with them were left out. */
  readonly lacking = new Set<string>()

  constructor(requests: readonly RecordedRequest[], credentials: Readonly<Record<string, string | undefined>>) {
    this.#requests = requests
    this.#credentials = credentials
    this.#sources = new Set(requests.flatMap(({ given }) => Object.values(given).map(({ answer }) => answer)))
  }

  /** @param served class and version of each link of the process */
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
    // Credentials are read from the answers, which are plain without it.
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
  /** Of them, those that were answered before, and are refused now. */
  refused: number
  /** One of these, as a sentence; null if there is none. */
  example: string | null
}

const isRefused = (status: number): boolean => status < 100 || status >= 400

/** @param before undefined for requests that the old version could not get: what was recorded counts */
export function compareStatuses(before: Statuses, after: Statuses): PlayedRequests {
  const wrong: string[] = []
  for (const [one, status] of after) {
    const was = before.get(one) ?? one.status
    if (!isRefused(status) || isRefused(was)) continue
    const how = status === NO_ANSWER ? 'no answer' : status
    wrong.push(`${one.method} ${one.target} at version ${one.version}: ${how} in place of ${was}`)
  }
  return { played: after.size, refused: wrong.length, example: wrong[0] ?? null }
}
