/**
 * Parses, encodes and signs entries, statements, acceptances, directives and tickets (SPEC U4 to U6, A2). Whether the signatures are
 * sufficient is decided in `trust.ts`.
 *
 * Each document is TUF `targets` metadata with an empty target list and one custom field, so any TUF tool can display and
 * verify it. A peer keeps and forwards the fields and the directives that only a later release knows, but this release never signs them.
 */
import { Metadata, MetadataKind, type Root, type Targets } from '@tufjs/models'
import { z } from 'zod'
import { checkSize, decode, encode, explain, hashedText, sha256, signedText } from '../canonical-json.ts'
import { attempt, PlacedRefusal, Refusal } from '../errors.ts'
import { hashSchema } from '../names.ts'
import {
  DIRECTIVE_KINDS,
  type DirectiveBody,
  directiveBodySchema,
  isKnownKind,
  MAX_DIRECTIVE_BYTES,
  MAX_STATEMENT_BYTES,
  type StatementBody,
  statementBodySchema
} from '../statements/statement.ts'
import {
  checkRequired,
  describeRequired,
  formatFields,
  isPlain,
  readKnownFields,
  type UnknownFields,
  UPDATE_RELEASE
} from '../unknown-fields.ts'
import { MAX_ENTRY_BYTES, type Manifest, manifestSchema } from '../upgrade/manifest.ts'
import { type AcceptanceBody, acceptanceBodySchema, MAX_ACCEPTANCE_BYTES } from '../upgrade/peer-rehearsal.ts'
import { checkKnownKinds } from '../upgrade/schedule-checks.ts'
import type { Signer } from './keys.ts'
import { MAX_TICKET_BYTES, type TicketBody, ticketBodySchema } from './ticket.ts'

export const SPECIFICATION = '1.0.31'
/** Limits the work that is needed to verify one document. */
export const MAX_SIGNATURES = 32

export const UPGRADE_FIELD = 'x-upstart-upgrade'
export const STATEMENT_FIELD = 'x-upstart-statement'
export const TICKET_FIELD = 'x-upstart-ticket'
const ACCEPTANCE_FIELD = 'x-upstart-acceptance'
const DIRECTIVE_FIELD = 'x-upstart-directive'

export const expiresSchema = z
  .string()
  .regex(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/, 'a time must have the form 2030-01-31T12:00:00Z')
  .refine((time) => !Number.isNaN(Date.parse(time)), 'there is no such date')

export const signaturesSchema = z
  .array(
    z.strictObject({
      keyid: hashSchema,
      sig: z.string().regex(/^[0-9a-f]{128}$/, 'an Ed25519 signature must be 128 lower-case hex digits')
    })
  )
  .max(MAX_SIGNATURES)
  .refine((list) => new Set(list.map((one) => one.keyid)).size === list.length, 'a key has signed more than once')

export const byKeyId = (a: { keyid: string }, b: { keyid: string }): number => (a.keyid < b.keyid ? -1 : 1)

const targetsFields = {
  _type: z.literal(MetadataKind.Targets),
  spec_version: z.literal(SPECIFICATION),
  version: z.int().min(1),
  expires: expiresSchema,
  targets: z.strictObject({})
}

const entrySchema = z.strictObject({
  signatures: signaturesSchema,
  signed: z
    .strictObject({ ...targetsFields, [UPGRADE_FIELD]: manifestSchema })
    .refine(
      (signed) => signed.version === signed[UPGRADE_FIELD].version,
      'the version must equal the version of the upgrade'
    )
})

const statementSchema = z.strictObject({
  signatures: signaturesSchema,
  signed: z
    .strictObject({ ...targetsFields, [STATEMENT_FIELD]: statementBodySchema })
    .refine(
      (signed) => signed.version === signed[STATEMENT_FIELD].sequence,
      'the version must equal the sequence number of the statement'
    )
})

const ticketSchema = z.strictObject({
  signatures: signaturesSchema,
  signed: z
    .strictObject({ ...targetsFields, [TICKET_FIELD]: ticketBodySchema })
    .refine(
      (signed) => signed.version === signed[TICKET_FIELD].number,
      'the version must equal the number of the ticket'
    )
})

const acceptanceSchema = z.strictObject({
  signatures: signaturesSchema,
  signed: z.strictObject({ ...targetsFields, [ACCEPTANCE_FIELD]: acceptanceBodySchema })
})

const directiveSchema = z.strictObject({
  signatures: signaturesSchema,
  signed: z.strictObject({ ...targetsFields, [DIRECTIVE_FIELD]: directiveBodySchema })
})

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

/** Signed metadata that matches its schema. Its signatures have not been verified. */
export interface Envelope<Content> {
  readonly content: Content
  readonly metadata: Metadata<Targets>
  /** The hash of the signed part, which excludes the signatures. */
  readonly hash: string
  readonly expires: number
  /** The ids of the signing keys, sorted. */
  readonly keys: readonly string[]
  /** The canonical encoding of the content and its signatures. */
  readonly bytes: Uint8Array
  /** The fields that `hash` and `bytes` include, but `content` does not. */
  readonly unknown?: UnknownFields | undefined
}

const read = <Known extends SignedShape>(
  schema: z.ZodType<Known>,
  bytes: Uint8Array,
  maxBytes: number,
  what: string
): ReadMetadata<Known> => readMetadata({ kind: MetadataKind.Targets, schema, maxBytes, what }, bytes)

function envelope<Content>(
  document: ReadMetadata<SignedShape>,
  content: Content,
  limit: number,
  what: string
): Envelope<Content> {
  const { known, signed, metadata, unknown } = document
  const text = hashedText(signed)
  // All lone surrogates encode to the same UTF-8 bytes, so two different documents could get the same hash.
  if (!text.isWellFormed())
    throw new PlacedRefusal('Malformed', what, 'it contains a string that is not well-formed Unicode')
  const signatures = known.signatures.toSorted(byKeyId)
  const bytes = encode({ signatures, signed })
  if (bytes.byteLength > limit) {
    throw new PlacedRefusal('Oversize', what, `it has ${bytes.byteLength} bytes, but the limit is ${limit}`, {
      fix: 'shorten its strings, or split it'
    })
  }
  return {
    content,
    metadata,
    hash: sha256(text),
    expires: Date.parse(signed.expires),
    keys: signatures.map((one) => one.keyid),
    bytes,
    ...(unknown && { unknown })
  }
}

/**
 * Validates the structure and encoding of an entry, but not its signatures. Its schedules may use kinds that only a later
 * release knows.
 */
export function parseEntry(bytes: Uint8Array): Envelope<Manifest> {
  const document = read(entrySchema, bytes, MAX_ENTRY_BYTES, 'entry')
  const manifest = document.known.signed[UPGRADE_FIELD]
  const problem = describeRequired(`version ${manifest.version}`, document.unknown)
  return envelope(document, problem === undefined ? manifest : postpone(manifest, problem), MAX_ENTRY_BYTES, 'entry')
}

/** Keeps a peer from installing a version that it cannot read in full, and from running that version's future adapters (SPEC U5). */
function postpone(manifest: Manifest, problem: string): Manifest {
  const unknown = { kind: 'unknown', strategy: 'required', because: '', problem } as const
  const classes = manifest.classes.map(({ schedule, ...one }) => ({
    ...one,
    future: null,
    schedule: { ...schedule, constraints: [...schedule.constraints, unknown] }
  }))
  return { ...manifest, classes }
}

/** An entry from a peer's own store. Nothing in it has been validated, except for the form of its signatures. */
export interface StoredEntry {
  readonly signatures: SignedShape['signatures']
  /** The bytes of the signed part. For nearly every entry, these are exactly the bytes that were signed and hashed. */
  readonly message: Uint8Array
  readonly signed: { expires: string; [UPGRADE_FIELD]?: Manifest }
}

/** Separates the signatures from the signed part. Returns undefined if the bytes are not laid out as `Envelope.bytes` is. */
export function splitStoredEntry(bytes: Uint8Array): StoredEntry | undefined {
  const document = attempt(() => decode(bytes, MAX_ENTRY_BYTES, 'entry') as Partial<StoredEntry> | null)
  if (document instanceof Refusal || document?.signed == null) return undefined
  const signatures = signaturesSchema.safeParse(document.signatures).data
  if (signatures === undefined) return undefined
  const prefix = Buffer.from(`{"signatures":${JSON.stringify(signatures)},"signed":`)
  if (!prefix.equals(bytes.subarray(0, prefix.length))) return undefined
  return { signatures, message: bytes.subarray(prefix.length, -1), signed: document.signed }
}

const hasOnlyKeysOf = (shape: object, value: object): boolean =>
  Object.keys(value).every((name) => Object.hasOwn(shape, name))

/**
 * Returns the manifest of a stored entry whose signatures have been verified. Its structure was validated before it was stored. Only
 * its nested objects are parsed again, because another release may have stored fields and schedules that this release does not know,
 * and because the description of the bundle is written to disk with the keys in the order of the schema.
 * @param parsed the classes that have been parsed so far, as JSON. Most releases of a service have the same classes.
 * @returns undefined if the entry has a field that this release does not know. `parseEntry` reads such an entry.
 */
export function readStoredManifest(
  { signed }: StoredEntry,
  parsed: Map<string, string | undefined>
): Manifest | undefined {
  const { shape } = manifestSchema
  const manifest = signed[UPGRADE_FIELD]!
  if (!hasOnlyKeysOf(entrySchema.shape.signed.shape, signed) || !hasOnlyKeysOf(shape, manifest)) return undefined
  if (!shape.checked.safeParse(manifest.checked).success) return undefined
  if (!shape.rehearsed.safeParse(manifest.rehearsed).success) return undefined
  const parse = (): string | undefined => JSON.stringify(shape.classes.safeParse(manifest.classes).data)
  const bundle = shape.bundle.safeParse(manifest.bundle).data
  const classes = parsed.getOrInsertComputed(JSON.stringify(manifest.classes), parse)
  if (bundle === undefined || classes === undefined) return undefined
  return { ...manifest, bundle, classes: JSON.parse(classes) }
}

/** Validates the structure and encoding of a statement, but not its signatures. */
export function parseStatement(bytes: Uint8Array): Envelope<StatementBody> {
  const document = read(statementSchema, bytes, MAX_STATEMENT_BYTES, 'statement')
  return envelope(document, document.known.signed[STATEMENT_FIELD], MAX_STATEMENT_BYTES, 'statement')
}

/** Validates the structure and encoding of a ticket, but not its signatures. */
export function parseTicket(bytes: Uint8Array): Envelope<TicketBody> {
  const document = read(ticketSchema, bytes, MAX_TICKET_BYTES, 'ticket')
  return envelope(document, document.known.signed[TICKET_FIELD], MAX_TICKET_BYTES, 'ticket')
}

/** Validates the structure and encoding of an acceptance, but not its signatures. */
export function parseAcceptance(bytes: Uint8Array): Envelope<AcceptanceBody> {
  const document = read(acceptanceSchema, bytes, MAX_STATEMENT_BYTES, 'acceptance')
  return envelope(document, document.known.signed[ACCEPTANCE_FIELD], MAX_ACCEPTANCE_BYTES, 'acceptance')
}

/** Validates the structure and encoding of a directive, but not its signatures. A known kind must name the role that it needs. */
export function parseDirective(bytes: Uint8Array): Envelope<DirectiveBody> {
  const document = read(directiveSchema, bytes, MAX_STATEMENT_BYTES, 'directive')
  const body = document.known.signed[DIRECTIVE_FIELD]
  const { format, fleet, sequence, note, what, role, ...fields } = body
  let { unknown } = document
  if (isKnownKind(what)) {
    const kind = DIRECTIVE_KINDS[what]
    const own = readKnownFields<unknown>(kind.fields, fields)
    if (!own.result.success) throw new PlacedRefusal('Malformed', 'directive', explain(own.result.error))
    unknown = own.unknown ?? unknown
    if (role !== kind.role)
      throw new Refusal('WrongSignature', `directive: "${what}" needs the role "${kind.role}", and not "${role}"`, {
        fix: 'create it again, and sign it with keys of that role'
      })
  }
  const found = envelope({ ...document, unknown }, body, MAX_DIRECTIVE_BYTES, 'directive')
  // An annex holds the document as a JSON string, in which every quote and backslash takes two bytes.
  checkSize(encode(new TextDecoder().decode(found.bytes)), MAX_DIRECTIVE_BYTES, 'directive, with its quotes escaped')
  return found
}

/** Validates the structure and encoding of a request that an operator signs for a single peer, but not its signatures. */
export function parseRequest<Body>(
  bytes: Uint8Array,
  field: string,
  body: z.ZodType<Body>,
  what: string
): Envelope<Body> {
  const schema = z.strictObject({
    signatures: signaturesSchema,
    signed: z.strictObject({ ...targetsFields, [field]: body })
  })
  const document = read(schema as z.ZodType as z.ZodType<SignedShape>, bytes, MAX_STATEMENT_BYTES, what)
  checkRequired(what, document.unknown)
  return envelope(document, document.known.signed[field] as Body, MAX_STATEMENT_BYTES, what)
}

/** Parses an entry for signing. A release of upstart-peer signs an entry only if it understands the whole entry. */
function parseToSign(bytes: Uint8Array): Envelope<Manifest> {
  const found = parseEntry(bytes)
  checkKnownKinds(found.content)
  return found
}

/** Adds a signature for each signer, replacing any earlier signature by the same key. Nobody signs what they cannot read. */
export function signedWith(
  found: { readonly metadata: Metadata<Root> | Metadata<Targets>; readonly unknown?: UnknownFields | undefined },
  signers: readonly Signer[]
): Uint8Array {
  if (found.unknown !== undefined)
    throw new Refusal(
      'Malformed',
      `the document has ${formatFields(found.unknown.all)}, which this release does not know`,
      {
        fix: `${UPDATE_RELEASE}, or create the document again`
      }
    )
  const signed = found.metadata.signed.toJSON()
  const message = Buffer.from(signedText(signed))
  const signatures = new Map(Object.values(found.metadata.signatures).map(({ keyID, sig }) => [keyID, sig]))
  for (const signer of signers) signatures.set(signer.keyid, Buffer.from(signer.sign(message)).toString('hex'))
  const listed = [...signatures].map(([keyid, sig]) => ({ keyid, sig }))
  return encode({ signatures: listed.sort(byKeyId), signed })
}

/** Formats a time as TUF requires, in whole seconds. */
export function formatTime(expiresMs: number): string {
  return new Date(expiresMs).toISOString().replace(/\.\d+Z$/, 'Z')
}

export function unsigned(version: number, field: string, content: unknown, expiresMs: number): Uint8Array {
  const expires = formatTime(expiresMs)
  const signed = { _type: 'targets', spec_version: SPECIFICATION, version, expires, targets: {}, [field]: content }
  // The round trip through JSON removes the fields that are undefined.
  return encode(JSON.parse(JSON.stringify({ signatures: [], signed })))
}

/** Creates an entry and signs it with `signers`, which may be empty. The entry can be injected until `expiresMs`. */
export function signEntry(manifest: Manifest, expiresMs: number, signers: readonly Signer[]): Uint8Array {
  return signedWith(parseToSign(unsigned(manifest.version, UPGRADE_FIELD, manifest, expiresMs)), signers)
}

export function signStatement(body: StatementBody, expiresMs: number, signers: readonly Signer[]): Uint8Array {
  return signedWith(parseStatement(unsigned(body.sequence, STATEMENT_FIELD, body, expiresMs)), signers)
}

export function signTicket(body: TicketBody, expiresMs: number, signers: readonly Signer[]): Uint8Array {
  return signedWith(parseTicket(unsigned(body.number, TICKET_FIELD, body, expiresMs)), signers)
}

export function signAcceptance(body: AcceptanceBody, expiresMs: number, signers: readonly Signer[]): Uint8Array {
  return signedWith(parseAcceptance(unsigned(1, ACCEPTANCE_FIELD, body, expiresMs)), signers)
}

export function signDirective(body: DirectiveBody, expiresMs: number, signers: readonly Signer[]): Uint8Array {
  return signedWith(parseDirective(unsigned(1, DIRECTIVE_FIELD, body, expiresMs)), signers)
}

/** The documents in which an operator gives a command to the fleet. */
export type CommandKind = 'statement' | 'acceptance' | 'directive'
export type CommandBody = StatementBody | AcceptanceBody | DirectiveBody
export type DocumentKind = 'entry' | CommandKind | 'ticket'

export const COMMAND_PARSERS: Record<CommandKind, (bytes: Uint8Array) => Envelope<CommandBody>> = {
  statement: parseStatement,
  acceptance: parseAcceptance,
  directive: parseDirective
}

const PARSERS: Record<DocumentKind, (bytes: Uint8Array) => Envelope<unknown>> = {
  entry: parseToSign,
  ...COMMAND_PARSERS,
  ticket: parseTicket
}

/** Determines the kind of a document from its custom field, without validating the document. */
export function documentKind(bytes: Uint8Array): DocumentKind {
  const value = decode(bytes, MAX_ENTRY_BYTES, 'file') as { signed?: Record<string, unknown> } | null
  if (value?.signed?.[UPGRADE_FIELD] !== undefined) return 'entry'
  if (value?.signed?.[STATEMENT_FIELD] !== undefined) return 'statement'
  if (value?.signed?.[ACCEPTANCE_FIELD] !== undefined) return 'acceptance'
  if (value?.signed?.[DIRECTIVE_FIELD] !== undefined) return 'directive'
  if (value?.signed?.[TICKET_FIELD] !== undefined) return 'ticket'
  throw new Refusal('Malformed', 'this file is not an upgrade entry, a statement or a ticket', {
    fix: 'create such a file with "upstart pack", "upstart roster" or "upstart admit"'
  })
}

/** Adds one signature to a document, and keeps the existing ones. */
export function addSignature(bytes: Uint8Array, signer: Signer): Uint8Array {
  return signedWith(PARSERS[documentKind(bytes)](bytes), [signer])
}
