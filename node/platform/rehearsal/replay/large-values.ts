/** Replaces the large parts of a call's result by their digests, so that the rest can still be compared field by field (SPEC Q34). */
import { hash } from 'node:crypto'
import { isRecord } from '../../../../src/spec/invisibility/value-types.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'

/** A longer string or byte string is compared by its digest. */
const MAX_LENGTH = 16 * 1024

function condense(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(condense)
  if (isRecord(value)) return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, condense(one)]))
  const isSequence = typeof value === 'string' || value instanceof Uint8Array
  if (!isSequence || value.length <= MAX_LENGTH) return value
  return `${value.length} ${typeof value === 'string' ? 'characters' : 'bytes'} with the SHA-256 ${hash('sha256', value)}`
}

export const condenseResult = (result: Encoded): Buffer =>
  Buffer.from((result.bytes.length <= MAX_LENGTH ? result : Encoded.of(condense(result.value))).bytes)
