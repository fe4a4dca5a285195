/**
 * Requests of a service as `--record-requests` writes them and `upstart rehearse` sends them again (SPEC Y24): a line of JSON each.
 * Credentials in headers are placeholders.
 */
import { isUtf8 } from 'node:buffer'
import { z } from 'zod'
import { explain } from '../../src/canonical-json.ts'
import { Refusal } from '../../src/errors.ts'
import { trimSpace } from './message.ts'

/** Where an answer has a credential: in a cookie, or at a place in its JSON, such as ['user', 'token']. */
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
  /** Of the answer. */
  status: z.int(),
  /** Placeholder → the earlier answer that gave the client its value. */
  given: z.record(z.string(), sourceSchema).default({})
})

export type RecordedRequest = z.infer<typeof requestSchema>
export type CredentialSource = z.infer<typeof sourceSchema>

const PLACEHOLDER = /\{\{(\w+)\}\}/g

export const placeholderOf = (name: string): string => `{{${name}}}`

/** @returns undefined if `valueFor` does not know one */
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

/** @param path in messages @throws Refusal Malformed */
export function parseRequests(text: string, path: string): RecordedRequest[] {
  const lines = text.split('\n')
  // The last one is not complete if the peer was killed while it wrote.
  lines.pop()
  return lines.map((line, at) => {
    const malformed = (why: string): Refusal =>
      new Refusal('Malformed', `${path}, line ${at + 1}: ${why}`, {
        fix: 'give a file that "upstart-peer --record-requests" wrote'
      })
    let value: unknown
    try {
      value = JSON.parse(line)
    } catch {
      throw malformed('it is no JSON')
    }
    const parsed = requestSchema.safeParse(value)
    if (!parsed.success) throw malformed(explain(parsed.error))
    return parsed.data
  })
}

/** The value that an answer gives; undefined if it has none there. */
export function valueIn(
  { cookie, path }: CredentialSource,
  answer: { cookies: readonly string[]; body: Buffer }
): string | undefined {
  if (cookie !== undefined) return cookiesIn(answer.cookies).get(cookie)
  let at: unknown = jsonIn(answer.body)
  for (const step of path ?? []) at = Object(at)[step]
  return typeof at === 'string' ? at : undefined
}

/** Name → value, of headers `Set-Cookie`. */
export function cookiesIn(headers: readonly string[]): Map<string, string> {
  return new Map(
    headers.flatMap((header) => {
      const [, name, value] = /^[\t ]*([^=;\t ]+)=([^;]*)/.exec(header) ?? []
      return name === undefined ? [] : [[name, trimSpace(value!)] as const]
    })
  )
}

export function jsonIn(body: Buffer): unknown {
  try {
    return JSON.parse(body.toString())
  } catch {
    return undefined
  }
}
