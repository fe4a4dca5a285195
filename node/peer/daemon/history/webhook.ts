/**
 * Makes one attempt to post a notification (SPEC C81). The URLs of the receiver and of a proxy are secrets, so a result quotes
 * neither of them, nor any message from the network layer or the receiver.
 */

import type { IncomingMessage } from 'node:http'
import { errorCode } from '../../../../src/error-codes.ts'
import type { PlacedRefusal } from '../../../../src/errors.ts'
import { MAX_SHORT_FILE_BYTES, readBounded } from '../../../base/files/bounded-file.ts'
import { isNotifyUrl, type NotifyFormat } from '../../config/notify-target.ts'
import { DISTANT_HOST } from '../../network/address-strings.ts'
import { formatBody, recogniseFormat } from './chat-formats.ts'
import { findRefusal, mayRefuseInBody, withConfirmation } from './chat-refusals.ts'
import { isProxyException } from './proxy-exceptions.ts'

/** These statuses reject the message itself, so a retry would only block the messages behind it. */
const REJECTIONS: ReadonlySet<number> = new Set([400, 413, 415, 422])
/** A refusal is short, so the rest of a body is not read. */
const MAX_READ_BYTES = 8 * 1024

export interface Webhook {
  /** A URL, or the absolute path of a file that contains the URL. */
  target: string
  format: NotifyFormat
  /** The variables that select a proxy. */
  environment: NodeJS.ProcessEnv
}

export interface Attempt {
  isDelivered: boolean
  /** What has happened, as a clause. */
  text: string
  isFinal?: boolean
  retryAfterMs?: number
}

/** Reads both forms of RFC 9110, section 10.2.3. A date is compared with the receiver's own clock, if the response shows it. */
export function readRetryAfterMs({ 'retry-after': value = '', date = '' }: IncomingMessage['headers']): number {
  if (/^\d+(\.\d+)?$/.test(value)) return 1000 * Number(value)
  // The obsolete format of asctime() names no zone.
  const parse = (text: string): number => Date.parse(text.endsWith('GMT') ? text : `${text} GMT`)
  return Math.max(0, parse(value) - (parse(date) || Date.now())) || 0
}

/** Returns the variables for Node's agent. As in Go, a proxy needs no scheme, and is not asked for a receiver on this host. */
function selectProxy(receiver: URL, environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv | undefined {
  const { protocol, hostname } = receiver
  const read = (name: string): string | undefined => environment[name] || environment[name.toUpperCase()]
  const name = protocol === 'https:' ? 'https_proxy' : 'http_proxy'
  const proxy = read(name)
  if (!proxy || ['localhost', '127.0.0.1', '127.0.1.1', '[::1]'].includes(hostname)) return undefined
  if (isProxyException(receiver, read('no_proxy') ?? '')) return undefined
  const url = proxy.includes('://') ? proxy : `http://${proxy}`
  // Node would silently bypass a proxy of another kind.
  if (!isNotifyUrl(url)) throw Object.assign(new Error('invalid proxy'), { code: 'ERR_PROXY_INVALID_CONFIG' })
  return { [name]: url }
}

async function readStart(response: IncomingMessage): Promise<string> {
  let start = Buffer.of()
  for await (const chunk of response) {
    start = Buffer.concat([start, chunk])
    if (start.length >= MAX_READ_BYTES) break
  }
  return start.toString('utf8', 0, MAX_READ_BYTES)
}

function describeError(error: unknown, hasProxy: boolean): string {
  const code = errorCode(error) ?? 'unknown error'
  const { statusCode } = error as { statusCode?: number }
  if (code === 'ERR_PROXY_INVALID_CONFIG') return 'HTTPS_PROXY or HTTP_PROXY is not an http or https URL'
  if (code === 'ERR_PROXY_TUNNEL')
    return statusCode ? `the proxy responds with status ${statusCode}` : 'the proxy does not open a connection'
  return `the receiver${hasProxy ? ' or the proxy' : ''} cannot be reached (${code})`
}

/** Never rejects. Redirects are not followed. */
export async function post(
  { target, format: wanted, environment }: Webhook,
  message: { text: string },
  timeoutMs: number,
  closed: AbortSignal
): Promise<Attempt> {
  const failed = (text: string): Attempt => ({ isDelivered: false, text })
  let address = target
  try {
    // The file is read for each attempt, so that the URL can be corrected or rotated without a restart.
    if (!isNotifyUrl(target)) address = String(await readBounded(target, MAX_SHORT_FILE_BYTES, '')).trim()
  } catch (error) {
    const { cause, detail } = error as PlacedRefusal
    return failed(`the file with the URL cannot be read (${errorCode(cause) ?? detail})`)
  }
  if (!isNotifyUrl(address)) return failed('the file does not contain an http or https URL')
  const url = new URL(address)
  const format = wanted === 'auto' ? recogniseFormat(url) : wanted
  const timeout = AbortSignal.timeout(timeoutMs)
  let proxyEnv: NodeJS.ProcessEnv | undefined
  try {
    proxyEnv = selectProxy(url, environment)
    const { request, Agent } = url.protocol === 'https:' ? await import('node:https') : await import('node:http')
    const agent = new Agent({ proxyEnv, timeout: timeoutMs, ...DISTANT_HOST })
    const headers = { 'content-type': 'application/json', 'user-agent': 'upstart-peer' }
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const signal = AbortSignal.any([timeout, closed])
      // A request does not react to its signal while it waits for the tunnel of a proxy.
      timeout.addEventListener('abort', () => reject(timeout.reason))
      request(withConfirmation(url), { method: 'POST', headers, signal, agent }, resolve)
        .on('error', reject)
        .end(formatBody(format, message, url))
    })
    const status = response.statusCode ?? 0
    const isSuccess = status >= 200 && status < 300
    const body = isSuccess && mayRefuseInBody(format, url) ? await readStart(response) : ''
    response.destroy()
    const refusal = findRefusal(format, url, body)
    // Without TLS there is no tunnel, so the response may be the proxy's own.
    const who = proxyEnv?.['http_proxy'] === undefined ? 'the receiver' : 'the receiver or HTTP_PROXY'
    const text = `${who} responds with status ${status} to a message in the format "${format}"`
    return {
      isDelivered: isSuccess && refusal === undefined,
      text: refusal === undefined ? text : `${text}, but ${refusal.text}`,
      isFinal: refusal?.isUncertain === true || REJECTIONS.has(refusal?.status ?? status),
      retryAfterMs: readRetryAfterMs(response.headers)
    }
  } catch (error) {
    return failed(
      timeout.aborted ? 'the receiver does not respond in time' : describeError(error, proxyEnv !== undefined)
    )
  }
}
