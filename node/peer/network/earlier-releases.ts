/**
 * Keeps the fields of later releases from the peers of release 0.11.0 (SPEC U5). They speak version 1.3.0 of the overlay protocol,
 * and disconnect a peer that sends them a document with a field that they do not know.
 */
import { memoize } from '../../../src/caches.ts'
import { attempt, Refusal } from '../../../src/errors.ts'
import type { Message, MessageOf } from '../../../src/overlay/protocol/messages.ts'
import { readUnverifiedRecord } from '../../../src/overlay/protocol/record-signing.ts'
import { parseRoot } from '../../../src/trust/root.ts'
import { parseEntry, parseStatement, parseTicket } from '../../../src/trust/signed-metadata.ts'
import type { UnknownFields } from '../../../src/unknown-fields.ts'
import { needsFunctions } from '../../../src/upgrade/permissions.ts'
import type { OverlayVersion } from './overlay-versions.ts'

type Parser = (bytes: Uint8Array) => { readonly unknown?: UnknownFields | undefined }

function parseRecordAndTicket(bytes: Uint8Array): ReturnType<Parser> {
  const { body, unknown } = readUnverifiedRecord(bytes)
  if (unknown !== undefined || body.ticket === undefined) return { unknown }
  return parseTicket(Buffer.from(body.ticket))
}

/** This release knows `needs.provided`, but 0.11.0 does not. */
function parseEarlierEntry(bytes: Uint8Array): ReturnType<Parser> {
  const { content, unknown } = parseEntry(bytes)
  return { unknown: needsFunctions(content.classes) ? { all: ['provided'], required: [] } : unknown }
}

function testWith(parse: Parser): (bytes: Uint8Array) => boolean {
  const read = memoize((bytes: Uint8Array) => {
    const parsed = attempt(() => parse(bytes))
    return { unknown: parsed instanceof Refusal ? undefined : parsed.unknown }
  })
  return (bytes) => read(bytes).unknown !== undefined
}

export const HAS_UNKNOWN_FIELD = {
  root: testWith(parseRoot),
  entry: testWith(parseEarlierEntry),
  statement: testWith(parseStatement),
  record: testWith(parseRecordAndTicket)
} as const

/** Returns what a peer with this protocol version may get of a message, which is nearly always the message itself. */
export function inVersion(message: Message, version: OverlayVersion): Message | undefined {
  if (version !== '1.3.0') return message
  if (message.kind === 'delta') return withoutUnknownFields(message)
  if (message.kind === 'halt' && HAS_UNKNOWN_FIELD.record(message.record)) return undefined
  return message
}

function withoutUnknownFields(delta: MessageOf<'delta'>): MessageOf<'delta'> {
  const { root, entry, statement, record } = HAS_UNKNOWN_FIELD
  const hasUnknownRoot = delta.roots?.some(root) === true
  const hasUnknownDocument = delta.entries.some(entry) || delta.statements.some(statement)
  if (!hasUnknownRoot && !hasUnknownDocument && !delta.records.some(record)) return delta
  return {
    ...delta,
    ...(delta.roots && { roots: delta.roots.filter((one) => !root(one)) }),
    // Without a root, the receiver would take whatever its keys have signed for a forgery.
    entries: hasUnknownRoot ? [] : delta.entries.filter((one) => !entry(one)),
    statements: hasUnknownRoot ? [] : delta.statements.filter((one) => !statement(one)),
    records: delta.records.filter((one) => !record(one)),
    ...(delta.agesMs && { agesMs: delta.agesMs.filter((_, at) => !record(delta.records[at]!)) }),
    // The receiver would ask for the rest at once, and get the same delta again and again.
    more: false
  }
}
