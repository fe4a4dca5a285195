/** Logs the causes that a listener withholds from its clients (SPEC Y8), so that operators can still find them. */
import type { Logger } from 'pino'
import type { Pinned } from '../config/http-address.ts'
import { RateLimit } from '../process-protocol/log-throttle.ts'

/** Clients retry, so the same cause is logged again only after this many milliseconds. */
const AGAIN_MS = 60_000
/** A cause may quote the URL of a request, so different causes are limited too. */
const CAUSES_PER_SECOND = 0.1
const CAUSES_AT_ONCE = 10

export type LogCause = (cause: string) => void

export function logWithheldCauses(pinned: Pinned, log: Logger): LogCause {
  const limit = new RateLimit(CAUSES_PER_SECOND, CAUSES_AT_ONCE)
  let last = { cause: '', at: Number.NEGATIVE_INFINITY }
  return (cause) => {
    const at = performance.now()
    const isRepeated = cause === last.cause && at - last.at < AGAIN_MS
    if (isRepeated || !limit.allows()) return
    last = { cause, at }
    log.warn({ listener: `${pinned.class}@${pinned.version}`, cause }, 'a request could not be served')
  }
}
