/** Parses TUF metadata, and keeps the fields that only a later release knows under its hash and its signatures (SPEC U5). */
import { Metadata, type MetadataKind } from '@tufjs/models'
import type { z } from 'zod'
import { decode, explain, isPlain, signedText } from '../canonical-json.ts'
import { PlacedRefusal } from '../errors.ts'
import { formatFields, readKnownFields, type UnknownFields } from '../unknown-fields.ts'

/** It leaves room for the deepest schedule, and keeps the recursive encoders far from the end of the stack. */
const MAX_DEPTH = 64

export interface SignedShape {
  signatures: { keyid: string; sig: string }[]
  signed: { expires: string; [field: string]: unknown }
}

export interface ReadMetadata<Known extends SignedShape> {
  /** The fields that this release knows. */
  readonly known: Known
  /** The part that is hashed, signed and forwarded, with all of its fields. */
  readonly signed: SignedShape['signed']
  readonly metadata: Metadata<any>
  readonly unknown: UnknownFields | undefined
}

export interface MetadataFormat<Known> {
  readonly kind: MetadataKind.Root | MetadataKind.Targets
  readonly schema: z.ZodType<Known>
  readonly maxBytes: number
  readonly what: string
}

/** Validates the structure of a document, but not its signatures. @throws Refusal Malformed or Oversize */
export function readMetadata<Known extends SignedShape>(
  { kind, schema, maxBytes, what }: MetadataFormat<Known>,
  bytes: Uint8Array
): ReadMetadata<Known> {
  const value = decode(bytes, maxBytes, what) as SignedShape
  const { result, unknown } = readKnownFields(schema, value)
  if (!result.success) throw new PlacedRefusal('Malformed', what, explain(result.error))
  if (hasProtoKey(value)) throw new PlacedRefusal('Malformed', what, 'it has a key named "__proto__"')
  const known = result.data
  if (unknown === undefined) return { known, signed: value.signed, metadata: toMetadata(kind, value), unknown }
  // The unknown fields have been deleted from the first copy.
  const whole = decode(bytes, maxBytes, what) as SignedShape
  const metadata = readCovered(kind, whole, known)
  if (metadata === undefined)
    throw new PlacedRefusal('Malformed', what, `its signatures cannot cover ${formatFields(unknown.all)}`)
  return { known, signed: whole.signed, metadata, unknown }
}

/** The schemas skip this key in a map, so its value would reach TUF and the encoders unchecked. */
function hasProtoKey(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false
  return Object.hasOwn(value, '__proto__') || Object.values(value).some(hasProtoKey)
}

const toMetadata = (kind: MetadataKind, { signatures, signed }: SignedShape): Metadata<any> =>
  Metadata.fromJSON(kind as MetadataKind.Root, { signatures, signed } as any)

/**
 * Returns the metadata, unless it has a field that no signature would cover. TUF verifies its own encoding of what it has parsed.
 * If it dropped a field, anybody could add that field to a signed entry, and fork the upgrade log with the new hash.
 */
function readCovered(kind: MetadataKind, whole: SignedShape, known: SignedShape): Metadata<any> | undefined {
  if (!isPlain(whole, MAX_DEPTH)) return undefined
  const text = signedText(whole)
  // All lone surrogates are signed as the same bytes.
  if (!text.isWellFormed()) return undefined
  try {
    const metadata = toMetadata(kind, whole)
    const covered = { signatures: known.signatures, signed: metadata.signed.toJSON() }
    return signedText(covered) === text ? metadata : undefined
  } catch {
    // The field is one of TUF's own, and has a form that TUF does not allow.
    return undefined
  }
}
