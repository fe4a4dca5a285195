/**
 * Writes and verifies the metadata of a backup (SPEC D34), so that a damaged or incomplete backup is never restored. The
 * metadata consists of `backup.json` and `SHA256SUMS`, which `sha256sum --check` can also verify. Very sparse files are listed
 * in `DATASUMS` instead, with checksums that cover only their data. Paths are byte paths.
 */
import { createHash } from 'node:crypto'
import { existsSync, fstatSync, lstatSync, readdirSync, readFileSync, type Stats, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { z } from 'zod'
import { isSystemError } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { bytePath, isWithin, shownPath } from '../../base/files/byte-paths.ts'
import { BLOCK_BYTES, dataIn, isZero, partsOf, readPart } from '../../base/files/file-contents.ts'
import { openReadable, walk, withPlace } from '../../base/files/held-directory.ts'
import { allocatedBytes } from '../../base/files/state-files.ts'
import { yieldTurn } from '../../base/os/event-loop.ts'
import { unreadable } from '../../base/os/system-errors.ts'

const ABOUT = 'backup.json'
const SUMS = 'SHA256SUMS'
const DATA_SUMS = 'DATASUMS'
/** The format that is written. Format 2 has added `DATASUMS` and file names that are not UTF-8, and format 3 the configuration files. */
const FORMAT = 3
/** If the holes in a file exceed this size, they are excluded from its checksum. */
const LARGE_HOLES = 64 * 1024 * 1024
const MAX_ABOUT_BYTES = 2 ** 20

/** The name of a bundle's directory. */
export const BUNDLE = /^[0-9a-f]{64}$/

const codeSourceSchema = z.object({
  /** The directory in the backup that `archive` is relative to. */
  directory: z.string().regex(/^bundles(\/(?!\.\.(\/|$))[^/]+)+$/),
  archive: z.string(),
  /** All bundles that hold some of the files. */
  bundles: z.array(z.string().regex(BUNDLE))
})
export type CodeSource = z.infer<typeof codeSourceSchema>

const aboutSchema = z.looseObject({
  format: z.int().min(1),
  /** When the copy was made, according to the clock of the peer's host. */
  at: z.iso.datetime(),
  peer: z.string(),
  fleet: z.string(),
  release: z.string(),
  /** The original data directory, which absolute symlinks may point into. */
  data: z.string().optional(),
  /** The number of symlinks in the backup. It is verified because some copy tools drop symlinks. */
  links: z.int().min(0).optional(),
  /** Maps the name of each file in `configuration` to its original path. */
  configuration: z.record(z.string(), z.string()).optional(),
  /** The bundles that were left out, because the peer did not need them and another peer held them. */
  spareBundles: z.array(z.string()).optional(),
  /** For each application whose state lacks the shipped files, where they are and how large they are. Since 0.7.0. */
  omittedCode: z.record(z.string(), codeSourceSchema.extend({ bytes: z.number() })).optional(),
  /** The `scratch` patterns of each application. Since 0.7.0. */
  scratch: z.record(z.string(), z.array(z.string())).optional(),
  /** For each object, its version, the number of its state directory, and whether the peer or a systemd unit runs it as a server. */
  objects: z.record(
    z.string(),
    z.looseObject({
      version: z.int().min(1),
      attempt: z.int().min(0),
      server: z.literal(true).optional(),
      unit: z.string().optional()
    })
  )
})

export type About = z.infer<typeof aboutSchema>

/** Completes a backup by writing its checksums and `backup.json`. Returns the size of the other files, which must already be in place. */
export async function describe(backup: string, about: Omit<About, 'format' | 'links'>): Promise<number> {
  const lists = { [SUMS]: [] as string[], [DATA_SUMS]: [] as string[] }
  const { files, links } = entriesIn(backup)
  for (const { path, status } of files) {
    const hasHoles = status.size - allocatedBytes(status) > LARGE_HOLES
    lists[hasHoles ? DATA_SUMS : SUMS]!.push(`${formatSumLine(await hashFile(backup, path, hasHoles), path)}\n`)
  }
  for (const [name, lines] of Object.entries(lists))
    if (name === SUMS || lines.length > 0)
      writeFileSync(join(backup, name), lines.join(''), { flush: true, encoding: 'latin1' })
  writeFileSync(join(backup, ABOUT), `${JSON.stringify({ format: FORMAT, ...about, links }, null, 2)}\n`, {
    flush: true
  })
  const sizes = new Map(files.map(({ status }) => [status.ino, status.size]))
  return [...sizes.values()].reduce((sum, size) => sum + size, 0)
}

/** @throws Refusal Usage, NewerFormat, Malformed */
export function readAbout(backup: string): About {
  let text: string
  try {
    text = readFileSync(join(backup, ABOUT), 'utf8')
  } catch (error) {
    return unreadable(join(backup, ABOUT), 'specify a directory that "upstart backup" created')(error)
  }
  const parsed = aboutSchema.safeParse(tryParseJson(text))
  if (!parsed.success)
    throw new Refusal('Malformed', `${join(backup, ABOUT)}: the file is damaged or was written by another program`, {
      fix: 'copy the backup again'
    })
  const { format } = parsed.data
  if (format <= FORMAT) return parsed.data
  throw new Refusal(
    'NewerFormat',
    `${backup} has format ${format}, but this release supports only formats up to ${FORMAT}`,
    {
      fix: 'restore the backup with the release that created it'
    }
  )
}

/**
 * Finds a backup by its time. A job may have renamed it, as the nightly one does.
 * @param places the paths next to which to look
 */
export function findBackup({ peer, at }: Pick<About, 'peer' | 'at'>, places: readonly string[]): string | undefined {
  const parents = new Set(places.map((place) => dirname(place)))
  return [...parents].flatMap(listBackups).find(({ about }) => about.peer === peer && about.at === at)?.path
}

/** Another backup may be unreadable for any reason, including a failing disk, and that must not fail the work at hand. */
export function unlessUnreadable<Value>(read: () => Value): Value | undefined {
  try {
    return read()
  } catch (error) {
    if (isSystemError(error)) return undefined
    throw error
  }
}

/** Lists the readable backups among the entries of a directory. */
export function listBackups(parent: string): { path: string; about: About }[] {
  return (unlessUnreadable(() => readdirSync(parent)) ?? []).flatMap((name) => {
    const path = join(parent, name)
    const status = unlessUnreadable(() => lstatSync(join(path, ABOUT)))
    const isPlausible = status?.isFile() === true && status.size <= MAX_ABOUT_BYTES
    const text = isPlausible ? unlessUnreadable(() => readFileSync(join(path, ABOUT), 'utf8')) : undefined
    const about = aboutSchema.safeParse(tryParseJson(text ?? '')).data
    return about === undefined ? [] : [{ path, about }]
  })
}

export type ListedSum = [path: string, hash: string]

/**
 * Verifies a copy of a backup against the backup's checksums.
 * @param copy the directory to verify, which may be the backup itself
 * @param parts the paths that the copy has, if it does not have all
 * @param isTolerated whether a damaged or missing file is returned, instead of causing an error
 * @throws Refusal DamagedStore, naming the file
 */
export async function verify(
  backup: string,
  copy: string,
  parts?: readonly string[],
  isTolerated?: (file: ListedSum) => boolean
): Promise<ListedSum[]> {
  const tolerated: ListedSum[] = []
  const fix = 'copy the backup again, or use an earlier backup'
  const { files, links: copiedLinks } = entriesIn(copy)
  const found = new Set(files.map(({ path }) => path))
  const shown = (path: string): string => join(backup, shownPath(path))
  const isCopied = ([path]: [string, string]): boolean => parts?.some((part) => isWithin(path, part)) ?? true
  for (const list of [SUMS, DATA_SUMS])
    for (const [path, hash] of readSums(backup, list).filter(isCopied)) {
      const isPresent = found.delete(path)
      if (isPresent && (await hashFile(copy, path, list === DATA_SUMS)) === hash) continue
      const flaw = isPresent ? 'damaged: it does not match its checksum' : 'missing'
      if (isTolerated?.([path, hash]) !== true) throw new Refusal('DamagedStore', `${shown(path)} is ${flaw}`, { fix })
      tolerated.push([path, hash])
    }
  for (const stranger of found)
    throw new Refusal('DamagedStore', `${shown(stranger)} is not part of the backup`, {
      fix: `remove that file. Otherwise, ${fix}`
    })
  const links = parts === undefined ? copiedLinks : entriesIn(backup).links
  const { links: wanted = links } = readAbout(backup)
  if (links !== wanted)
    throw new Refusal('DamagedStore', `${backup} should contain ${wanted} symbolic links but contains ${links}`, {
      fix: 'copy the backup again, with a tool that preserves symlinks (cp -a, rsync -a, tar)'
    })
  return tolerated
}

/** The metadata files that a backup contains in addition to the peer's files. */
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

/**
 * Hashes a file.
 * @param isData whether to hash only the non-zero blocks, their offsets and the file's length, so that holes need not be read
 */
async function hashFile(directory: string, path: string, isData: boolean): Promise<string> {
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

/** Formats a line as `sha256sum` does. If the name contains a line break or a backslash, the line starts with a backslash. */
function formatSumLine(hash: string, path: string): string {
  const escaped = path.replace(/[\\\n\r]/g, (one) => ({ '\\': '\\\\', '\n': '\\n', '\r': '\\r' })[one]!)
  return `${escaped === path ? '' : '\\'}${hash}  ${escaped}`
}

function readSums(backup: string, list: string): [path: string, hash: string][] {
  const file = join(backup, list)
  // `DATASUMS` is optional. Most backups have no sparse files, and earlier releases never wrote it.
  if (list === DATA_SUMS && !existsSync(file)) return []
  const lines = readFileSync(file, 'latin1').split('\n')
  return lines.filter((line) => line !== '').map((line) => parseSumLine(line, list))
}

function parseSumLine(line: string, list: string): [path: string, hash: string] {
  const [, mark, hash, path] = /^(\\?)([0-9a-f]{64}) [ *](.+)$/s.exec(line) ?? []
  if (path === undefined)
    throw new Refusal('DamagedStore', `${list}: a line is damaged`, { fix: 'copy the backup again' })
  const plain = path.replace(/\\(.)/g, (_, one: string) => ({ n: '\n', r: '\r' })[one] ?? one)
  return [mark === '' ? path : plain, hash!]
}
