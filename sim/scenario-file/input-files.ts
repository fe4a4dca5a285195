/** Reads the files that a user passes to the simulator. A missing or invalid file results in a `Refusal` that names the file. */
import { hash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { open } from 'node:fs/promises'
import { errorCode, errorMessage } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'

/** Returns a short hash of bytes, or of plain data. */
export const hashOf = (contents: unknown): string =>
  hash('sha256', contents instanceof Uint8Array ? contents : JSON.stringify(contents)).slice(0, 16)

/** Creates the error for a file with invalid contents. @param where the file's name, optionally followed by a position */
export const malformed = (where: string, problem: string, fix?: string): Refusal =>
  new Refusal('Malformed', `${where}: ${problem}`, { fix })

const CAUSES: Readonly<Record<string, string>> = {
  ENOENT: 'there is no such file',
  EISDIR: 'it is a directory',
  EEXIST: 'it is a file',
  ENOTDIR: 'part of this path is a file, not a directory',
  EACCES: 'permission denied',
  EROFS: 'this disk is read-only',
  ENOSPC: 'the disk is full'
}

export function describeFileError(error: unknown): string {
  const code = errorCode(error)
  return code === undefined ? errorMessage(error) : (CAUSES[code] ?? code)
}

/** Returns a handler for a promise's `catch` that reports a file as unreadable. */
const unreadable = (path: string, fix: string) => (error: unknown) => {
  throw new Refusal('Usage', `${path}: ${describeFileError(error)}`, { fix })
}

const MAX_TEXT_MIB = 256

/** Reads a file or a pipe. @throws Refusal Usage, Oversize */
export async function readText(path: string, fix: string): Promise<string> {
  const end = MAX_TEXT_MIB * 2 ** 20
  const bytes = Buffer.concat(await createReadStream(path, { end }).toArray().catch(unreadable(path, fix)))
  if (bytes.length <= end) return bytes.toString()
  throw new Refusal('Oversize', `${path}: it is larger than ${MAX_TEXT_MIB} MiB, the limit for this file`, { fix })
}

/** Reads up to `most` bytes from the start of a file. @throws Refusal Usage */
export async function readPrefix(path: string, most: number, fix: string): Promise<Buffer> {
  const file = await open(path, 'r').catch(unreadable(path, fix))
  try {
    const bytes = Buffer.alloc(Math.min(most, (await file.stat()).size))
    const { bytesRead } = await file.read(bytes, 0, bytes.length, 0).catch(unreadable(path, fix))
    return bytes.subarray(0, bytesRead)
  } finally {
    await file.close()
  }
}

/** @throws Refusal Malformed */
export function parseJson(where: string, text: string, fix: string, revive?: Parameters<JSON['parse']>[1]): unknown {
  try {
    return JSON.parse(text, revive)
  } catch (error) {
    throw error instanceof Refusal ? error : malformed(where, `not JSON (${errorMessage(error)})`, fix)
  }
}
