/** Reads what a peer knows about a packed upgrade: its entry, its documents and its custom conditions. Signatures are not verified. */

import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { join, posix } from 'node:path'
import { pipeline, Readable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { extract } from 'tar-stream'
import { errorMessage } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { parseEntry } from '../../src/trust/signed-metadata.ts'
import { DESCRIPTION_FILE, findWrittenDescription } from '../../src/upgrade/application/application-description.ts'
import { type ClassUpgrade, MAX_ENTRY_BYTES, type Manifest } from '../../src/upgrade/manifest.ts'
import { parseRehearsalSettings, SETTINGS_FILE } from '../../src/upgrade/rehearsal-settings.ts'
import type { PackedClass } from '../scenario.ts'
import type { RealUpgrade } from './attachments.ts'
import { malformed, readPrefix } from './input-files.ts'
import { convertPackedCode, customModulesIn } from './schedule-code.ts'

const BLOCK = 512
/** The prefix of an upgrade file that contains its log entry: a tar header, the entry, and the padding of its last block. */
const HEAD_BYTES = BLOCK + MAX_ENTRY_BYTES + BLOCK
const MAX_MODULE_BYTES = 64 * 1024 * 1024
const FIX = 'specify a file created by "upstart pack"'
const FIX_DAMAGE = 'pack or copy the file again'

/** @throws Refusal */
export async function readUpgrade(path: string): Promise<RealUpgrade> {
  const { manifest, hash, entryBytes } = await readEntry(path)
  const { version, replaces, bundle } = manifest
  const modules = new Set(customModulesIn(manifest.classes))
  const wanted = new Set([...modules, SETTINGS_FILE, ...manifest.classes.map(locateDescription)])
  // The bundle follows the entry, which is padded to whole blocks, and a header of its own.
  const start = BLOCK + Math.ceil(entryBytes / BLOCK) * BLOCK + BLOCK
  const sources = await readMembers(path, start, manifest, wanted)
  const code: Record<string, string> = {}
  for (const module of modules) {
    const source = sources.get(module)
    if (source === undefined) throw malformed(path, `its bundle lacks the schedule ${module}`, FIX_DAMAGE)
    code[module] = await convertPackedCode(join(path, module), source)
  }
  const classes = manifest.classes.map((upgrade) => readClass(upgrade, sources))
  const pieces = bundle.pieces.length
  // Real pieces vary in size, but simulated pieces do not, so use the average.
  return { version, hash, replaces, classes, pieces, pieceBytes: Math.ceil(bundle.length / pieces), code }
}

const locateDescription = ({ object }: ClassUpgrade): string => posix.join(posix.dirname(object), DESCRIPTION_FILE)

function readClass(upgrade: ClassUpgrade, sources: ReadonlyMap<string, string>): PackedClass {
  const described = sources.get(locateDescription(upgrade))
  return {
    upgrade,
    description:
      described === undefined ? undefined : findWrittenDescription(described, posix.basename(upgrade.object)),
    rehearsal: parseRehearsalSettings(sources.get(SETTINGS_FILE) ?? '', upgrade.to)
  }
}

/** Returns the members of a tar archive. An error of the source reaches the loop that reads the members. */
const membersOf = (source: Readable): ReturnType<typeof extract> => pipeline(source, extract(), () => undefined)

async function readEntry(path: string): Promise<{ manifest: Manifest; hash: string; entryBytes: number }> {
  const head = await readPrefix(path, HEAD_BYTES, FIX)
  try {
    for await (const member of membersOf(Readable.from([head]))) {
      if (member.header.name !== 'entry.json' || (member.header.size ?? 0) > MAX_ENTRY_BYTES) break
      const bytes = new Uint8Array(await buffer(member))
      const { content, hash } = parseEntry(bytes)
      return { manifest: content, hash, entryBytes: bytes.length }
    }
  } catch (error) {
    throw malformed(path, `it is not an upgrade file (${errorMessage(error)})`, FIX)
  }
  throw malformed(path, 'it does not begin with entry.json', FIX)
}

/** Reads files from the bundle. The whole bundle is compared with the entry, because damaged code must not run. */
async function readMembers(
  path: string,
  start: number,
  { bundle }: Manifest,
  wanted: ReadonlySet<string>
): Promise<Map<string, string>> {
  const digest = createHash('sha256')
  async function* hashed(): AsyncGenerator<Uint8Array> {
    for await (const chunk of createReadStream(path, { start, end: start + bundle.length - 1 })) {
      digest.update(chunk)
      yield chunk
    }
  }
  const sources = new Map<string, string>()
  try {
    for await (const member of membersOf(Readable.from(hashed()))) {
      const { name, size = 0 } = member.header
      if (!wanted.has(name)) member.resume()
      else if (size <= MAX_MODULE_BYTES) sources.set(name, await text(member))
      else throw new Refusal('Oversize', `${path}: its file ${name} is larger than ${MAX_MODULE_BYTES} bytes`)
    }
  } catch (error) {
    if (error instanceof Refusal) throw error
    throw malformed(path, `its bundle cannot be read (${errorMessage(error)})`, FIX_DAMAGE)
  }
  if (digest.digest('hex') !== bundle.sha256) throw malformed(path, 'its bundle does not match its entry', FIX_DAMAGE)
  return sources
}
