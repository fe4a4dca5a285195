/**
 * The file format in which `--record-requests` records a service's requests for `upstart rehearse` to replay. Each
 * request is one line of JSON. Credentials in headers are replaced with placeholders.
 */
import { isUtf8 } from 'node:buffer'
import { z } from 'zod'
import { explain } from '../../../src/canonical-json.ts'
import { Refusal } from '../../../src/errors.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { trimSpace } from './message.ts'

/** The location of a credential in a response: either a cookie or a path into the JSON body, such as ['user', 'token']. */
const sourceSchema = z.strictObject({
  answer: z.string(),
  cookie: z.string().optional(),
  path: z.array(z.union([z.string(), z.number()])).optional()
})

const requestSchema = z.object({
  id: z.string(),
  class: z.string(),
  version: z.int().min(1),
  method: z.string(),
  target: z.string(),
  headers: z.array(z.tuple([z.string(), z.string()])),
  body: z.union([z.string(), z.strictObject({ base64: z.string() })]).optional(),
  /** The status of the response. */
  status: z.int(),
  /** Maps each placeholder to the earlier response from which the client got its value. */
  given: z.record(z.string(), sourceSchema).default({})
})

export type RecordedRequest = z.infer<typeof requestSchema>
export type CredentialSource = z.infer<typeof sourceSchema>

const PLACEHOLDER = /\{\{(\w+)\}\}/g

export const formatPlaceholder = (name: string): string => `{{${name}}}`

/** Replaces the placeholders in a string. Returns undefined if `valueFor` has no value for any one of them. */
export function filledIn(text: string, valueFor: (name: string) => string | undefined): string | undefined {
  let isKnown = true
  const filled = text.replaceAll(PLACEHOLDER, (_, name: string) => {
    const value = valueFor(name)
    isKnown &&= value !== undefined
    return value ?? ''
  })
  return isKnown ? filled : undefined
}

export const placeholdersIn = (text: string): string[] => [...text.matchAll(PLACEHOLDER)].map(([, name]) => name!)

export const writtenBody = (bytes: Buffer): RecordedRequest['body'] =>
  bytes.length === 0 ? undefined : isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString('base64') }

export const readBody = (body: RecordedRequest['body']): Buffer | undefined =>
  body === undefined ? undefined : typeof body === 'string' ? Buffer.from(body) : Buffer.from(body.base64, 'base64')

/** Parses a file of recorded requests. @param path The file's path, for error messages. @throws Refusal Malformed */
export function parseRequests(text: string, path: string): RecordedRequest[] {
  const lines = text.split('\n')
  // The text after the last newline is an incomplete line if the peer was killed while writing.
  if (tryParseJson(lines.at(-1)!) === undefined) lines.pop()
  return lines.map((line, at) => {
    const malformed = (why: string): Refusal =>
      new Refusal('Malformed', `${path}, line ${at + 1}: ${why}`, {
        fix: 'specify a file created by "upstart-peer --record-requests"'
      })
    const value = tryParseJson(line)
    if (value === undefined) throw malformed('it is not valid JSON')
    const parsed = requestSchema.safeParse(value)
    if (!parsed.success) throw malformed(explain(parsed.error))
    return parsed.data
  })
}

/** Extracts a credential from a response. Returns undefined if there is none at the given location. */
export function valueIn(
  { cookie, path }: CredentialSource,
  answer: { cookies: readonly string[]; body: Buffer }
): string | undefined {
  if (cookie !== undefined) return cookiesIn(answer.cookies).get(cookie)
  let at = tryParseJson(answer.body.toString())
  for (const step of path ?? []) at = Object(at)[step]
  return typeof at === 'string' ? at : undefined
}

/** Parses `Set-Cookie` headers into a map from cookie names to values. */
export function cookiesIn(headers: readonly string[]): Map<string, string> {
  return new Map(
    headers.flatMap((header) => {
      const [, name, value] = /^[\t ]*([^=;\t ]+)=([^;]*)/.exec(header) ?? []
      return name === undefined ? [] : [[name, trimSpace(value!)] as const]
    })
  )
}
