/** Validation of the messages that other peers and clients send. */
import { z } from 'zod'
import { Refusal } from './errors.ts'

export const bytesSchema = (max: number) =>
  z.custom<Uint8Array>(
    (value) => value instanceof Uint8Array && value.byteLength <= max,
    `expected a byte array of at most ${max} bytes`
  )

/** Validates a value against a schema. @throws Refusal `Malformed`, with a message that includes `what` and the first invalid field */
export function validated<T>(schema: z.ZodType<T>, value: unknown, what: string, fix?: string): T {
  const parsed = schema.safeParse(value)
  if (parsed.success) return parsed.data
  const [issue] = parsed.error.issues
  throw new Refusal('Malformed', `malformed ${what}: ${issue?.path.join('.')}: ${issue?.message}`, { fix })
}
