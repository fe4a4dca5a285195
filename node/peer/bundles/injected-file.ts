/**
 * Injects an upgrade file, a signed command or a trust root (SPEC W5). An upgrade file starts with its log entry, which is verified
 * immediately. The bundle pieces are stored as they arrive, so the whole file is never in memory.
 */

import { pipeline } from 'node:stream/promises'
import { type Extract, extract as tarExtract } from 'tar-stream'
import { Refusal } from '../../../src/errors.ts'
import { isRoot } from '../../../src/trust/root.ts'
import { documentKind, parseEntry } from '../../../src/trust/signed-metadata.ts'
import { MAX_ENTRY_BYTES } from '../../../src/upgrade/manifest.ts'
import { pieceRange } from '../../../src/upgrade/piece-lookup.ts'
import type { PendingSubmissions } from './pending-submissions.ts'

const ENTRY_NAME = 'entry.json'
const OTHER_WAYS = {
  entry: 'send the upgrade file, which also has the bundle',
  ticket: 'give it to its holder',
  acceptance: 'send it with "upstart inject"',
  directive: 'send it with "upstart inject", which checks its effect first'
}

export interface InjectingPeer {
  readonly injection: PendingSubmissions
  injectRoot(bytes: Uint8Array): Promise<string>
}

/** @throws Refusal */
export async function injectFile(peer: InjectingPeer, chunks: AsyncIterator<Uint8Array>): Promise<string> {
  const first = await chunks.next()
  if (first.done === true)
    throw new Refusal('Malformed', 'the file is empty', { fix: 'send a signed upgrade file, statement or root' })
  const all = (async function* () {
    yield first.value
    for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) yield next.value
  })()
  // An upgrade file is a tar archive, which starts with a file name. The reader of archives would skip zeros without end.
  if (first.value[0] === ENTRY_NAME.charCodeAt(0)) return await injectUpgrade(peer, all)
  // Statements and roots are JSON.
  if (first.value[0] !== '{'.charCodeAt(0)) throw refuseDamaged()
  const bytes = await readAll(all, MAX_ENTRY_BYTES)
  if (isRoot(bytes)) return await peer.injectRoot(bytes)
  const kind = documentKind(bytes)
  if (kind === 'statement') return await peer.injection.statement(bytes)
  throw new Refusal('Usage', `this file is a signed ${kind}, which cannot be injected here`, { fix: OTHER_WAYS[kind] })
}

async function injectUpgrade({ injection }: InjectingPeer, file: AsyncIterable<Uint8Array>): Promise<string> {
  const extract = tarExtract()
  const feeding = pipeline(file, extract).then(
    () => undefined,
    (error: Error) => error
  )
  try {
    const accepted = await injectParts(injection, extract)
    if (accepted !== undefined) return accepted
  } catch (error) {
    // A damaged archive fails both ends of the pipeline with the same error. Any other error is not caused by the file.
    if (error !== (await feeding)) throw error
  }
  throw refuseDamaged(await feeding)
}

const refuseDamaged = (cause?: Error): Refusal =>
  new Refusal('Malformed', 'the file is damaged or is not an upgrade file', {
    fix: 'use a file created by "upstart pack"',
    cause
  })

/** Injects the entry and the bundle. Returns undefined if the archive does not have the layout of an upgrade file. */
async function injectParts(injection: PendingSubmissions, parts: Extract): Promise<string | undefined> {
  const session = {}
  let entry: Uint8Array | undefined
  for await (const part of parts) {
    if (part.header.name !== (entry === undefined ? ENTRY_NAME : 'bundle.tar')) return undefined
    if (entry === undefined) entry = await readAll(part as AsyncIterable<Uint8Array>, MAX_ENTRY_BYTES)
    else await injectPieces(injection, entry, part as AsyncIterable<Uint8Array>, session)
    const answer = await injection.entry(entry, session)
    if ('accepted' in answer) return answer.accepted
  }
  return undefined
}

async function injectPieces(
  injection: PendingSubmissions,
  entry: Uint8Array,
  bundle: AsyncIterable<Uint8Array>,
  session: object
): Promise<void> {
  const table = parseEntry(entry).content.bundle
  let held: Uint8Array[] = []
  let length = 0
  let index = 0
  for await (const chunk of bundle) {
    let rest = chunk
    while (rest.length > 0 && index < table.pieces.length) {
      const part = rest.subarray(0, pieceRange(table, index).length - length)
      held.push(part)
      length += part.length
      rest = rest.subarray(part.length)
      if (length < pieceRange(table, index).length) break
      await injection.piece(table.sha256, index, new Uint8Array(Buffer.concat(held)), session)
      index += 1
      held = []
      length = 0
    }
  }
}

async function readAll(parts: AsyncIterable<Uint8Array>, most: number): Promise<Uint8Array> {
  const held: Uint8Array[] = []
  let length = 0
  for await (const part of parts) {
    length += part.length
    if (length > most)
      throw new Refusal(
        'Oversize',
        `the file exceeds ${most} bytes, so it is too large to be a statement, root or log entry`,
        {
          fix: 'use a signed file'
        }
      )
    held.push(part)
  }
  return new Uint8Array(Buffer.concat(held))
}
