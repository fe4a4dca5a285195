/** Formats the return value of `upstart call`. */

import type { Value } from '../../../src/versions/author-api.ts'
import { readableJson, withAllDigits } from '../../library/program/json-values.ts'

/** Converts a value to JSON. Bytes become `{ base64 }`, and bigints become strings. */
export function toJson(value: Value): unknown {
  if (value === undefined) return null
  return JSON.parse(readableJson(value, String))
}

/** Formats a result for a file or a pipe. Strings and bytes are written unchanged, and everything else is written as JSON. */
export function toRawOutput(value: Value): string | Uint8Array {
  if (value === undefined) return ''
  if (typeof value === 'string' || value instanceof Uint8Array) return value
  return `${readableJson(value, withAllDigits, 2)}\n`
}
