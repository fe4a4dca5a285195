/** Validation of the messages that other peers and clients send. */
import { z } from 'zod'
import { Refusal } from './errors.ts'
import { checkRequired, readKnownFields } from './unknown-fields.ts'

export const bytesSchema = (max: number) =>
  z.custom<Uint8Array>(
    (value) => value instanceof Uint8Array && value.byteLength <= max,
    `expected a byte array of at most ${max} bytes`
  )

/**
 * Validates a message against a schema, and skips the fields that only a later release knows (SPEC U5).
 * @throws Refusal `Malformed`, with a message that includes `what` and the first invalid field, or `PeerTooOld`
 */
export function validated<T>(schema: z.ZodType<T>, value: unknown, what: string, fix?: string): T {
  const { result: parsed, unknown } = readKnownFields(schema, value)
  if (unknown !== undefined) checkRequired(`this ${what}`, unknown)
  if (parsed.success) return parsed.data
  const [issue] = parsed.error.issues
  throw new Refusal('Malformed', `malformed ${what}: ${issue?.path.join('.')}: ${issue?.message}`, { fix })
}
