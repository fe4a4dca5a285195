/** Recognises the refusals that chat services send with a successful status (SPEC C81). */
import { tryParseJson } from '../../../../src/text-decoding.ts'
import type { BodyFormat } from './chat-formats.ts'

export interface ChatRefusal {
  /** What the body says, as a clause. It never quotes the body. */
  text: string
  /** The status that the body names. */
  status?: number
  /** Whether the message may have been posted after all, so that a retry could repeat it. */
  isUncertain?: boolean
}

const REFUSED: ChatRefusal = { text: 'its body reports a failure' }
const UNCONFIRMED: ChatRefusal = { text: 'its body does not confirm the message', isUncertain: true }

const isSlack = ({ hostname }: URL): boolean => /(^|\.)slack(-gov)?\.com$/.test(hostname)

/** A receiver of the plain JSON may respond with any body. The triggers of Slack's workflows get that format too. */
export const mayRefuseInBody = (format: BodyFormat, url: URL): boolean => format !== 'json' || isSlack(url)

/** A connector confirms with "1". A workflow, or a relay that takes the same format, may respond with anything. */
function findTeamsRefusal({ hostname, pathname }: URL, body: string): ChatRefusal | undefined {
  const status = /\bHTTP error (\d{3})\b/.exec(body)?.[1]
  if (status !== undefined) return { text: `its body reports the error ${status}`, status: Number(status) }
  if (body.startsWith('Webhook message delivery failed')) return REFUSED
  const isConnector = hostname.endsWith('.webhook.office.com') || pathname.startsWith('/webhookb2/')
  return isConnector && body !== '1' ? UNCONFIRMED : undefined
}

/** @param start the first bytes of the body of a successful response */
export function findRefusal(format: BodyFormat, url: URL, start: string): ChatRefusal | undefined {
  const body = start.trim()
  if (body === '') return undefined
  // Slack says "ok", and the services that imitate its webhooks may say "success".
  const { ok, success } = Object(tryParseJson(body)) as Record<string, unknown>
  if (ok === false || success === false) return REFUSED
  // A web page comes from a login in front of the service, or from its user interface if the path is wrong.
  if (/^<(!doctype html|html)/i.test(body)) return UNCONFIRMED
  if (format === 'teams') return findTeamsRefusal(url, body)
  const isErrorCode = (format === 'slack' || format === 'mattermost') && /^[a-z]+(_[a-z]+)+$/.test(body)
  return isErrorCode ? UNCONFIRMED : undefined
}

/** Discord reports that it could not save a message only if the request asks it to wait. */
export function withConfirmation(url: URL): URL {
  if (!/(^|\.)discord(app)?\.com$/.test(url.hostname) || url.searchParams.has('wait')) return url
  const confirmed = new URL(url)
  confirmed.searchParams.set('wait', 'true')
  return confirmed
}
