/**
 * Reads the documents and messages of later releases (SPEC U5). The schemas are strict, so that nothing misspelt is ever signed.
 * A receiver skips the fields that its schema lacks, unless the sender has listed their names in the field `required`.
 */
import type { z } from 'zod'
import { Refusal } from './errors.ts'

const REQUIRED = 'required'
/** The names come from other peers, and appear in messages. */
const MAX_NAME_LENGTH = 40
const MAX_NAMED = 3

export const UPDATE_RELEASE = 'install a newer release of upstart-peer'

export interface UnknownFields {
  /** The names of all fields that this release does not know. */
  readonly all: readonly string[]
  /** Those of them without which the document must not be obeyed. */
  readonly required: readonly string[]
}

export interface Reading<T> {
  readonly result: z.ZodSafeParseResult<T>
  /** It is undefined if this release knows every field. */
  readonly unknown?: UnknownFields | undefined
}

/** Validates the fields that a schema knows. The other fields are deleted from `value`, because a copy of a message is expensive. */
export function readKnownFields<T>(schema: z.ZodType<T>, value: unknown): Reading<T> {
  const result = schema.safeParse(value)
  if (result.success) return { result }
  const fields: [name: string, value: unknown][] = []
  for (const issue of result.error.issues) {
    if (issue.code !== 'unrecognized_keys') continue
    const owner = issue.path.reduce((inner: any, key) => inner[key], value)
    // The schema takes the indexes of bytes for fields.
    if (ArrayBuffer.isView(owner)) return { result }
    for (const name of issue.keys) {
      fields.push([name, owner[name]])
      delete owner[name]
    }
  }
  if (fields.length === 0) return { result }
  const all = [...new Set(fields.map(([name]) => name))]
  const listed = new Set(fields.filter(([name]) => name === REQUIRED).flatMap(([, names]) => names))
  return { result: schema.safeParse(value), unknown: { all, required: all.filter((name) => listed.has(name)) } }
}

export function formatFields(names: readonly string[]): string {
  const quoted = names.slice(0, MAX_NAMED).map((name) => JSON.stringify(name.slice(0, MAX_NAME_LENGTH)))
  return `${names.length === 1 ? 'the field' : 'the fields'} ${quoted.join(', ')}`
}

/** Says why this release cannot obey a document, or returns undefined if it can. */
export function describeRequired(what: string, unknown: UnknownFields | undefined): string | undefined {
  if (unknown === undefined || unknown.required.length === 0) return undefined
  return `this release of upstart-peer is too old for ${what}, which requires ${formatFields(unknown.required)}`
}

/** @throws Refusal PeerTooOld if a document requires a field that this release does not know */
export function checkRequired(what: string, unknown: UnknownFields | undefined): void {
  const problem = describeRequired(what, unknown)
  if (problem !== undefined) throw new Refusal('PeerTooOld', problem, { fix: UPDATE_RELEASE })
}

/** Whether a value is nested at most `depth` levels deep, and has no fractions, which canonical JSON does not allow. */
export function isPlain(value: unknown, depth: number): boolean {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return true
  if (typeof value === 'number') return Number.isSafeInteger(value)
  if (depth === 0 || typeof value !== 'object') return false
  return Object.values(value).every((one) => isPlain(one, depth - 1))
}
