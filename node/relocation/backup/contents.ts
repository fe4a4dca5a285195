/**
 * What a backup says of itself (SPEC D34): `backup.json`, and `SHA256SUMS`, which `sha256sum --check` reads, too. Files that are mostly
 * holes are in `DATASUMS`, whose checksums are of their data alone. A copy that was damaged on its way, or is not complete, is not
 * restored. Paths are byte paths.
 */
import { isUtf8 } from 'node:buffer'
import { createHash } from 'node:crypto'
import { existsSync, fstatSync, readFileSync, type Stats, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { z } from 'zod'
import { Refusal } from '../../../src/errors.ts'
import { jsonIn } from '../../bundles/rollback.ts'
import { bytePath, shownPath, systemPath } from '../../files/byte-paths.ts'
import { BLOCK_BYTES, dataIn, isZero, partsOf, readPart } from '../../files/file-contents.ts'
import { openReadable, walk, withPlace } from '../../files/held-directory.ts'
import { allocatedBytes } from '../../files/state-files.ts'
import { yieldTurn } from '../../os/event-loop.ts'
import { unreadable } from '../../os/system-errors.ts'

const ABOUT = 'backup.json'
const SUMS = 'SHA256SUMS'
const DATA_SUMS = 'DATASUMS'
/**
 * A backup has the lowest format that describes it, so that earlier releases restore what they can. Format 2 has files in `DATASUMS`, or
 * names that are not UTF-8. Format 3 has a configuration.
 */
const FORMAT = 3
/** From so many bytes on, the holes of a file are left out of its checksum. */
const LARGE_HOLES = 64 * 1024 * 1024

const aboutSchema = z.looseObject({
  format: z.int().min(1),
  /** When the copy was made, by the clock of its host. */
  at: z.iso.datetime(),
  peer: z.string(),
  fleet: z.string(),
  release: z.string(),
  /** The data directory, into which links may lead. */
  data: z.string().optional(),
  /** Links in the backup: tools that copy a backup may leave them out. */
  links: z.int().min(0).optional(),
  /** The name of each file in `configuration` → the path that it had. */
  configuration: z.record(z.string(), z.string()).optional(),
  /** The bundles that were left out, because the peer did not need them and another peer held them. */
  spareBundles: z.array(z.string()).optional(),
  /** Object → the version that it ran, the number of the directory with its state, and whether it is a server. */
  objects: z.record(
    z.string(),
    z.looseObject({ version: z.int().min(1), attempt: z.int().min(0), server: z.literal(true).optional() })
  )
})

export type About = z.infer<typeof aboutSchema>

/** Completes a backup. The files are in it already. */
export async function describe(backup: string, about: Omit<About, 'format' | 'links'>): Promise<void> {
  const lists = { [SUMS]: [] as string[], [DATA_SUMS]: [] as string[] }
  const { files, links } = entriesIn(backup)
  for (const { path, status } of files) {
    const hasHoles = status.size - allocatedBytes(status) > LARGE_HOLES
    lists[hasHoles ? DATA_SUMS : SUMS]!.push(`${lineOf(await hashOf(backup, path, hasHoles), path)}\n`)
  }
  const isNew = lists[DATA_SUMS]!.length > 0 || files.some(({ path }) => !isReadEarlier(path))
  for (const [name, lines] of Object.entries(lists))
    if (name === SUMS || lines.length > 0)
      writeFileSync(join(backup, name), lines.join(''), { flush: true, encoding: 'latin1' })
  const format = about['configuration'] !== undefined ? 3 : isNew ? 2 : 1
  writeFileSync(join(backup, ABOUT), `${JSON.stringify({ format, ...about, links }, null, 2)}\n`, { flush: true })
}

/** @throws Refusal Usage, NewerFormat, Malformed */
export function readAbout(backup: string): About {
  let text: string
  try {
    text = readFileSync(join(backup, ABOUT), 'utf8')
  } catch (error) {
    return unreadable(join(backup, ABOUT), 'name a directory that "upstart backup" wrote')(error)
  }
  const parsed = aboutSchema.safeParse(jsonIn(text))
  if (!parsed.success)
    throw new Refusal('Malformed', `${join(backup, ABOUT)}: it is damaged, or of another program`, {
      fix: 'copy the backup again'
    })
  const { format } = parsed.data
  if (format <= FORMAT) return parsed.data
  throw new Refusal('NewerFormat', `${backup} has format ${format}, this release knows up to ${FORMAT}`, {
    fix: 'restore it with the release that wrote it'
  })
}

/** Earlier releases take names for UTF-8, and two line breaks of Unicode for the end of a line. */
const isReadEarlier = (path: string): boolean => isUtf8(systemPath(path)) && !/\xe2\x80[\xa8\xa9]/.test(path)

/**
 * Compares a copy of a backup with the list in the backup.
 *
 * @param copy directory with the files, which may be the backup itself
 * @throws Refusal DamagedStore, with the file
 */
export async function verify(backup: string, copy: string): Promise<void> {
  const fix = 'copy the backup again, or take an earlier one'
  const { files, links } = entriesIn(copy)
  const found = new Set(files.map(({ path }) => path))
  const shown = (path: string): string => join(backup, shownPath(path))
  for (const list of [SUMS, DATA_SUMS])
    for (const [path, hash] of fieldsIn(backup, list)) {
      if (!found.delete(path)) throw new Refusal('DamagedStore', `${shown(path)} is missing`, { fix })
      if ((await hashOf(copy, path, list === DATA_SUMS)) !== hash)
        throw new Refusal('DamagedStore', `${shown(path)} is damaged: it has another checksum`, { fix })
    }
  for (const stranger of found)
    throw new Refusal('DamagedStore', `${shown(stranger)} is not part of the backup`, { fix: `remove it, or ${fix}` })
  const { links: wanted = links } = readAbout(backup)
  if (links !== wanted)
    throw new Refusal('DamagedStore', `${backup} had ${wanted} symbolic links and has ${links}`, {
      fix: 'copy the backup again, with a tool that keeps them (cp -a, rsync -a, tar)'
    })
}

/** What lies beside the peer's own files in a backup. */
export const OWN_FILES: ReadonlySet<string> = new Set([ABOUT, SUMS, DATA_SUMS])

interface Entries {
  files: { path: string; status: Stats }[]
  links: number
}

function entriesIn(backup: string): Entries {
  const found: Entries = { files: [], links: 0 }
  const prefix = `${bytePath(resolve(backup))}/`
  for (const { path, status } of walk(backup, (one) => OWN_FILES.has(one.slice(prefix.length)))) {
    if (status.isFile()) found.files.push({ path: path.slice(prefix.length), status })
    if (status.isSymbolicLink()) found.links += 1
  }
  return found
}

/** @param isData each block of the file that is not all zeros with its position, and the length: not what holes it has */
async function hashOf(directory: string, path: string, isData: boolean): Promise<string> {
  const hash = createHash('sha256')
  using file = withPlace(join(bytePath(directory), path), openReadable)
  const { size } = fstatSync(file.descriptor)
  for (const part of isData ? dataIn([file.descriptor], size) : partsOf(size)) {
    const bytes = readPart(file.descriptor, part)
    if (!isData) hash.update(bytes)
    for (let at = 0; isData && at < bytes.length; at += BLOCK_BYTES) {
      const block = bytes.subarray(at, at + BLOCK_BYTES)
      if (!isZero(block)) hash.update(`${part.at + at}\n`).update(block)
    }
    await yieldTurn()
  }
  if (isData) hash.update(`${size}\n`)
  return hash.digest('hex')
}

/** As `sha256sum` writes it: a line whose name has a line break or a backslash begins with a backslash. */
function lineOf(hash: string, path: string): string {
  const escaped = path.replace(/[\\\n\r]/g, (one) => ({ '\\': '\\\\', '\n': '\\n', '\r': '\\r' })[one]!)
  return `${escaped === path ? '' : '\\'}${hash}  ${escaped}`
}

function fieldsIn(backup: string, list: string): [path: string, hash: string][] {
  const file = join(backup, list)
  // Earlier backups, and most of today's, have no second list.
  if (list === DATA_SUMS && !existsSync(file)) return []
  const lines = readFileSync(file, 'latin1').split('\n')
  return lines.filter((line) => line !== '').map((line) => fieldsOf(line, list))
}

function fieldsOf(line: string, list: string): [path: string, hash: string] {
  const [, mark, hash, path] = /^(\\?)([0-9a-f]{64}) [ *](.+)$/s.exec(line) ?? []
  if (path === undefined)
    throw new Refusal('DamagedStore', `${list}: a line is damaged`, { fix: 'copy the backup again' })
  const plain = path.replace(/\\(.)/g, (_, one: string) => ({ n: '\n', r: '\r' })[one] ?? one)
  return [mark === '' ? path : plain, hash!]
}
